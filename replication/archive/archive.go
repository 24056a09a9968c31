package archive

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	bolt "go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"
	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/lazyregexp"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/delta"
)

// Config of an archive.
type Config struct {
	Dir     string
	Service string
	Boot    string // identifies the present boot of the host
	Limits  Limits
	Log     *slog.Logger
	// RepairWait is how long a read of a damaged block waits for Repair before it fails.
	RepairWait time.Duration
	// Staging examines the replica for a rewind. It has to work without the feed, as after a reboot.
	Staging func() delta.Staging

	// Tests set these.
	now        func() time.Time
	uptime     func() time.Duration
	space      func() (free, total int64, err error)
	flushBytes int64
	step       func(name string) error // is called at each step that a test can make fail
}

// Limits are the settings that can change while the recorder runs.
type Limits struct {
	Keep     time.Duration
	MaxSize  int64         // 0: a quarter of the file system
	MinFree  int64         // 0: a tenth of the file system
	Shared   bool          // a volume is on the same file system
	Routine  []string      // names of the bookmarks that backups set, which expire like other restore points
	Scrub    time.Duration // 0: never
	ReadRate int64         // bytes per second that a comparison may read; 0: it rests for a third of the time
}

const (
	flushEvery = 10 * time.Second
	flushBytes = 64 << 20
	// commitEvery is how often the running time is saved while nothing is written.
	commitEvery = 10 * time.Minute
)

// state is saved with every flush.
type state struct {
	Volumes []string
	Removed []removedVolume `json:",omitempty"`
	Pos     cluster.Position
	History replication.History
	Leads   []lead `json:",omitempty"`
	Lineage uint64 // of the journal
	Boot    string
	Clean   bool // the recorder stopped gracefully

	Started   bool // a comparison has finished once
	Comparing bool
	Full      bool // the next comparison must read all content
	Partial   bool // the operation after Pos is partly applied
	Rewinding bool // a volume has a staging directory
	Held      bool // the last restore point is the state before that directory was created

	Clock   delta.Clock
	Current int64 // see Status.Current, in nanoseconds

	NextFile, NextContent uint64
	MirrorBytes           int64
	Running, Scrubbed     time.Duration  // running time of the recorder: in total, and at the last scrub
	Damaged               string         // how the mirror differed from the replica
	LostUntil             time.Duration  `json:",omitempty"` // running time at which the restore points that damage took would have expired
	RetryUntil            time.Duration  `json:",omitempty"` // running time until which max_size is suspended after a rewind
	Pressure              delta.Pressure `json:",omitzero"`
	Legacy                *legacyRange   `json:",omitempty"`
}

// removedVolume is a volume that older restore points still contain.
type removedVolume struct {
	Index int // in Volumes
	Name  string
	File  uint64 // the last delta file with such a restore point
}

// Archive is the archive of one service on one node. Its methods may be called concurrently.
type Archive struct {
	cfg Config

	// mu protects the state of the recorder. It is held while records are applied and during a flush, but never while waiting for the feed.
	mu           sync.Mutex
	st           state
	mirror       *mirror
	reader       openMirror
	pending      *pending
	written      bool // the delta file for pending exists, and the flush has to be completed
	files        []delta.File
	expired      map[uint64]bool   // deleted contents whose checksums are still in meta
	marks        map[string]uint64 // the delta file that the newest bookmark of each name needs
	historyBytes int64
	points       delta.Timeline
	firstPoint   uint64             // serial number of points[0]
	savedPoints  int                // how many of points are unchanged in meta
	savedPos     cluster.Position   // of the mirror
	unsavedMarks []cluster.Position // bookmarks that are only in memory, and therefore not listed
	flushed      time.Duration
	counted      time.Duration // uptime that st.Running includes
	space        space
	resets       int   // how often the mirror was deleted
	broken       error // meta could not be reopened

	// view is held for reading by every read of a snapshot, and for writing to change one.
	view      sync.RWMutex
	snapshots map[*Snapshot]bool // changed with both mu and view held

	board board

	damage      damage
	savedReport string // with mu held
	repairing   sync.Mutex
	exports     sync.Map // *export by id
}

// Names in the directory of an archive.
const (
	markerName   = "format"
	metaName     = "meta"
	dataName     = "data"
	deltasName   = "deltas"
	damagedName  = "damaged"
	incomingName = "incoming"

	verifiedName   = incomingName + "/verified" // the meta of a copy that is complete and has to be installed
	unusedMetaName = deltasName + "/meta"       // meta while the archive is being created or deleted
)

func marker(service string) string { return "hanode rewind archive 1\nservice " + service + "\n" }

var foreignMarker = lazyregexp.New(`^hanode rewind archive (1\nservice [a-z0-9_.-]+\n$|([2-9]|\d\d+)\n)`)

// hasLayout reports whether a directory has the files of an archive, and no others.
func hasLayout(dir string) bool {
	entries, _ := os.ReadDir(dir)
	found := 0
	for _, e := range entries {
		switch name := e.Name(); {
		case name == metaName && e.Type().IsRegular(), (name == dataName || name == deltasName) && e.IsDir():
			found++
		case !slices.Contains([]string{markerName, damagedName, incomingName, "lost+found"}, name):
			return false
		}
	}
	return found == 3 && containsState(filepath.Join(dir, metaName))
}

// containsState reports whether a file has the saved state of an archive. It does not use bbolt, because a recorder may hold the lock.
func containsState(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	buf := make([]byte, 1<<20)
	for off, n := 0, 0; err == nil; off += len(buf) - delta.BlockSize {
		n, err = f.ReadAt(buf, int64(off))
		if bytes.Contains(buf[:n], []byte(`,"NextContent":`)) && bytes.Contains(buf[:n], []byte(`,"MirrorBytes":`)) {
			return true
		}
	}
	return false
}

// CheckDir reports whether a directory can hold the archive of a service: it does not exist, is empty, or holds that archive already.
func CheckDir(dir, service string) (exists bool, err error) {
	text, err := os.ReadFile(filepath.Join(dir, markerName))
	switch {
	case string(text) == marker(service):
		return true, nil
	case !foreignMarker.MatchString(string(text)) && hasLayout(dir): // the marker is damaged
		return true, nil
	case len(text) > 0:
		return false, fmt.Errorf("%s contains an archive of another service or of a newer version (%.100q); move that directory away", dir, text)
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return false, err
	}
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	for _, e := range entries {
		if e.Name() != "lost+found" && e.Name() != markerName {
			return false, fmt.Errorf("%s is not empty and is not an archive (it contains %q); move that directory away", dir, e.Name())
		}
	}
	return false, nil
}

// Delete removes the archive of a service. It leaves a directory alone that holds anything else.
func Delete(dir, service string) error {
	if exists, _ := CheckDir(dir, service); !exists {
		return nil
	}
	a := &Archive{cfg: Config{Dir: dir}}
	if err := errors.Join(a.remove(verifiedName), a.deleteContent(), a.remove(damagedName), a.remove(incomingName)); err != nil {
		return err
	}
	if err := os.RemoveAll(filepath.Join(dir, markerName)); err != nil {
		return err
	}
	os.Remove(dir) // it stays if it is a mount point, or if somebody has added files
	return nil
}

// deleteContent begins with meta, without which the next start discards the rest.
func (a *Archive) deleteContent() error {
	os.Rename(a.path(metaName), a.path(unusedMetaName)) // a failure must not keep the disk full
	for _, name := range []string{metaName, dataName, deltasName} {
		if err := a.remove(name); err != nil {
			return err
		}
	}
	return nil
}

// remove durably deletes a file or directory of the archive.
func (a *Archive) remove(name string) error {
	return errors.Join(os.RemoveAll(a.path(name)), syncDir(a.cfg.Dir), a.step("remove"))
}

// diskUsage returns the space that the files in a directory take, as far as it can be read.
func diskUsage(dir string) (bytes int64) {
	filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		var st unix.Stat_t
		if unix.Lstat(path, &st) == nil {
			bytes += st.Blocks * 512
		}
		return nil
	})
	return bytes
}

func (a *Archive) hasMarker() bool {
	text, _ := os.ReadFile(a.path(markerName))
	return string(text) == marker(a.cfg.Service)
}

// claim creates the directory and its marker, or repairs them. It refuses a directory that holds anything else.
func (a *Archive) claim() error {
	dir, service := a.cfg.Dir, a.cfg.Service
	if a.hasMarker() {
		return nil
	}
	if _, err := CheckDir(dir, service); err != nil {
		return err
	}
	if err := errors.Join(os.MkdirAll(dir, 0o700), os.Chmod(dir, 0o700)); err != nil {
		return err
	}
	var st unix.Stat_t
	if err := unix.Stat(dir, &st); err != nil || int(st.Uid) != os.Geteuid() { // its owner could read all files, and change restore points
		if err := os.Chown(dir, os.Geteuid(), os.Getegid()); err != nil {
			return err
		}
	}
	f, err := os.OpenFile(filepath.Join(dir, markerName), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(marker(service))
	return errors.Join(err, f.Sync(), f.Close(), syncDir(dir), syncDir(filepath.Dir(dir)))
}

// Open opens an archive, or creates it. It rolls back an interrupted flush, and finishes installing a verified copy.
func Open(cfg Config) (*Archive, error) {
	if cfg.now == nil {
		began := time.Now()
		cfg.now, cfg.uptime = time.Now, func() time.Duration { return time.Since(began) }
	}
	if cfg.Staging == nil {
		cfg.Staging = func() delta.Staging { return delta.Staging{} }
	}
	if cfg.space == nil {
		cfg.space = func() (int64, int64, error) { return Space(cfg.Dir) }
	}
	cfg.Log, cfg.flushBytes = cmp.Or(cfg.Log, slog.New(slog.DiscardHandler)), cmp.Or(cfg.flushBytes, flushBytes)
	a := &Archive{cfg: cfg, snapshots: map[*Snapshot]bool{}, counted: cfg.uptime()}
	a.board.init(cfg)
	a.space.enough, a.space.unstaged = a.counted, a.counted
	a.damage.log, a.damage.blocks = cfg.Log, map[summedBlock]bool{}
	exists, err := CheckDir(cfg.Dir, cfg.Service)
	if exists && !a.hasMarker() {
		a.damage.add(a.path(markerName) + " was damaged or missing, and has been rewritten")
	}
	if err == nil {
		err = a.claim()
	}
	if err == nil {
		if report, _ := os.ReadFile(a.path(damagedName)); len(report) > 0 {
			a.savedReport = string(report)
			what, outcome, _ := strings.Cut(a.savedReport, outcomeSeparator)
			a.damage.add(what)
			a.damage.outcome = outcome
		}
		err = a.finishSwap()
	}
	if err == nil {
		err = a.load()
	}
	if err != nil {
		a.mirror.close()
		return nil, fmt.Errorf("cannot open the archive in %s: %w", cfg.Dir, err)
	}
	a.publish()
	return a, nil
}

func (a *Archive) path(name string) string { return filepath.Join(a.cfg.Dir, name) }

func (a *Archive) deltaPath(no uint64) string {
	return filepath.Join(a.cfg.Dir, deltasName, strconv.FormatUint(no, 10))
}

// createMeta starts an empty archive. The file gets its name only when it is complete.
func (a *Archive) createMeta() error {
	st := state{NextFile: 1, NextContent: 1}
	temporary := a.path(unusedMetaName)
	if err := errors.Join(a.deleteContent(), os.Mkdir(a.path(dataName), 0o700), os.Mkdir(a.path(deltasName), 0o700)); err != nil {
		return err
	}
	db, err := bolt.Open(temporary, 0o600, nil)
	if err != nil {
		return err
	}
	err = db.Update(func(tx *bolt.Tx) error { return createTables(tx, &st, allBuckets...) })
	if err := errors.Join(err, db.Close()); err != nil {
		return err
	}
	return errors.Join(os.Rename(temporary, a.path(metaName)), syncDir(a.cfg.Dir))
}

// readMeta opens meta, and reads what the archive keeps in memory.
func (a *Archive) readMeta() error {
	m := &mirror{contents: contents(a.path(dataName)), metaPath: a.path(metaName), damage: &a.damage}
	a.mirror, a.reader, a.expired, a.marks = m, openMirror{m, map[uint64]*os.File{}}, map[uint64]bool{}, map[string]uint64{}
	a.st, a.files, a.points, a.historyBytes, a.firstPoint, a.written = state{}, nil, nil, 0, 0, false
	err := guarded(func() (err error) {
		if info, err := os.Stat(m.metaPath); errors.Is(err, fs.ErrNotExist) || err == nil && info.Size() == 0 { // bbolt would initialize it
			return fmt.Errorf("%w (it is missing or empty)", errMeta)
		}
		m.db, err = bolt.Open(m.metaPath, 0o600, &bolt.Options{Timeout: 5 * time.Second, FreelistType: bolt.FreelistMapType})
		if err != nil && (isDamage(err) || !errors.As(err, new(unix.Errno)) && !errors.Is(err, berrors.ErrTimeout)) {
			return fmt.Errorf("%w (%w)", errMeta, err)
		}
		return err
	})
	if err != nil {
		return a.damage.check(m.metaPath, err)
	}
	if err := m.sealMeta(); err != nil {
		return err
	}
	var invalid error
	decode := func(text []byte, value any) bool {
		invalid = cmp.Or(invalid, json.Unmarshal(text, value))
		return invalid == nil
	}
	err = cmp.Or(m.scan(bucketState, nil, nil, func(_, v []byte) bool { return decode(v, &a.st) }),
		m.scan(bucketFiles, nil, nil, func(_, v []byte) bool {
			var f delta.File
			ok := decode(v, &f)
			a.files, a.historyBytes = append(a.files, f), a.historyBytes+f.Bytes
			return ok
		}),
		m.scan(bucketPoints, nil, nil, func(k, v []byte) bool {
			if len(a.points) == 0 {
				a.firstPoint = binary.BigEndian.Uint64(k)
			}
			var p delta.Point
			ok := decode(v, &p)
			a.appendPoint(p)
			return ok
		}))
	if err == nil && invalid != nil {
		err = a.damage.check(m.metaPath, fmt.Errorf("%w (%w)", errMeta, invalid))
	}
	m.legacy.Store(a.st.Legacy)
	return err
}

// load succeeds with a damaged meta. The archive then has no restore points, and changes no file until it is repaired or reset.
func (a *Archive) load() error {
	missing := func(name string) bool {
		_, err := os.Stat(a.path(name))
		return errors.Is(err, fs.ErrNotExist)
	}
	if contents, _ := os.ReadDir(a.path(dataName)); missing(metaName) && (len(contents) == 0 || !missing(unusedMetaName)) {
		if err := a.createMeta(); err != nil {
			return err
		}
	}
	lostDeltas := missing(deltasName)
	if err := errors.Join(os.MkdirAll(a.path(dataName), 0o700), os.MkdirAll(a.path(deltasName), 0o700)); err != nil {
		return err
	}
	err := a.readMeta()
	if err != nil {
		a.st, a.files, a.points, a.historyBytes = state{}, nil, nil, 0
		// The sizes decide whether deleting the archive would save a volume from a full disk.
		a.st.MirrorBytes, a.historyBytes = diskUsage(a.path(dataName)), diskUsage(a.path(deltasName))
	}
	a.savedPoints, a.flushed, a.board.stale = len(a.points), a.st.Running, true
	a.pending = newPending(&a.reader, a.st.NextContent)
	if errors.Is(err, errMeta) {
		return nil
	} else if err != nil {
		return err
	}
	if err := a.rollBack(); err != nil {
		return err
	}
	for i := len(a.files) - 1; i >= 0; i-- { // expired after the last commit
		if _, err := os.Stat(a.deltaPath(a.files[i].No)); errors.Is(err, fs.ErrNotExist) {
			// Files expire in order, and a graceful stop commits their expiry.
			if _, oldest := os.Stat(a.deltaPath(a.files[0].No)); oldest == nil || a.st.Clean || lostDeltas {
				a.loseThrough(a.files[i].No, err)
			} else if err := a.expireThrough(a.files[i].No); err != nil {
				return err
			}
			break
		}
	}
	// After a power failure, the replica can contain writes whose records were lost.
	a.st.Full = a.st.Full || a.st.Comparing || a.st.Boot != a.cfg.Boot && !a.st.Clean
	a.st.Boot, a.st.Clean = a.cfg.Boot, false
	if err := a.commit(); err != nil {
		a.cfg.Log.Warn("cannot write to the archive", "err", err) // it can still be read, and can free space
	}
	return nil
}

// reset deletes the mirror and all restore points. mu is held.
func (a *Archive) reset(why string) error {
	if err := a.claim(); err != nil {
		return err
	}
	a.cfg.Log.Warn("deleting the archive", "why", why)
	a.closeSnapshots(errors.New("the archive was deleted because "+why), func(*Snapshot) bool { return true })
	return a.replace(a.deleteContent)
}

// replace closes the files of the archive, and loads those that change leaves. mu is held, and no snapshot is open.
func (a *Archive) replace(change func() error) error {
	a.resets++
	a.reader.closeFiles()
	a.mirror.close()
	a.damage.replaced()
	err := change()
	if err == nil {
		err = a.load()
	}
	if err != nil {
		a.broken = fmt.Errorf("cannot recreate the archive in %s: %w", a.cfg.Dir, err)
	}
	return a.broken
}

// Close flushes and closes the archive. Run must have returned.
func (a *Archive) Close() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.closeSnapshots(errors.New("the recorder is stopping"), func(*Snapshot) bool { return true })
	a.st.Clean = true
	a.reader.closeFiles()
	a.maintainDamage()
	return errors.Join(a.flush(), a.mirror.close())
}

// SetLimits changes the limits.
func (a *Archive) SetLimits(l Limits) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.cfg.Limits = l
}
