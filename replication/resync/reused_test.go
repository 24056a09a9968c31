package resync

import (
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/test/faultfs"
	"github.com/hanode/hanode/replication"
)

// After a fork, the ID of a directory on the replica can belong to a file on the source. An inode below that directory
// must survive its removal if the resync has visited it. Here both are open without a name on the source, so they are
// visited by ID. The two assignments of IDs cover both orders of those visits.
func TestVisitedInodesSurviveADirectoryWhoseIDBelongsToAFileOnTheSource(t *testing.T) {
	disk := scratch(t)
	const subdirectory = 4
	for _, mode := range []uint32{fileMode, dirMode} {
		for _, id := range []struct{ reused, parent, child FileID }{{2, 2, 3}, {3, 3, 2}, {2, subdirectory, 3}, {3, subdirectory, 2}} {
			name := fmt.Sprintf("%s %d in %d", kindText(mode&unix.S_IFMT), id.child, id.parent)
			t.Run(name, func(t *testing.T) {
				from, to := newTree(t, disk+"/source "+name), newTree(t, disk+"/replica "+name)
				must(t, from.Settle(), to.Settle())
				remove := replication.Rmdir
				for _, tr := range []*Tree{from, to} {
					do(t, tr, replication.Op{Kind: replication.Create, ID: id.child, Parent: 1, Name: "child", Mode: mode})
					if mode == fileMode {
						do(t, tr, replication.Op{Kind: replication.Write, ID: id.child, Data: pattern(50_000, 1)})
						remove = replication.Unlink
					}
				}
				do(t, from, replication.Op{Kind: replication.Create, ID: id.reused, Mode: fileMode},
					replication.Op{Kind: remove, ID: id.child, Parent: 1, Name: "child", Flags: replication.FlagOpen})
				do(t, to, replication.Op{Kind: replication.Create, ID: id.reused, Parent: 1, Name: "dir", Mode: dirMode},
					replication.Op{Kind: replication.Create, ID: subdirectory, Parent: id.reused, Name: "sub", Mode: dirMode},
					replication.Op{Kind: replication.Rename, ID: id.child, Parent: 1, Name: "child", NewParent: id.parent, NewName: "child"})

				_, err := resync(t, from, to, SourceOptions{Workers: 1}, TargetOptions{Full: true})
				must(t, err)
				must(t, to.Settle())
				equal(t, from, to)
			})
		}
	}
}

// The other entries of such a directory must not move to limbo, which would need more blocks.
func TestADirectoryWhoseIDBelongsToAFileIsRemovedFromAFullDisk(t *testing.T) {
	disk := faultfs.NewExt4(t, 96<<20)
	from, to := newTree(t, scratch(t)), newTree(t, disk.Dir+"/replica")
	must(t, from.Settle(), to.Settle())
	const dir, count = 100, 400
	for _, tr := range []*Tree{from, to} {
		do(t, tr, replication.Op{Kind: replication.Create, ID: 2, Parent: 1, Name: "pipes", Mode: dirMode})
	}
	files(t, to, dir, count, 32)
	do(t, from, replication.Op{Kind: replication.Create, ID: dir, Parent: 1, Name: "dir100", Mode: fileMode})
	for i := range FileID(count) { // the source has these IDs too, so makeRoom frees nothing
		do(t, from, replication.Op{Kind: replication.Create, ID: dir + 1 + i, Parent: 2, Name: fmt.Sprint(i), Mode: unix.S_IFIFO | 0o600})
	}
	filler, err := os.Create(disk.Dir + "/filler")
	must(t, err)
	defer filler.Close()
	for size, pass := int64(0), 0; pass < 2; pass++ { // a sync releases reserved blocks
		must(t, to.Sync())
		for unix.Fallocate(int(filler.Fd()), 0, size, blockSize) == nil {
			size += blockSize
		}
	}

	_, err = resync(t, from, to, SourceOptions{}, TargetOptions{Full: true})
	must(t, err)
	must(t, to.Settle())
	equal(t, from, to)
}
