package tree

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
)

// What backup programs go by: the change time is that of the operation, on every copy, while the inode is kept open, after it is not, and after a restart.
func TestTheChangeTimeStaysWhileNobodyChangesTheFile(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: uses trusted extended attributes")
	}
	const day = int64(86400e9)
	at := time.Now().UnixNano()
	far, _ := replication.TimeOf(10_413_792_000, 5) // 2300
	step := func() int64 { at += 1e6; return at }
	ops := []replication.Op{
		{Kind: replication.Create, Parent: rootID, Name: "dir", Mode: unix.S_IFDIR | 0o755},
		{Kind: replication.Create, Parent: rootID, Name: "plain", Mode: unix.S_IFREG | 0o644},
		{Kind: replication.Create, Parent: rootID, Name: "link", Mode: unix.S_IFLNK | 0o777, Data: []byte("plain")},
		{Kind: replication.Write, ID: 3, Data: []byte("x")},
		{Kind: replication.Create, Parent: 2, Name: "unpacked", Mode: unix.S_IFREG | 0o644},
		{Kind: replication.SetAttr, ID: 5, Valid: replication.ValidMtime, Off: at + day, Time: at - 1000*day},
		{Kind: replication.Create, Parent: 2, Name: "moved", Mode: unix.S_IFREG | 0o644},
		{Kind: replication.Rename, ID: 6, Parent: 2, Name: "moved", NewParent: rootID, NewName: "moved"},
		{Kind: replication.Create, Parent: 2, Name: "linked", Mode: unix.S_IFREG | 0o644},
		{Kind: replication.Link, ID: 7, Parent: rootID, Name: "second"},
		{Kind: replication.SetAttr, ID: 4, Valid: replication.ValidMtime | replication.ValidAtime, Off: at + 2*day, Time: far, Atime: far},
		{Kind: replication.Create, Parent: 2, Name: "written later", Mode: unix.S_IFREG | 0o644},
		{Kind: replication.SetAttr, ID: 8, Valid: replication.ValidMode, Mode: 0o600},
	}
	next := FileID(2)
	for i := range ops {
		if ops[i].Volume = 1; ops[i].Kind == replication.Create {
			ops[i].ID = next
			next++
		}
		if ops[i].Time == 0 {
			ops[i].Time = step()
		}
	}
	var copies [2]string
	for i := range copies {
		dir := filepath.Join(t.TempDir(), "back")
		if err := Make(dir); err != nil {
			t.Fatal(err)
		}
		show := func(tr *Tree) (s string) {
			for id := FileID(1); id < next; id++ {
				st, err := tr.Stat(id)
				if err != nil {
					t.Fatal(err)
				}
				s += fmt.Sprintf("%d: %d %d\n", id, st.Mtime, st.Ctime)
			}
			for _, name := range []string{"plain", "moved", "link"} {
				_, st, err := tr.Lookup(rootID, name)
				if err != nil {
					t.Fatal(err)
				}
				s += fmt.Sprintf("%s: %d %d\n", name, st.Mtime, st.Ctime)
			}
			return s
		}
		open := func() *Tree {
			tr, err := Open(dir, Options{})
			if err != nil {
				t.Fatal(err)
			}
			if err := tr.Settle(); err != nil {
				t.Fatal(err)
			}
			return tr
		}
		tr := open()
		for i := range ops {
			if a, err := tr.Apply(&ops[i]); err != nil || a.Missing {
				t.Fatalf("operation %d: %+v %v", i, a, err)
			}
		}
		copies[i] = show(tr)
		if err := tr.Sync(); err != nil {
			t.Fatal(err)
		}
		tr.cache.closeAll()
		if now := show(tr); now != copies[i] {
			t.Errorf("after a checkpoint and a sweep\n%swas\n%s", now, copies[i])
		}
		// One more write of what has the attribute.
		again := replication.Op{Kind: replication.Write, Volume: 1, ID: 6, Data: []byte("x"), Time: step()}
		if _, err := tr.Apply(&again); err != nil {
			t.Fatal(err)
		}
		copies[i] = show(tr)
		if err := tr.Close(); err != nil {
			t.Fatal(err)
		}
		tr = open()
		if now := show(tr); now != copies[i] {
			t.Errorf("after a restart\n%swas\n%s", now, copies[i])
		}
		if err := tr.Close(); err != nil {
			t.Fatal(err)
		}
		at -= 1e6 // the second copy gets the same operation
	}
	if copies[0] != copies[1] {
		t.Errorf("one copy has\n%sthe other\n%s", copies[0], copies[1])
	}
}
