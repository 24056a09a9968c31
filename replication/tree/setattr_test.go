package tree

import (
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
)

func TestSetAttrChangesOnlyWhatDiffers(t *testing.T) {
	tr, apply, _ := watchedTree(t, 100, func(err error) { t.Error(err) })
	const owner, capability = replication.ValidUID | replication.ValidGID, "security.capability"
	op := replication.Op{Kind: replication.SetAttr, ID: 2, Valid: owner | replication.ValidMode, UID: 7, GID: 8, Mode: 0o6755}
	set := func(what string, wantEvent bool) {
		t.Helper()
		if err := tr.watcher.Check(); err != nil {
			t.Fatal(err)
		}
		op.Time += 1e9
		got, err := tr.Apply(&op)
		stored, _ := tr.Stat(2)
		if err != nil || got.Stat != stored || stored.UID != op.UID || stored.GID != op.GID || stored.Mode&0o7777 != op.Mode || stored.Ctime != op.Time {
			t.Errorf("%s: returned %+v, %v; stored %+v", what, got.Stat, err, stored)
		}
		if n, _ := unix.Read(tr.watcher.fd, tr.watcher.buf); n > 0 != wantEvent {
			t.Errorf("%s: the file was modified: %v, want %v", what, n > 0, wantEvent)
		}
	}
	set("a new owner and mode", true)
	set("the same again", false)
	op.UID++
	set("a new owner with the same setuid bits", true)
	op.Valid = owner
	apply(replication.Op{Kind: replication.SetXattr, ID: 2, Name: capability, Data: append([]byte{1, 0, 0, 2, 0, 4}, make([]byte, 14)...)})
	set("the same owner of a file with capabilities", true)
	if _, err := tr.Getxattr(2, capability, nil); errno(err) != unix.ENODATA {
		t.Errorf("the capabilities have survived a chown: %v", err)
	}
}
