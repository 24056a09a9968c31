package journal

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/test/faultfs"
	"github.com/hanode/hanode/replication/journal/disk"
)

// writeback counts what the syncs of segments send to the disk.
type writeback struct {
	FS
	bytes       int64
	allocations int // syncs with a block that was never synced before, which also write metadata
}

type writebackFile struct {
	disk.File
	fs            *writeback
	dirty, onDisk map[int64]bool
}

func (w *writeback) Create(name string) (disk.File, error) {
	f, err := w.FS.Create(name)
	if err != nil || !strings.HasSuffix(name, nextName) {
		return f, err
	}
	return &writebackFile{f, w, map[int64]bool{}, map[int64]bool{}}, nil
}

func (f *writebackFile) WriteVec(parts [][]byte, off int64) error {
	end := off
	for _, p := range parts {
		end += int64(len(p))
	}
	for block := off / headSize; block*headSize < end; block++ {
		f.dirty[block] = true
	}
	return f.File.WriteVec(parts, off)
}

func (f *writebackFile) Sync() error {
	known := len(f.onDisk)
	for block := range f.dirty {
		f.onDisk[block] = true
		f.fs.bytes += headSize
	}
	if clear(f.dirty); len(f.onDisk) > known {
		f.fs.allocations++
	}
	return f.File.Sync()
}

func openCounted(t *testing.T) (*feed, *writeback) {
	fs := &writeback{FS: faultfs.New(1)}
	j, _, err := Open("j", fs, Limits{Cluster: "c1", Service: "db", Segment: 2 * zeroStep, Size: 8 * zeroStep})
	must(t, err)
	t.Cleanup(func() { j.Close() })
	*fs = writeback{FS: fs.FS}
	return newFeed(j, 64<<10), fs
}

func TestRecordsWithoutSyncsReachANewSegmentOnce(t *testing.T) {
	f, fs := openCounted(t)
	const count = 370 // almost three segments
	for range count {
		f.next(t)
	}
	must(t, f.j.Sync())
	if records := count * int64(len(f.buf)); fs.bytes > records+zeroStep {
		t.Errorf("the disk got %d bytes for %d bytes of records", fs.bytes, records)
	}
}

func TestOneSyncInEachStepWritesMetadata(t *testing.T) {
	f, fs := openCounted(t)
	for range 120 { // almost two steps
		f.next(t)
		must(t, f.j.Sync())
	}
	if fs.allocations != 2 {
		t.Errorf("%d syncs wrote to new blocks, want 2", fs.allocations)
	}
}
