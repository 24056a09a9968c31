package journal

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/test/faultfs"
	"github.com/hanode/hanode/replication/journal/disk"
)

// uncached is a disk whose page cache is empty. It counts the blocks that a write would have to read first.
type uncached struct {
	FS
	reads int
}

type uncachedFile struct {
	disk.File
	fs     *uncached
	cached map[int64]bool
}

func (u *uncached) Create(name string) (disk.File, error) {
	f, err := u.FS.Create(name)
	if err != nil || !strings.HasSuffix(name, nextName) {
		return f, err
	}
	return &uncachedFile{f, u, map[int64]bool{}}, nil
}

func (f *uncachedFile) WriteVec(parts [][]byte, off int64) error {
	if len(parts) > 1 { // records; other writes prepare the segment
		end := off
		for _, p := range parts {
			end += int64(len(p))
		}
		last := (end - 1) / headSize
		if end%headSize != 0 && last != 1 && !f.cached[last] { // the base frame has begun the second block
			f.fs.reads++
		}
		f.cached[last] = true
	}
	return f.File.WriteVec(parts, off)
}

func TestAnAppendDoesNotWaitForARead(t *testing.T) {
	fs := &uncached{FS: faultfs.New(1)}
	s := newScene(t, fs)
	for range 12 {
		must(t, s.append(3, 1200))
	}
	if fs.reads > 0 {
		t.Errorf("%d of 12 appends changed a part of a block that was not cached", fs.reads)
	}
}
