package raft

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/hanode/hanode/internal/base/smallfile"
)

const (
	snapshotsKept = 2
	snapMetaFile  = "meta.json"
	snapStateFile = "state.bin"
	spareSuffix   = ".tmp" // of a directory whose content is not a snapshot
	metaHeadroom  = 16 << 10
	maxSnapFrame  = snapHead + 256 + MaxSnapshot + 4
)

// snapStore keeps snapshots in the format of hashicorp/raft's FileSnapshotStore, which older versions use. Unlike that
// store, it works on a full file system, because it overwrites the files of the older snapshot instead of creating
// new ones. It pads files instead of truncating them, which would free their blocks. All readers ignore the padding.
type snapStore struct {
	dir string
	log *slog.Logger
	mu  sync.Mutex
}

type snapMeta struct {
	hraft.SnapshotMeta
	CRC []byte // of the whole state file
}

func openSnapshots(cfg Config) (*snapStore, error) {
	s := &snapStore{dir: filepath.Join(cfg.Dir, "snapshots"), log: cfg.Log}
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return nil, fmt.Errorf("cannot open the snapshots in %s: %w", cfg.Dir, err)
	}
	return s, nil
}

func snapSum(state []byte) []byte {
	h := crc64.New(crc64.MakeTable(crc64.ECMA))
	h.Write(state)
	return h.Sum(nil)
}

func (s *snapStore) meta(id string) (m snapMeta, err error) {
	b, err := os.ReadFile(filepath.Join(s.dir, id, snapMetaFile))
	if err == nil {
		err = json.Unmarshal(b, &m)
	}
	m.ID = id
	return m, err
}

// scan returns the snapshots, newest first, and the names of the spare directories.
func (s *snapStore) scan() (snaps []*hraft.SnapshotMeta, spares []string, err error) {
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return nil, nil, err
	}
	for _, e := range entries {
		if !e.IsDir() {
			continue
		}
		if strings.HasSuffix(e.Name(), spareSuffix) {
			spares = append(spares, e.Name())
		} else if m, err := s.meta(e.Name()); err == nil {
			snaps = append(snaps, &m.SnapshotMeta)
		} else {
			s.log.Warn("ignoring a snapshot that cannot be read", "dir", filepath.Join(s.dir, e.Name()), "err", err)
		}
	}
	slices.SortFunc(snaps, func(a, b *hraft.SnapshotMeta) int {
		return cmp.Or(cmp.Compare(b.Term, a.Term), cmp.Compare(b.Index, a.Index), cmp.Compare(b.ID, a.ID))
	})
	return snaps, spares, nil
}

// slots returns the directories for snapshots, and creates missing ones. The last is the next to be overwritten.
func (s *snapStore) slots() ([]string, error) {
	snaps, spares, err := s.scan()
	if err != nil {
		return nil, err
	}
	var names []string
	for _, m := range snaps {
		names = append(names, m.ID)
	}
	for names = append(names, spares...); len(names) < snapshotsKept; {
		dir, err := os.MkdirTemp(s.dir, "spare-*"+spareSuffix)
		if err != nil {
			return nil, err
		}
		names = append(names, filepath.Base(dir))
	}
	for _, surplus := range names[snapshotsKept:] {
		if err := os.RemoveAll(filepath.Join(s.dir, surplus)); err != nil {
			return nil, err
		}
	}
	return names[:snapshotsKept], nil
}

// reserve lets snapshots grow by headroom bytes without free space.
func (s *snapStore) reserve(headroom int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	names, err := s.slots()
	for _, name := range names {
		dir := filepath.Join(s.dir, name)
		err = cmp.Or(err, allocate(filepath.Join(dir, snapMetaFile), metaHeadroom), allocate(filepath.Join(dir, snapStateFile), headroom))
	}
	return err
}

func (s *snapStore) List() ([]*hraft.SnapshotMeta, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	snaps, _, err := s.scan()
	return snaps, err
}

// Open reads the whole snapshot, because its file may be reused before the caller has finished.
func (s *snapStore) Open(id string) (*hraft.SnapshotMeta, io.ReadCloser, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	m, err := s.meta(id)
	if err != nil {
		return nil, nil, err
	}
	f, err := os.Open(filepath.Join(s.dir, id, snapStateFile))
	if err != nil {
		return nil, nil, err
	}
	defer f.Close()
	state, err := io.ReadAll(io.LimitReader(f, maxSnapFrame))
	if err != nil {
		return nil, nil, err
	}
	if !bytes.Equal(snapSum(state), m.CRC) {
		return nil, nil, fmt.Errorf("%s is corrupt (checksum mismatch)", f.Name())
	}
	return &m.SnapshotMeta, io.NopCloser(bytes.NewReader(state)), nil
}

func (s *snapStore) Create(version hraft.SnapshotVersion, index, term uint64, c hraft.Configuration, confIndex uint64, _ hraft.Transport) (hraft.SnapshotSink, error) {
	id := fmt.Sprintf("%d-%d-%d", term, index, time.Now().UnixMilli())
	return &snapSink{store: s, meta: hraft.SnapshotMeta{Version: version, ID: id, Index: index, Term: term, Configuration: c, ConfigurationIndex: confIndex}}, nil
}

// save never touches the newest snapshot. The directory that it overwrites is durably marked as a spare meanwhile.
func (s *snapStore) save(m hraft.SnapshotMeta, state []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	names, err := s.slots()
	if err != nil {
		return err
	}
	dir := filepath.Join(s.dir, names[len(names)-1])
	if !strings.HasSuffix(dir, spareSuffix) {
		if err := os.Rename(dir, dir+spareSuffix); err != nil {
			return err
		}
		dir += spareSuffix
	}
	if err := smallfile.SyncDir(s.dir); err != nil {
		return err
	}
	if state, err = overwrite(filepath.Join(dir, snapStateFile), state); err != nil {
		return err
	}
	m.Size = int64(len(state))
	text, _ := json.Marshal(snapMeta{m, snapSum(state)}) // plain types always encode
	if _, err := overwrite(filepath.Join(dir, snapMetaFile), text); err != nil {
		return err
	}
	if err := smallfile.SyncDir(dir); err != nil {
		return err
	}
	if err := os.Rename(dir, filepath.Join(s.dir, m.ID)); err != nil {
		return err
	}
	return smallfile.SyncDir(s.dir)
}

// overwrite durably writes content, padded with spaces to the previous size of the file, and returns what it wrote.
func overwrite(path string, content []byte) ([]byte, error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	size, err := f.Seek(0, io.SeekEnd)
	if err == nil {
		padding := max(0, int(min(size, maxSnapFrame))-len(content))
		content = append(content, bytes.Repeat([]byte{' '}, padding)...)
		_, err = f.WriteAt(content, 0)
	}
	return content, errors.Join(err, f.Sync(), f.Close())
}

// snapSink collects a snapshot in memory, so that an interrupted transfer changes nothing on disk.
type snapSink struct {
	store  *snapStore
	meta   hraft.SnapshotMeta
	state  []byte
	closed bool
}

func (k *snapSink) ID() string { return k.meta.ID }

func (k *snapSink) Write(b []byte) (int, error) {
	if len(k.state)+len(b) > maxSnapFrame {
		return 0, fmt.Errorf("the snapshot is too large (the limit is %d bytes)", MaxSnapshot)
	}
	k.state = append(k.state, b...)
	return len(b), nil
}

func (k *snapSink) Cancel() error {
	k.closed = true
	return nil
}

// Close stores the snapshot. hashicorp/raft calls it a second time after Persist.
func (k *snapSink) Close() error {
	if k.closed {
		return nil
	}
	k.closed = true
	return k.store.save(k.meta, k.state)
}
