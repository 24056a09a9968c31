package server

import (
	"fmt"
	"os"
	"testing"
)

// newRigWithDiscardedWrites returns once both journals have discarded the data of unsynced large writes. Small writes to "note" lie between them.
func newRigWithDiscardedWrites(t *testing.T) *powerRig {
	w := newStoppedWorld(t, 1, "sync")
	w.bulkScale = 32
	g := newPowerRig(t, w, 512<<20)
	g.commit()
	discarded := func(n *crashNode) bool {
		_, err := os.Stat(g.backing(n) + "/journal/replay")
		return err == nil
	}
	for i := int64(0); i < 30 || !discarded(g.active) || !discarded(g.standby); i++ {
		if i == 1000 {
			t.Fatal("no data was discarded")
		}
		g.scribble(g.active, "note", 0, 10)
		g.scribble(g.active, "stream", i<<18, 1<<17)
		g.settle()
	}
	return g
}

func TestACleanRebootKeepsUnsyncedWrites(t *testing.T) {
	g := newRigWithDiscardedWrites(t)
	shellIn(t, g.active.base+"/mnt", "echo newest 1<>note")
	last := g.statusOf(g.active).Pos
	noErr(t, g.active.srv.Fence(t.Context(), "the daemon is stopping"))
	g.active.srv.Wait()
	g.kill(g.active, g.standby)
	noErr(t, syncFileSystem(g.backing(g.active)))
	g.cut(g.active)
	shellIn(t, g.replayed(g.active), "grep newest note")
	if g.start(g.active); g.statusOf(g.active).Pos.Seq < last.Seq {
		t.Errorf("the journal ends at %v, not at %v", g.statusOf(g.active).Pos, last)
	}
}

// A file system that fails and is mounted again loses its page cache, although the host keeps its boot ID.
func TestARemountedFileSystemCountsAsAPowerFailure(t *testing.T) {
	mostlyWaits(t)
	t.Run("the files have lost large writes", func(t *testing.T) {
		g := newRigWithDiscardedWrites(t)
		g.kill(g.standby)
		failed := fmt.Sprint(g.backing(g.standby), "/journal/files-failed.boot", g.standby.boot) // as if the server had noticed the failure
		noErr(t, os.WriteFile(failed, nil, 0o600))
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
		g := newPowerRig(t, newStoppedWorld(t, 1, "sync-on-fsync"), 512<<20)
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
