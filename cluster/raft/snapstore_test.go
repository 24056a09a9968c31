package raft

import (
	"bytes"
	"cmp"
	"io"
	"os"
	"path/filepath"
	"testing"

	hraft "github.com/hashicorp/raft"

	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/sysfault"
)

// snapStores opens one directory as this version does, and as older versions do.
func snapStores(t *testing.T) (*snapStore, hraft.SnapshotStore) {
	dir := nstest.MemoryDir(t)
	ours, err := openSnapshots(Config{Dir: dir}.withDefaults())
	old, oldErr := hraft.NewFileSnapshotStore(dir, 2, io.Discard)
	if err := cmp.Or(err, oldErr, ours.reserve(4096)); err != nil {
		t.Fatal(err)
	}
	return ours, old
}

// saveSnapshot stores a state that shrinks as the index grows, so that a reused file needs padding.
func saveSnapshot(s hraft.SnapshotStore, index uint64) error {
	_, trans := hraft.NewInmemTransport("a")
	sink, err := s.Create(1, index, 1, hraft.Configuration{Servers: []hraft.Server{{ID: "a"}}}, 1, trans)
	if err != nil {
		return err
	}
	frame, encodeErr := snapFrame{index: index, state: make([]byte, 10000/index)}.encode()
	_, err = sink.Write(frame)
	return cmp.Or(encodeErr, err, sink.Close(), sink.Close())
}

// wantSnapshots requires that all listed snapshots are intact, and that the first has at least this index.
func wantSnapshots(t *testing.T, index uint64, stores ...hraft.SnapshotStore) {
	t.Helper()
	for _, s := range stores {
		list, err := s.List()
		if err != nil || len(list) == 0 || len(list) > 2 || list[0].Index < index {
			t.Fatalf("%T lists %v, want index %d: %v", s, list, index, err)
		}
		for _, listed := range list {
			m, r, err := s.Open(listed.ID)
			if err != nil {
				t.Fatal(err)
			}
			b, readErr := io.ReadAll(r)
			f, err := readSnapFrame(bytes.NewReader(b))
			if err := cmp.Or(readErr, err, r.Close()); err != nil || f.index != m.Index || m.Size != int64(len(b)) || len(m.Configuration.Servers) != 1 {
				t.Fatalf("%T has %+v with %d bytes and index %d: %v", s, m, len(b), f.index, err)
			}
		}
	}
}

func TestSnapshotsSurviveUpgradesAndDowngrades(t *testing.T) {
	ours, old := snapStores(t)
	for i, s := range []hraft.SnapshotStore{old, old, ours, ours, ours, old, ours, ours} {
		if err := saveSnapshot(s, uint64(i+1)); err != nil {
			t.Fatal(err)
		}
		wantSnapshots(t, uint64(i+1), ours, old)
	}
	list, _ := ours.List()
	if err := os.Truncate(filepath.Join(ours.dir, list[0].ID, snapStateFile), 100); err != nil {
		t.Fatal(err)
	}
	if _, _, err := ours.Open(list[0].ID); err == nil {
		t.Error("a truncated snapshot was opened")
	}
}

func TestAnInterruptedSnapshotKeepsThePreviousOne(t *testing.T) {
	sysfault.Sweep{Skip: `^(open|read) .*\d/meta.json`}.Run(t, func(attempt sysfault.Attempt) {
		ours, old := snapStores(t)
		if err := cmp.Or(saveSnapshot(ours, 1), saveSnapshot(ours, 2)); err != nil {
			t.Fatal(err)
		}
		attempt(func() error { return saveSnapshot(ours, 3) })
		wantSnapshots(t, 2, ours, old)
		if err := saveSnapshot(ours, 4); err != nil {
			t.Fatal(err)
		}
		wantSnapshots(t, 4, ours, old)
	})
}
