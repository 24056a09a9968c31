package resync

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/intent"
	"github.com/hanode/hanode/replication/tree"
)

var unchangedFiles = flag.Int("unchanged-files", 2000, "number of files in TestUnchangedFilesAreNotRead")

func setMtime(id FileID, mtime, at int64) replication.Op {
	return replication.Op{Kind: replication.SetAttr, ID: id, Valid: replication.ValidMtime, Time: mtime, Off: at}
}

func TestAChangeThatKeepsSizeAndMtimeIsTransferred(t *testing.T) {
	now := time.Now().UnixNano()
	for name, c := range map[string]struct{ mtime, first, second int64 }{
		"an old mtime":                        {1e18, now - 2, now - 1},
		"the mtime of the first write":        {now - 2, now - 2, now - 1},
		"an mtime in the future":              {now + 1e15, now - 2, now - 1},
		"an mtime that passes before a flush": {now - 1e9, now - 3e9, now - 2e9},
		"the clock was set back":              {now, now, now - 3600e9},
	} {
		for _, only := range []*intent.Changes{nil, {Incomplete: true}} {
			t.Run(name, func(t *testing.T) {
				disk := scratch(t)
				from, to := newTree(t, disk+"/a"), newTree(t, disk+"/b")
				write := func(tr *Tree, text string, at int64) {
					do(t, tr, replication.Op{Kind: replication.Write, ID: 2, Data: []byte(text), Time: at}, setMtime(2, c.mtime, at))
				}
				for _, tr := range []*Tree{from, to} {
					do(t, tr, replication.Op{Kind: replication.Create, ID: 2, Parent: 1, Name: "app", Mode: fileMode})
					write(tr, "version 1", c.first)
				}
				write(from, "version 2", c.second)
				from, to = reopened(t, from, disk+"/a"), reopened(t, to, disk+"/b")
				_, err := resync(t, from, to, SourceOptions{}, TargetOptions{Only: only})
				if must(t, err, to.Settle()); digest(t, from, 2) != digest(t, to, 2) {
					t.Error("the replica still has the old content")
				}
			})
		}
	}
}

func TestAFileWithoutACtimeHasNoVersion(t *testing.T) {
	if i := (&tree.Item{Stat: tree.Stat{Ctime: replication.NoTime}}); sameVersion(i, i) {
		t.Error("size and mtime count as proof of equality")
	}
}

// Half of the files reach the replica by a resync, and half as operations. They are sparse, so that a million fit in memory.
func TestUnchangedFilesAreNotRead(t *testing.T) {
	disk := scratch(t)
	must(t, unix.Mount("", disk, "", unix.MS_REMOUNT, fmt.Sprint("nr_inodes=", 4**unchangedFiles+1000)))
	from, to := newTree(t, disk+"/a"), newTree(t, disk+"/b")
	id, dir := replication.RootID, replication.RootID
	fill := func(trees ...*Tree) {
		for n := range *unchangedFiles / 2 {
			now := time.Now().UnixNano()
			var ops []replication.Op
			if id += 2; n%1000 == 0 {
				dir = id - 1
				ops = append(ops, replication.Op{Kind: replication.Create, ID: dir, Parent: 1, Name: fmt.Sprint(dir), Mode: dirMode, Time: now})
			}
			ops = append(ops, replication.Op{Kind: replication.Create, ID: id, Parent: dir, Name: fmt.Sprint(id), Mode: fileMode, Time: now},
				replication.Op{Kind: replication.SetAttr, ID: id, Valid: replication.ValidSize, Len: 4096, Time: now + 1})
			if n%3 == 0 {
				ops = append(ops, setMtime(id, 1e18, now+2))
			}
			for _, tr := range trees {
				do(t, tr, ops...)
			}
		}
	}
	fill(from)
	_, err := resync(t, from, to, SourceOptions{}, TargetOptions{})
	must(t, err, to.Settle())
	fill(from, to)
	from, to = reopened(t, from, disk+"/a"), reopened(t, to, disk+"/b")
	must(t, to.TakeSnapshot(t.Context()))
	r, err := resync(t, from, to, SourceOptions{}, TargetOptions{})
	must(t, err)
	t.Logf("resynced %d inodes in %v; compared the content of %d files (%d bytes)", r.Inodes, r.Took, r.Files, r.Bytes)
	if r.Files != 0 || r.Inodes < int64(*unchangedFiles) {
		t.Fail()
	}
}
