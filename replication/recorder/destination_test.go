package recorder

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestARestoreFollowsOnlyRootsSymbolicLinks(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	top := t.TempDir()
	in := func(name string) string { return filepath.Join(top, name) }
	if err := errors.Join(os.Mkdir(in("etc"), 0o755), os.Symlink("etc", in("relative")), os.Symlink(in("relative"), in("absolute")), os.Symlink("loop", in("loop")),
		os.Symlink("etc", in("users")), os.Lchown(in("users"), 1000, 1000), os.Symlink("users", in("chain")), os.WriteFile(in("file"), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"users", "users/new", "chain/new", "file/new"} {
		if _, err := openDestination(in(path)); !errors.As(err, new(Refusal)) {
			t.Errorf("%s: got %v, want a refusal", path, err)
		}
	}
	if _, err := openDestination(in("loop")); !errors.Is(err, unix.ELOOP) {
		t.Errorf("a loop: %v", err)
	}
	if made, _ := os.ReadDir(in("etc")); len(made) > 0 {
		t.Errorf("a refused destination was created: %v", made)
	}
	fd, err := openDestination(in("absolute/a/b"))
	if err != nil {
		t.Fatal(err)
	}
	dir := os.NewFile(uintptr(fd), "")
	defer dir.Close()
	got, _ := dir.Stat()
	if want, err := os.Stat(in("etc/a/b")); err != nil || !os.SameFile(got, want) {
		t.Errorf("another directory was opened: %v", err)
	}
}
