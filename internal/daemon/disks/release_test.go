package disks

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/sysfault"
	"github.com/hanode/hanode/replication/tree"
)

// servedVolume creates the volume v with one file, and returns a function that releases it to dir/to.
func servedVolume(t *testing.T) (dir string, release func(journalErr error) (bool, error)) {
	nstest.NeedRoot(t)
	dir = t.TempDir()
	at := Place{Path: dir + "/point", Backing: dir + "/back", Number: 1}
	must(t, tree.Make(at.Backing), os.Mkdir(at.Path, 0o700), Write(dir+"/kept", Kept{Had: map[string]Place{"v": at}}))
	writeFile(t, at.Backing+"/tree/file", "text")
	writeFile(t, at.Backing+"/header", "")
	return dir, func(journalErr error) (bool, error) {
		return GiveBack(dir+"/kept", "v", dir+"/to", func(map[string]Place) error { return journalErr })
	}
}

func TestAReleaseReportsAFailureAtEachStepAndCanBeRepeated(t *testing.T) {
	dir, release := servedVolume(t)
	if _, err := release(io.EOF); err != io.EOF {
		t.Errorf("with a damaged journal: %v", err)
	}
	for _, call := range []string{"^read .*/kept$", "^rename .*kept", "^rename .*/tree$", "^unlink .*/header$", "^readdir .*/back$",
		"^unlink .*/back$", "^readdir .*/point$", "^rename .*kept"} {
		if err := sysfault.Fail(t, call, func() error { _, err := release(nil); return err }); !sysfault.Is(err) {
			t.Fatalf("%s: %v", call, err)
		}
	}
	left, err := release(nil)
	if text, _ := os.ReadFile(dir + "/to/file"); left || err != nil || string(text) != "text" {
		t.Errorf("got %v, %v, and the file contains %q", left, err, text)
	}
	sysfault.Sweep{Skip: "^ioctl "}.Run(t, func(attempt sysfault.Attempt) {
		attempt(func() error { return LetGo(dir + "/point") })
	})
}

func TestAReleaseKeepsDivergentWrites(t *testing.T) {
	dir, release := servedVolume(t)
	writeFile(t, dir+"/back/divergent/1", "")
	left, err := release(nil)
	if rest, _ := filepath.Glob(dir + "/back/*"); !left || err != nil || !slices.Equal(rest, []string{dir + "/back/divergent"}) {
		t.Errorf("got %v, %v, and %v remains", left, err, rest)
	}
}
