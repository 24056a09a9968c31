package tree

import (
	"maps"
	"path"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
)

func TestEntriesHaveTypesOnAFileSystemThatDoesNotListThem(t *testing.T) {
	tr := newTree(t, mountImage(t, 256<<20, "mkfs.ext4", "-q", "-F", "-O", "^filetype")+"/volume")
	for _, op := range []replication.Op{newDir(2, rootID, "dir"), newDir(3, 2, "sub"), newFile(4, 3, "file")} {
		apply(t, tr, op)
	}
	got := map[string]uint32{}
	must(t, tr.Walk(t.Context(), func(d Dir) error {
		for _, e := range d.Entries {
			got[path.Join(d.Path, e.Name)] = e.Type
		}
		return nil
	}))
	if want := map[string]uint32{"dir": unix.S_IFDIR, "dir/sub": unix.S_IFDIR, "dir/sub/file": unix.S_IFREG}; !maps.Equal(got, want) {
		t.Errorf("the walk found %v, want %v", got, want)
	}
}
