package server

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/test/faultfs"
	"github.com/hanode/hanode/internal/test/seed"
)

var lostOperations = []struct{ name, synced, unsynced, check string }{
	{"file", "echo data >a; mv a b", "mv b a; touch b", "grep data a"},
	{"directory", "mkdir a; echo data >a/f; mv a b", "mv b a; mkdir b", "grep data a/f"},
	{"nesting", "mkdir d p; echo data >p/f; mv d e; mv e p/d", "mv p/d d; mv p d/p", "grep data d/p/f"},
	{"symlink", "ln -s x a; mv a b", "mv b a; touch b", "test -L a"},
	{"link and unlink", "echo data >a; ln a b; rm a", "mv b a; touch b", "grep data a"},
	{"removed link", "echo data >a; ln a h; rm h; mv a b", "mv b a; touch b", "grep data a"},
	{"replaced directory", "echo data >a; mkdir d; mv a d/a", "mv d/a a; rmdir d; mkdir d", "grep data a"},
	{"occupied", "echo data >a; mv a b; touch a", "mv b a; touch b", "grep data a"},
	{"recycled segment", "echo data >tmp; mv tmp 1", "mv 1 2", "test ! -e 1; grep data 2"},
	{"saved twice", "echo 1 >tmp; mv tmp f", "echo 2 >tmp; mv tmp f", "test ! -e tmp; grep 2 f"},
	{"open", "echo 1 >tmp; mv tmp f", "exec 3<f; sleep 5 >/dev/null 2>&1 & echo 2 >tmp; mv tmp f", "test ! -e tmp; grep 2 f"},
	{"deleted", "touch a; mv a b; rm b", "touch b", "test ! -e a"},
	{"replaced", "touch a c; mv a b; mv c b", "mv b d; touch b", "test ! -e a -a ! -e c"},
}

func shellIn(t *testing.T, dir, script string) {
	t.Helper()
	if out, err := exec.Command("sh", "-ec", `mkdir -p "$0"; cd "$0"; `+script, dir).CombinedOutput(); err != nil {
		t.Errorf("%s: %s: %v: %s", dir, script, err, out)
	}
}

// Both nodes lose power after operations that have reached only the files. Every way to replay the journal must keep them.
func TestAReplayKeepsTheNamesOfLostOperations(t *testing.T) {
	g := newPowerRig(t, newStoppedWorld(t, 1, "sync-on-fsync"), 256<<20)
	for _, recovery := range []struct {
		name string
		run  func()
	}{
		{"active", func() {}},
		{"standby", func() { g.active, g.standby = g.standby, g.active }},
		{"second power failure", func() {
			g.start(g.active)
			g.promote(g.active, false)
			g.cut(g.active)
		}},
		{"release", func() {
			volumes := []cluster.VolumeSpec{{Name: "data", Backing: g.backing(g.active), JournalSize: 32 << 20}}
			noErr(t, Finish(t.Context(), g.ca, "db", "another boot", volumes, slog.New(slog.DiscardHandler)))
		}},
	} {
		sh := func(name, script string) {
			shellIn(t, filepath.Join(g.active.base, "mnt", recovery.name, name), script)
		}
		for _, c := range lostOperations {
			sh(c.name, c.synced)
		}
		g.commit()
		for _, c := range lostOperations {
			sh(c.name, c.unsynced)
		}
		g.settle()
		g.cut(g.active, g.standby)
		recovery.run()
		g.start(g.active)
		g.promote(g.active, false)
		for _, c := range lostOperations {
			sh(c.name, c.check)
		}
		g.rejoin()
	}
}

// replayed starts a replica alone, and returns its files once it has replayed its journal.
func (g *powerRig) replayed(n *crashNode) string {
	g.start(n)
	within(g.t, "the journal is replayed", func() bool {
		st := g.statusOf(n)
		return st.Applied == st.Pos.Seq
	})
	g.kill(n)
	return g.backing(n) + "/tree"
}

func TestWithoutAMarkerARenameIsSyncedFirst(t *testing.T) {
	mostlyWaits(t)
	g := newPowerRig(t, newStoppedWorld(t, 1, "sync-on-fsync"), 256<<20)
	const immutable = 0x10 // FS_IMMUTABLE_FL, so that the marker cannot be created
	flagLimbo := func(flags int) {
		for _, n := range g.nodes[1:] {
			f, err := os.Open(g.backing(n) + "/limbo")
			noErr(t, err)
			have, err := unix.IoctlGetUint32(int(f.Fd()), unix.FS_IOC_GETFLAGS)
			noErr(t, errors.Join(err, unix.IoctlSetPointerInt(int(f.Fd()), unix.FS_IOC_SETFLAGS, int(have)&^immutable|flags), f.Close()))
		}
	}
	flagLimbo(immutable)
	shellIn(t, g.active.base+"/mnt", "echo data >a; touch c; mv a b; sync .; mv b a; mv c b")
	g.settle()
	g.cut(g.active, g.standby)
	flagLimbo(0)
	for _, n := range g.nodes[1:] {
		shellIn(t, g.replayed(n), "grep data a")
	}
}

// The program deletes the old file only after it has synced the new one, but its sync does not reach this replica.
func TestAnAsynchronousReplicaKeepsTheOrderOfSyncs(t *testing.T) {
	mostlyWaits(t)
	g := newPowerRig(t, newStoppedWorld(t, 1, "async"), 256<<20)
	shellIn(t, g.active.base+"/mnt", "echo data >old")
	g.settle()
	noErr(t, syncFileSystem(g.backing(g.standby)))
	shellIn(t, g.active.base+"/mnt", "echo data >new; sync new .; rm old")
	g.settle()
	g.writeBack = 0
	g.disks[g.standby].Commit()
	g.cut(g.active, g.standby)
	shellIn(t, g.replayed(g.standby), "grep -r data .")
}

func TestARemoteReplicaKeepsTheOrderOfSyncs(t *testing.T) {
	mostlyWaits(t)
	paris, lyon, _ := newSites(t, 1)
	paris.idle, lyon.idle = true, true
	active, remote := paris.nodes[1], lyon.nodes[1]
	g := &powerRig{crashWorld: lyon, disks: map[*crashNode]*faultfs.Ext4{remote: faultfs.NewExt4(t, 256<<20)}}
	lyon.kill(remote)
	lyon.more = func(n *crashNode, s *Start) { s.Volumes[0].Backing, s.Checkpoint = g.backing(n), time.Hour }
	lyon.start(remote)
	paris.promote(active, false)
	paris.awaitInSync()
	shellIn(t, active.base+"/mnt", "echo data >old")
	paris.awaitGuests(active)
	noErr(t, syncFileSystem(g.backing(remote)))
	shellIn(t, active.base+"/mnt", "echo data >new; sync new .; rm old")
	paris.awaitGuests(active)
	g.disks[remote].Commit()
	g.cut(remote)
	paris.kill(paris.nodes[1:]...)
	shellIn(t, g.replayed(remote), "grep -r data .")
}

// namesBelow lists each path with its file ID.
func namesBelow(t *testing.T, dir string) string {
	var out strings.Builder
	noErr(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		var st unix.Stat_t
		if err == nil {
			err = unix.Lstat(path, &st)
		}
		fmt.Fprintf(&out, "%s %x\n", path[len(dir):], st.Ino)
		return err
	}))
	return out.String()
}

// The backing file system commits at a random point. The volume must have had the recovered names at or after its last sync.
func TestNamesAfterAPowerFailureAreFromOneInstant(t *testing.T) {
	mostlyWaits(t)
	g := newPowerRig(t, newStoppedWorld(t, seed.Choose(t, *crashSeed), "sync-on-fsync"), 512<<20)
	g.writeBack = 0
	for round := range max(3, *powerCuts/2) {
		dir := g.active.base + "/mnt/misc"
		noErr(t, os.MkdirAll(dir, 0o755))
		noErr(t, scramble(g.r, dir, 40))
		g.commit()
		allowed := []string{namesBelow(t, dir)}
		for range g.r.IntN(40) {
			noErr(t, scramble(g.r, dir, 1))
			allowed = append(allowed, namesBelow(t, dir))
			if g.r.IntN(4) == 0 {
				g.disks[g.nodes[1+g.r.IntN(2)]].Commit()
			}
		}
		g.cut(g.active, g.standby)
		if g.r.IntN(2) == 0 {
			g.active, g.standby = g.standby, g.active
		}
		g.start(g.active)
		g.promote(g.active, false)
		if got := namesBelow(t, g.active.base+"/mnt/misc"); !slices.Contains(allowed, got) {
			t.Fatalf("round %d: the volume never had these names:\n%s\nAt the sync:\n%s\nAt the end:\n%s", round, got, allowed[0], allowed[len(allowed)-1])
		}
		g.rejoin()
		noErr(t, os.RemoveAll(g.backing(g.standby)+"/divergent"))
		if round%5 == 4 { // a small tree uses its names again more often
			noErr(t, os.RemoveAll(g.active.base+"/mnt/misc"))
		}
	}
}
