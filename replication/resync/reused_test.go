package resync

import (
	"fmt"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
)

// After a fork, the ID of a directory on the replica can belong to a file on the source. The inodes in that directory
// must survive its removal if the source has them. Here they are open without a name, so both are visited by ID.
// The two assignments of IDs cover both orders of those visits.
func TestInodesSurviveADirectoryWhoseIDBelongsToAFileOnTheSource(t *testing.T) {
	disk := scratch(t)
	for _, mode := range []uint32{fileMode, dirMode} {
		for _, id := range []struct{ reused, child FileID }{{2, 3}, {3, 2}} {
			name := fmt.Sprintf("%s %d in %d", kindText(mode&unix.S_IFMT), id.child, id.reused)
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
					replication.Op{Kind: replication.Create, ID: 4, Parent: id.reused, Name: "divergent", Mode: fileMode},
					replication.Op{Kind: replication.Rename, ID: id.child, Parent: 1, Name: "child", NewParent: id.reused, NewName: "child"})

				r, err := resync(t, from, to, SourceOptions{Workers: 1}, TargetOptions{Full: true})
				must(t, err)
				must(t, to.Settle())
				equal(t, from, to)
				if r.Created != 1 || r.Written != 0 {
					t.Errorf("the resync created %d inodes and wrote %d bytes, want 1 and 0", r.Created, r.Written)
				}
			})
		}
	}
}
