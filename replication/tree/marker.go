package tree

import (
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
)

// The namespace marker (D19) is an attribute of an empty file, so that the file system commits it in order with the
// directories and it costs no flush. The file is in limbo because older versions, which would not update it, delete it there.
const (
	markerName  = "marker"
	markerXattr = ownPrefix + "seq"
)

type marker struct {
	mu     sync.Mutex
	fd     int // -1 until the file exists
	seq    uint64
	usable atomic.Bool
	replay atomic.Pointer[replication.Replay] // nil unless the directories are ahead of the journal
}

func (t *Tree) openMarker() error {
	fd, err := unix.Openat(t.limbofd, markerName, unix.O_RDWR|unix.O_CLOEXEC|unix.O_NOFOLLOW, 0)
	if err == nil {
		var b [8]byte
		_, err = unix.Fgetxattr(fd, markerXattr, b[:])
		t.marker.fd, t.marker.seq = fd, binary.LittleEndian.Uint64(b[:])
	}
	if err == unix.ENOENT || err == unix.ENODATA {
		return nil
	}
	return t.markerError("read", err)
}

func (t *Tree) markerError(verb string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("cannot %s %s: %w", verb, filepath.Join(t.dir, limboName, markerName), err)
}

// store requires mu.
func (m *marker) store(seq uint64) error {
	var b [8]byte
	binary.LittleEndian.PutUint64(b[:], seq)
	err := unix.Fsetxattr(m.fd, markerXattr, b[:], 0)
	if err == nil {
		m.seq = seq
	}
	return err
}

// PrepareMarker creates the marker if necessary, and reports whether it can be used. If not, an operation that needs it must be
// durable in the journal before it is applied.
func (t *Tree) PrepareMarker() bool {
	m := &t.marker
	if m.usable.Load() || t.order == unordered {
		return m.usable.Load()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	var err error
	if m.fd < 0 {
		m.fd, err = unix.Openat(t.limbofd, markerName, unix.O_RDWR|unix.O_CREAT|unix.O_CLOEXEC|unix.O_NOFOLLOW, 0o600)
	}
	m.usable.Store(err == nil && m.store(m.seq) == nil)
	return m.usable.Load()
}

// raiseMarker never lowers the marker: operations on different directories are applied in any order.
func (t *Tree) raiseMarker(seq uint64) error {
	m := &t.marker
	m.mu.Lock()
	defer m.mu.Unlock()
	if seq <= m.seq {
		return nil
	}
	err := m.store(seq)
	if err == unix.ENOSPC || err == unix.EDQUOT { // Btrfs without space for metadata: it must remain possible to delete files
		m.usable.Store(false)
		return nil
	}
	return t.markerError("update", err)
}

// clearMarker resets the marker durably, because the journal may use its sequence number again.
func (t *Tree) clearMarker() (err error) {
	m := &t.marker
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.seq != 0 {
		err = m.store(0)
	}
	if m.fd >= 0 && err == nil { // also if it was 0: an earlier process may have died before this sync
		err = unix.Fsync(m.fd)
	}
	if err == nil {
		m.replay.Store(nil)
	}
	return t.markerError("reset", err)
}

// BeginReplay tells a tree that was just opened where the journal ends.
func (t *Tree) BeginReplay(end uint64) {
	if r := (replication.Replay{Marker: t.marker.seq, End: end}); r.Ahead() {
		t.marker.replay.Store(&r)
	}
}

// Ahead reports whether BeginReplay found directories that are newer than the journal. Settle discards that evidence, so the
// caller must first make a checkpoint at the end of the journal.
func (t *Tree) Ahead() bool { return t.marker.replay.Load() != nil }

// ApplyRecord is Apply for the journal's record with the sequence number seq.
func (t *Tree) ApplyRecord(op *replication.Op, seq uint64) (Applied, error) {
	if r := t.marker.replay.Load(); r != nil && r.KeepsNames(op.Kind) {
		return Applied{}, t.restoreTimes(op)
	}
	if op.Kind.NeedsMarker() && t.PrepareMarker() {
		if err := t.raiseMarker(seq); err != nil {
			t.Unsettle() // as after any failed operation, the caller may repeat earlier ones
			return Applied{}, err
		}
	}
	return t.Apply(op)
}

// restoreTimes repeats only the timestamps of a directory operation, which reach the disk later than its names.
func (t *Tree) restoreTimes(op *replication.Op) error {
	err := errors.Join(t.keepMtime(op.Parent, op.Time), t.keepMtime(op.NewParent, op.Time))
	switch {
	case op.Kind == replication.Create:
		return errors.Join(err, t.keepMtime(op.ID, op.Time))
	case op.Kind == replication.Rename && op.Valid&replication.ValidMtime != 0:
		err = errors.Join(err, t.keepMtime(op.ID, op.Off), t.keepMtime(op.Before, op.Len))
	}
	t.stampChange(op.Time, op.ID, op.Before)
	return err
}
