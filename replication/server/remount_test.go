package server

import (
	"os"
	"testing"
)

// A file system that fails and is mounted again loses its page cache, although the host keeps its boot ID.
func TestARemountedFileSystemCountsAsAPowerFailure(t *testing.T) {
	t.Run("the files have lost large writes", func(t *testing.T) {
		w := newCrashWorld(t, 1, "sync")
		w.bulkScale = 32
		g := newPowerRig(t, w, 512<<20)
		g.commit()
		mark := g.backing(g.standby) + "/journal/replay"
		for i := range int64(200) {
			g.scribble(g.active, "stream", i<<18, 1<<17)
			if _, err := os.Stat(mark); err == nil && i > 20 {
				break
			}
		}
		g.settle()
		g.kill(g.standby)
		noErr(t, syncThrough(mark)) // fails if no data was discarded
		files, err := os.ReadDir(g.backing(g.standby) + "/journal")
		noErr(t, err)
		for _, f := range files {
			noErr(t, syncThrough(g.backing(g.standby)+"/journal/"+f.Name()))
		}
		g.writeBack = 0
		g.cut(g.standby)
		g.standby.boot--
		g.degrade(g.standby.no)
		g.rejoin()
	})
	t.Run("the journal has lost writes", func(t *testing.T) {
		g := newPowerRig(t, newCrashWorld(t, 1, "sync-on-fsync"), 512<<20)
		g.scribble(g.active, "table", 0, 1000)
		g.restart(func() {})
		g.commit()
		g.kill(g.standby)
		g.scribble(g.active, "table", 0, 1000)
		g.cut(g.active)
		g.active.boot--
		g.start(g.standby)
		g.active, g.standby = g.standby, g.active
		g.promote(g.active, false)
		if g.rejoin(); !wasBounded(g.standby) && !wasInterrupted(g.standby) {
			t.Errorf("the resync compared all content:\n%s", &g.standby.log)
		}
	})
}
