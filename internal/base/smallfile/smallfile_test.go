package smallfile

import (
	"os"
	"path/filepath"
	"testing"
)

func TestAFileHasItsNewContentAndModeAndNothingStaysBesideIt(t *testing.T) {
	path := filepath.Join(t.TempDir(), "list")
	for _, write := range []func(string, []byte, os.FileMode) error{Replace, ReplaceSoon} {
		for _, text := range []string{"a long first text", "short"} {
			if err := write(path, []byte(text), 0o640); err != nil {
				t.Fatal(err)
			}
			got, err := os.ReadFile(path)
			st, err2 := os.Stat(path)
			if err != nil || err2 != nil || string(got) != text || st.Mode().Perm() != 0o640 {
				t.Errorf("%q with %v, want %q: %v %v", got, st.Mode(), text, err, err2)
			}
		}
	}
	if all, err := os.ReadDir(filepath.Dir(path)); err != nil || len(all) != 1 {
		t.Errorf("%v are there: %v", all, err)
	}
}

func TestWhatCannotBeReplacedStaysAsItWas(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "list") // a directory with something in it: no file can take its place
	if err := os.MkdirAll(filepath.Join(path, "old"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := Replace(path, []byte("new"), 0o600); err == nil {
		t.Error("no error")
	}
	if all, err := os.ReadDir(dir); err != nil || len(all) != 1 {
		t.Errorf("%v are there: %v", all, err)
	}
}
