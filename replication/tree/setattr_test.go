package tree

import (
	"bytes"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
)

var bindCapability = append([]byte{1, 0, 0, 2, 0, 4}, make([]byte, 14)...)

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
	op.Mode = 0o640
	set("only a new mode", true)
	op.Mode = 0o6755
	set("the setuid bits again", true)
	op.UID++
	set("a new owner with the same setuid bits", true)
	op.Valid = owner
	apply(replication.Op{Kind: replication.SetXattr, ID: 2, Name: capability, Data: bindCapability})
	set("the same owner of a file with capabilities", true)
	if _, err := tr.Getxattr(2, capability, nil); errno(err) != unix.ENODATA {
		t.Errorf("the capabilities have survived a chown: %v", err)
	}
}

func TestAFileThatIsCreatedWithCapabilitiesShowsThem(t *testing.T) {
	tr, apply, _ := watchedTree(t, 100, func(err error) { t.Error(err) })
	apply(replication.Op{Kind: replication.Create, Parent: replication.RootID, Name: "server", ID: 99, Mode: unix.S_IFREG | 0o755,
		Data: replication.AppendXattr(nil, capabilityXattr, bindCapability)})
	if n, err := tr.Getxattr(99, capabilityXattr, nil); n != len(bindCapability) {
		t.Errorf("the attribute has %d bytes: %v", n, err)
	}
}

func TestASkippedChmodLeavesTheSameACLAsTheKernel(t *testing.T) {
	tr, apply, _ := watchedTree(t, 100, func(err error) { t.Error(err) })
	list := acl([3]uint32{aclUserObj, 6, noOne}, [3]uint32{aclUser, 7, 1000}, [3]uint32{aclGroupObj, 6, noOne}, [3]uint32{aclMask, 4, noOne}, [3]uint32{aclOther, 0, noOne})
	reference := t.TempDir()
	must(t, unix.Setxattr(reference, aclAccess, list, 0))
	apply(replication.Op{Kind: replication.SetXattr, ID: 2, Name: aclAccess, Data: list})
	for _, mode := range []uint32{0o640, 0o660, 0o660} {
		must(t, unix.Chmod(reference, mode))
		apply(replication.Op{Kind: replication.SetAttr, ID: 2, Valid: replication.ValidMode, Mode: mode})
		got, want := make([]byte, len(list)), make([]byte, len(list))
		_, err := unix.Getxattr(reference, aclAccess, want)
		must(t, err)
		if _, err := tr.Getxattr(2, aclAccess, got); err != nil || !bytes.Equal(got, want) {
			t.Errorf("mode %o: the ACL is %x, want %x: %v", mode, got, want, err)
		}
	}
}
