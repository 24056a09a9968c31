package tree

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication"
)

var lostTails = flag.Int("lost-tails", tier.Size(300, 1500), "how many histories TestReplayOfAJournalThatLostItsEnd tries")

// randomHistory prefers operations on names, so that they often use a name again.
func (w *world) randomHistory(r *rand.Rand, length int) {
	m := newModel()
	for len(w.ops) < length {
		kinds := []replication.Kind{replication.Create, replication.Create, replication.Rename, replication.Rename, replication.Rename,
			replication.Link, replication.Unlink, replication.Rmdir, replication.Forget, replication.Write, replication.SetAttr}
		kind := kinds[r.IntN(len(kinds))]
		ops := slices.DeleteFunc(m.candidates(FileID(2+len(w.ops)), int64(100+len(w.ops))*1e9), func(op replication.Op) bool { return op.Kind != kind })
		if len(ops) > 0 {
			w.states, w.ops = append(w.states, m.clone()), append(w.ops, ops[r.IntN(len(ops))])
			m.do(&w.ops[len(w.ops)-1])
		}
	}
	w.states = append(w.states, m)
}

func (w *world) playRecords(after, last int) {
	for i := after; i < last; i++ {
		if _, err := w.tr.ApplyRecord(&w.ops[i], uint64(i+1)); err != nil {
			w.fail("record %d: %v", i+1, err)
		}
	}
}

// crash reopens the tree without storing its pending timestamps.
func (w *world) crash(journalEnd int) {
	for _, n := range w.tr.times.list {
		w.tr.release(n)
	}
	w.tr.times.list = nil
	must(w.t, w.tr.Close())
	tr, err := Open(w.tr.dir, Options{})
	must(w.t, err)
	w.tr = tr
	tr.BeginReplay(uint64(journalEnd))
}

// withoutInodesOf removes the lines whose content and attributes the lost operations leave undefined. All names remain.
func withoutInodesOf(lost []replication.Op, text string) string {
	return strings.Join(slices.DeleteFunc(strings.Split(text, "\n"), func(line string) bool {
		is := func(id FileID) bool { return strings.HasPrefix(line, fmt.Sprintf("inode %x ", id)) }
		return slices.ContainsFunc(lost, func(op replication.Op) bool {
			return is(op.Parent) || is(op.NewParent) || is(op.ID) && op.Kind != replication.Rename
		})
	}), "\n")
}

// The checkpoint, the journal's end and the tree are at random points of a history, and the replay is interrupted at another.
// The result must be the later of the journal and the tree.
func TestReplayOfAJournalThatLostItsEnd(t *testing.T) {
	dir, ahead := filepath.Join(mountTmpfs(t), "v"), 0
	for round := range *lostTails {
		r := rand.New(rand.NewPCG(*redoSeed, uint64(round)))
		must(t, Make(dir))
		tr, err := Open(dir, Options{})
		must(t, err)
		w := &world{t: t, tr: tr}
		w.randomHistory(r, 2+r.IntN(16))
		applied, end := len(w.ops), r.IntN(len(w.ops)+1)
		if r.IntN(5) == 0 {
			applied, end = end, applied
		}
		checkpoint := r.IntN(min(applied, end) + 1)
		must(t, w.tr.Settle())
		w.playRecords(0, checkpoint)
		must(t, w.tr.Sync())
		w.playRecords(checkpoint, applied)
		w.crash(end)
		w.playRecords(checkpoint, checkpoint+r.IntN(end-checkpoint+1))
		w.crash(end)
		if w.tr.Ahead() {
			ahead++
		}
		w.playRecords(checkpoint, end)
		err = w.tr.Settle()
		got, want := withoutInodesOf(w.ops[end:], treeText(t, w.tr)), withoutInodesOf(w.ops[end:], w.states[len(w.ops)].text())
		w.crash(end)
		stillAhead := w.tr.Ahead()
		must(t, w.tr.Close())
		if err != nil || got != want || stillAhead {
			w.fail("round %d: checkpoint %d, journal %d, tree %d: Settle: %v, still ahead: %v\n%s", round, checkpoint, end, applied, err, stillAhead, difference(got, want))
		}
		must(t, os.RemoveAll(dir))
	}
	if t.Logf("%d of %d trees were ahead", ahead, *lostTails); ahead < *lostTails/4 {
		t.Error("too few trees were ahead of their journal")
	}
}

func TestTheMarker(t *testing.T) {
	noJournal := func(t testing.TB) string {
		return mountImage(t, 128<<20, "mkfs.ext4", "-q", "-F", "-O", "^has_journal")
	}
	for name, c := range map[string]struct {
		mount func(testing.TB) string
		ahead bool
	}{"never decreases": {mountExt4, true}, "is not trusted on ext4 without a journal": {noJournal, false}} {
		t.Run(name, func(t *testing.T) {
			w := &world{t: t, tr: newTree(t, filepath.Join(c.mount(t), "v"))}
			w.ops = []replication.Op{newFile(2, 1, "a"), newFile(3, 1, "b"), unlinkOp(2, 1, "a"), unlinkOp(3, 1, "b")}
			must(t, w.tr.Settle())
			w.playRecords(0, 2)
			w.playRecords(3, 4)
			w.playRecords(2, 3)
			w.crash(3)
			defer w.tr.Close()
			if w.tr.Ahead() != c.ahead {
				t.Errorf("Ahead() = %v", !c.ahead)
			}
			if w.tr.Unsettle(); w.tr.Ahead() {
				t.Error("the replay of a resync would skip operations")
			}
		})
	}
}

func TestAFileCanBeDeletedWithoutAnInodeForTheMarker(t *testing.T) {
	disk := mounted(t, "tmpfs", func(dir string) error { return unix.Mount("hanode-test", dir, "tmpfs", 0, "size=128m,nr_inodes=100") })
	w := &world{t: t, tr: newTree(t, filepath.Join(disk, "v")), ops: []replication.Op{newFile(2, 1, "a"), unlinkOp(2, 1, "a")}}
	must(t, w.tr.Settle())
	w.playRecords(0, 1)
	for i := range 100 {
		_ = os.Mkdir(fmt.Sprint(disk, "/", i), 0o700) // until no inode is left
	}
	if w.playRecords(1, 2); w.tr.marker.seq != 0 {
		t.Error("the disk was not full")
	}
}

func TestInterruptedCreatesOfEveryTypeAreRemoved(t *testing.T) {
	dir := filepath.Join(mountTmpfs(t), "v")
	must(t, Make(dir))
	must(t, os.Symlink("target", dir+"/tree/link"))
	must(t, unix.Mkfifo(dir+"/tree/fifo", 0o600))
	must(t, unix.Mknod(dir+"/tree/socket", unix.S_IFSOCK, 0))
	tr := openTree(t, dir, Options{})
	tr.DropEmptyStrays()
	must(t, tr.Settle())
}
