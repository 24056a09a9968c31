package tree

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hanode/hanode/replication"
)

// The name of an open file in limbo is not one of its links, also while the file is entering or leaving limbo.
func TestLinkCountsWhileAnOpenFileIsDeleted(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(8)) // so that the kernel interrupts the readers
	tr := newTree(t, t.TempDir()+"/volume")
	must(t, tr.Settle())
	var current atomic.Uint64
	var done atomic.Bool
	var readers sync.WaitGroup
	defer readers.Wait()
	defer done.Store(true)
	for range 4 {
		readers.Go(func() {
			for !done.Load() {
				if _, st, err := tr.Lookup(rootID, "file"); err == nil && st.Nlink != 1 {
					t.Errorf("Lookup found a file with %d links", st.Nlink)
					return
				}
			}
		})
	}
	readers.Go(func() {
		for !done.Load() {
			if st, err := tr.Stat(FileID(current.Load())); err == nil && st.Nlink > 1 {
				t.Errorf("Stat found a file with %d links", st.Nlink)
				return
			}
		}
	})
	for id := FileID(2); id < 4000 && !t.Failed(); id++ {
		apply(t, tr, newFile(id, rootID, "file"))
		current.Store(uint64(id))
		unlink := unlinkOp(id, rootID, "file")
		unlink.Flags = replication.FlagOpen
		apply(t, tr, unlink)
		apply(t, tr, replication.Op{Kind: replication.Forget, ID: id})
	}
}

func TestLinkCountWhileAnOpenFileIsReplaced(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(8)) // so that the kernel interrupts the writer
	tr := newTree(t, t.TempDir()+"/volume")
	must(t, tr.Settle())
	apply(t, tr, newFile(2, rootID, "file"))
	var replaced atomic.Uint64
	var done atomic.Bool
	var reader sync.WaitGroup
	defer reader.Wait()
	defer done.Store(true)
	reader.Go(func() {
		for !done.Load() {
			if st, err := tr.Stat(FileID(replaced.Load())); err == nil && st.Nlink > 1 {
				t.Errorf("Stat found a file with %d links", st.Nlink)
				return
			}
		}
	})
	for id := FileID(3); id < 2000 && !t.Failed(); id++ {
		replaced.Store(uint64(id - 1))
		apply(t, tr, newFile(id, rootID, "new"))
		rename := renameOp(id, rootID, "new", rootID, "file", id-1)
		rename.Flags = replication.FlagOpen
		apply(t, tr, rename)
	}
}
