package resync

import (
	"bytes"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

// writeListing stores a set whose files have names of the given length.
func writeListing(t *testing.T, files, nameLength int) (dir string, set Set) {
	dir = t.TempDir()
	a := &aside{opt: AsideOptions{Dir: dir}, dir: filepath.Join(dir, asideTmp), set: Set{Name: "1-2-x", Why: `"files": [`, Operations: 4, Lost: 73}}
	for i := range files {
		name := strings.Repeat("},\n]", nameLength/4)
		a.set.Files = append(a.set.Files, AsideFile{ID: FileID(i + 2), Paths: []string{name}, Operations: map[string]int{"write": i}})
	}
	must(t, os.Mkdir(a.dir, 0o700))
	must(t, a.finish())
	return dir, a.set
}

func TestPagesReturnEveryFileOnce(t *testing.T) {
	for _, c := range []struct{ files, nameLength, leastPages int }{{0, 0, 1}, {1, 4, 1}, {3000, 8, 3}, {3, PageSize, 3}} {
		dir, want := writeListing(t, c.files, c.nameLength)
		s, err := Summarize(dir, want.Name)
		must(t, err)
		got, pages := s.Set, 0
		for cursor := int64(0); pages == 0 || cursor != 0; pages++ {
			var files []AsideFile
			files, cursor, err = s.Page(cursor)
			must(t, err)
			got.Files = append(got.Files, files...)
		}
		if s.FileCount != c.files || pages < c.leastPages || !reflect.DeepEqual(got, want) {
			t.Errorf("%+v: counted %d files, read %d in %d pages, lost %d", c, s.FileCount, len(got.Files), pages, got.Lost)
		}
	}
}

func TestAnInvalidCursorIsRefused(t *testing.T) {
	dir, set := writeListing(t, 3, 8)
	s, err := Summarize(dir, set.Name)
	must(t, err)
	for _, cursor := range []int64{-1, 1, s.First + 20, s.end, 1 << 62} {
		if files, _, err := s.Page(cursor); err == nil {
			t.Errorf("cursor %d returns %d files", cursor, len(files))
		}
	}
}

func TestDamageIsFoundAfterASummaryWasCached(t *testing.T) {
	dir, set := writeListing(t, 3, 8)
	s, err := Summarize(dir, set.Name)
	must(t, err)
	text, err := os.ReadFile(s.listing)
	must(t, err)
	must(t, os.WriteFile(s.listing, bytes.Replace(text, []byte(`"lost": 73`), []byte(`"lost": 0`), 1), 0o600))
	if _, err := Summaries(dir); err == nil {
		t.Error("the damaged listing is accepted")
	}
}
