package tree

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestAFailedLookupIsReusedOnlyIfNothingHasChanged(t *testing.T) {
	tr, _, ok := stampedTree(t)
	for name, c := range map[string]struct {
		between func()
		want    error
	}{
		"idle":     {func() {}, unix.ENOENT},
		"changed":  {func() { tr.changing().done() }, nil},
		"changing": {func() { tr.changing() }, nil},
	} {
		tr.stamper.changes.Store(0)
		if _, err := tr.statEntry(rootID, tr.rootfd, name); err != unix.ENOENT {
			t.Fatalf("%s: the first lookup returned %v", name, err)
		}
		c.between()
		ok(unix.Mkdirat(tr.rootfd, name, 0o700)) // reveals whether the next lookup asks the disk
		if _, err := tr.statEntry(rootID, tr.rootfd, name); err != c.want {
			t.Errorf("%s: the second lookup returned %v, want %v", name, err, c.want)
		}
		if _, err := tr.statEntry(rootID, tr.rootfd, name); err != nil {
			t.Errorf("%s: the third lookup returned %v", name, err)
		}
	}
}
