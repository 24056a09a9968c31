package resync

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/tree"
)

// smallDisk is a file system of its own, as "size=16m,nr_inodes=300".
func smallDisk(t *testing.T, opts string) string {
	t.Helper()
	dir := scratch(t)
	if err := unix.Mount("hanode-test", dir, "tmpfs", 0, opts+",mode=0700"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { must(t, nstest.Unmount(dir)) })
	return dir
}

func free(t *testing.T, dir string) (bytes int64, inodes uint64) {
	t.Helper()
	var fs unix.Statfs_t
	must(t, unix.Statfs(dir, &fs))
	return int64(fs.Bfree) * fs.Bsize, fs.Ffree
}

// files makes files of some KiB each in a new directory.
func files(t *testing.T, tr *Tree, first FileID, n, kib int) {
	t.Helper()
	do(t, tr, replication.Op{Kind: replication.Create, ID: first, Parent: 1, Name: fmt.Sprint("dir", first), Mode: dirMode})
	for i := range n {
		id := first + 1 + FileID(i)
		do(t, tr, replication.Op{Kind: replication.Create, ID: id, Parent: first, Name: fmt.Sprint("file", i), Mode: fileMode})
		if kib > 0 {
			do(t, tr, replication.Op{Kind: replication.Write, ID: id, Data: pattern(kib<<10, byte(id))})
		}
	}
}

// removed takes away what files has made, but for one that has another place since, and one with a second name.
func removed(t *testing.T, tr *Tree, first FileID, n int) {
	t.Helper()
	do(t, tr, replication.Op{Kind: replication.Rename, ID: first + 1, Parent: first, Name: "file0", NewParent: 1, NewName: "moved"})
	for i := 1; i < n; i++ {
		do(t, tr, replication.Op{Kind: replication.Unlink, ID: first + 1 + FileID(i), Parent: first, Name: fmt.Sprint("file", i)})
	}
	do(t, tr, replication.Op{Kind: replication.Rmdir, ID: first, Parent: 1, Name: fmt.Sprint("dir", first)})
}

func TestWhatTheSourceHasNoMoreMakesRoomForWhatItHas(t *testing.T) {
	for name, c := range map[string]struct {
		opts   string
		n, kib int
	}{
		"bytes":  {"size=80m", 100, 512},
		"inodes": {"size=80m,nr_inodes=300", 200, 0},
	} {
		t.Run(name, func(t *testing.T) {
			from, to := newTree(t, scratch(t)), newTree(t, smallDisk(t, c.opts))
			must(t, from.Settle(), to.Settle())
			for _, tr := range []*Tree{from, to} {
				files(t, tr, 100, c.n, c.kib)
				do(t, tr, replication.Op{Kind: replication.Link, ID: 105, Parent: 1, Name: "second"})
			}
			if c.kib > 0 { // most of what is here belongs to a file that is short by now
				do(t, to, replication.Op{Kind: replication.Create, ID: 50, Parent: 1, Name: "log", Mode: fileMode})
				do(t, from, replication.Op{Kind: replication.Create, ID: 50, Parent: 1, Name: "log", Mode: fileMode})
				for off := range int64(20) {
					do(t, to, replication.Op{Kind: replication.Write, ID: 50, Off: off << 20, Data: pattern(1<<20, 7)})
				}
				do(t, from, replication.Op{Kind: replication.Write, ID: 50, Data: pattern(5000, 8)})
			}
			removed(t, from, 100, c.n)
			do(t, from, replication.Op{Kind: replication.Unlink, ID: 105, Parent: 1, Name: "second"})
			files(t, from, 1000, c.n, c.kib)
			if _, err := resync(t, from, to, SourceOptions{}, TargetOptions{Full: true}); err != nil {
				t.Fatal(err)
			}
			must(t, to.Settle())
			equal(t, from, to)
		})
	}
}

func TestATreeThatDoesNotFitIsRefusedWithBothNumbersBeforeAnythingIsWritten(t *testing.T) {
	small := smallDisk(t, "size=80m,nr_inodes=300")
	from, to := newTree(t, scratch(t)), newTree(t, small)
	must(t, from.Settle())
	files(t, from, 100, 200, 512)
	_, err := resync(t, from, to, SourceOptions{}, TargetOptions{})
	var no *NoRoom
	if !errors.As(err, &no) || no.Of != "bytes" || no.Need != 200*512<<10 || no.Free < 75<<20 || no.Free > 80<<20 || !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("%v", err)
	}
	if left, _ := free(t, small); left < 79<<20 {
		t.Errorf("%d bytes are left: something was written", left)
	}
	files(t, from, 1000, 500, 0)
	_, err = resync(t, from, to, SourceOptions{}, TargetOptions{})
	if !errors.As(err, &no) || no.Of != "inodes" || no.Need < 500 || no.Free > 300 {
		t.Fatalf("%v", err)
	}
	for _, first := range []FileID{100, 1000} {
		removed(t, from, first, map[FileID]int{100: 200, 1000: 500}[first])
		do(t, from, replication.Op{Kind: replication.Unlink, ID: first + 1, Parent: 1, Name: "moved"})
	}
	if _, err := resync(t, from, to, SourceOptions{}, TargetOptions{Full: true}); err != nil { // there is room now
		t.Fatal(err)
	}
	must(t, to.Settle())
	equal(t, from, to)
}

// beforeContent calls a function before it delivers each full message of content.
type beforeContent struct {
	Channel
	call func()
}

func (c beforeContent) Recv() ([]byte, error) {
	frame, err := c.Channel.Recv()
	if len(frame) > dataMost {
		c.call()
	}
	return frame, err
}

// The file consists only of full messages, which bypass the writers.
func TestAFirstCopyFailsIfTheDiskFillsUpMeanwhile(t *testing.T) {
	small := smallDisk(t, "size=80m")
	from, to := largeFile(t, scratch(t), 2), newTree(t, small+"/b")
	fill := sync.OnceFunc(func() {
		if err := os.WriteFile(small+"/other", make([]byte, 81<<20), 0o600); !errors.Is(err, unix.ENOSPC) {
			t.Errorf("the disk is not full: %v", err)
		}
	})
	a, b := pipe()
	var source sync.WaitGroup
	source.Go(func() { Source(t.Context(), a, from, SourceOptions{Volume: 1}) })
	_, err := Run(t.Context(), beforeContent{b, fill}, to, TargetOptions{Volume: 1, Full: true})
	if source.Wait(); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("got %v, want the error of the full disk", err)
	}
}

func TestAFileThatSomebodyTookOffTheDiskIsCopiedAgain(t *testing.T) {
	for _, open := range []bool{true, false} {
		t.Run(fmt.Sprintf("open=%v", open), func(t *testing.T) {
			dir := scratch(t)
			must(t, tree.Make(dir))
			to, err := tree.Open(dir, tree.Options{MaxOpen: map[bool]int{true: 1000, false: 16}[open]}) // else its handle alone is known
			must(t, err)
			t.Cleanup(func() { to.Close() })
			from := newTree(t, scratch(t))
			must(t, from.Settle(), to.Settle())
			files(t, from, 100, 50, 8)
			files(t, to, 100, 50, 8)
			must(t, to.Sync())
			must(t, os.Remove(filepath.Join(dir, "tree", "dir100", "file1")))
			do(t, from, replication.Op{Kind: replication.Rename, ID: 102, Parent: 100, Name: "file1", NewParent: 1, NewName: "x"})
			if _, err := resync(t, from, to, SourceOptions{}, TargetOptions{Full: true}); err != nil {
				t.Fatal(err)
			}
			must(t, to.Settle())
			equal(t, from, to)
		})
	}
}
