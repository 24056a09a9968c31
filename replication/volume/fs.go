package volume

import (
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/tree"
)

// Role is what the volume server of this member is for its service.
type Role uint8

const (
	Standby Role = iota // readable; EROFS to writers
	Active              // writable
	fenced              // EIO to everybody: Abort was called
)

// Config of a file system.
type Config struct {
	Service string
	Volume  string
	Index   uint8      // of the volume in its service, from 1
	Mount   string     // the mount point: an empty directory
	Tree    *tree.Tree // settled before the volume becomes active
	Log     Log
	// LabelPath is the path whose SELinux label the files get, if that is not Mount.
	LabelPath string
	// Snapshot is served in place of Tree. Its mount point is left as it is, and sync(2) does not wait for it.
	Snapshot Tree
	// ReadOnly sets the mount's flag.
	ReadOnly bool
	// Gate returns nil while this member may act in its epoch. It is asked before and after each request on the active.
	Gate func() error
	// Busy reports whether a rewind is changing the files. A standby then answers EBUSY. nil: none is.
	Busy func() bool
	// Suid and Dev leave out nosuid and nodev.
	Suid, Dev bool
	// Disk runs what may wait for the backing disk, and can tell how long it does. nil: nobody looks.
	Disk func(func() error) error
	// Bulk runs in its place what frees or allots so many bytes of the disk at once: a sound disk needs time for that. nil: Disk does.
	Bulk func(bytes int64, f func() error) error
	// Slow waits while writers are to be slowed: before a write takes anything, and before any other operation reserves room or is submitted. nil: nobody is.
	Slow func(bytes int)
	// WriteFailed is called before a write is answered with an error. It may be nil.
	WriteFailed func(error)
	// MaxHandles is how many files clients may have open, of all processes together: one more is refused with ENFILE. 0: a million, which cost this process half a GiB.
	MaxHandles int
	// CachedWriters makes the volume behave as on a kernel before 6.6, whatever the kernel offers. It is for tests.
	CachedWriters bool
	Logger        *slog.Logger
	// Kernel mounts the file system. nil: FUSE does.
	Kernel func(fs fuse.RawFileSystem, mount string, o *fuse.MountOptions) (Kernel, error)
	// plainMount makes the volume mount as on a kernel before 6.18. It is for tests.
	plainMount bool
}

// Kernel is what a file system needs of the side that sends it requests: a *device, or a simulation in tests.
type Kernel interface {
	Serve()
	Unmount() error
	KernelSettings() *fuse.InitIn
	InodeNotify(node uint64, off, length int64) fuse.Status
}

// check returns all that is wrong with the configuration.
func (c *Config) check() error {
	var errs []error
	if c.Tree == nil && c.Snapshot == nil || c.Log == nil || c.Gate == nil {
		errs = append(errs, errors.New("a volume requires a file tree, a log and a gate"))
	}
	if c.Index == 0 {
		errs = append(errs, errors.New("invalid volume index 0: volumes are numbered from 1"))
	}
	if !strings.HasPrefix(c.Mount, "/") {
		errs = append(errs, fmt.Errorf("mount point %q is not an absolute path", c.Mount))
	}
	return errors.Join(errs...)
}

// role is what SetRole said last.
type role struct {
	Role
	epoch cluster.Epoch // now
	since cluster.Epoch // of the promotion: handles of earlier epochs may not write
}

// FS is a mounted volume. Its exported methods may be called at any time by any goroutine.
type FS struct {
	fuse.RawFileSystem // answers ENOSYS to what is not implemented here
	cfg                Config
	tree               Tree
	log                Log
	logger             *slog.Logger
	clock              opClock
	role               atomic.Pointer[role]
	roleMu             sync.Mutex
	nodes              nodes
	handles            handles
	seen               seenOnStandby
	dropping           atomic.Int64 // writes whose pages are on their way out of the kernel's cache
	appended           recent       // opened with O_APPEND
	directMaps         bool         // a descriptor with direct I/O can be mapped (Linux 6.6)
	growing            atomic.Int64 // writes during which somebody may not learn a new size, see pages
	stats              Stats
	crowded            atomic.Int64 // the second in which an open was last refused
	server             Kernel
	noSyncfs           string // why syncfs does not reach the volume
	place              place
	serveOnce          sync.Once
	served             chan struct{}
}

// Kernel time-outs for attributes, entries and their absence on the active, where every change goes through this mount.
const longTime = 24 * time.Hour

// New mounts the volume; it is answered by Serve, as a standby until SetRole says otherwise.
func New(cfg Config) (*FS, error) {
	if mount := simulated.Load(); mount != nil {
		cfg.Kernel = *mount
	}
	if err := cfg.check(); err != nil {
		return nil, err
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.MaxHandles == 0 {
		cfg.MaxHandles = 1 << 20
	}
	files := cfg.Snapshot
	if files == nil {
		if err := preparePoint(cfg.Mount); err != nil {
			return nil, err
		}
		files = backingTree{cfg.Tree}
	}
	v := &FS{RawFileSystem: fuse.NewDefaultRawFileSystem(), cfg: cfg, tree: files, log: cfg.Log, logger: cfg.Logger.With("volume", cfg.Volume),
		served: make(chan struct{})}
	v.role.Store(&role{Role: Standby})
	var err error
	if v.server, err = v.mount(v.options()); err != nil {
		return nil, fmt.Errorf("cannot mount %s on %s: %w", cfg.Volume, cfg.Mount, err)
	}
	v.settle()
	v.readAhead()
	v.directMaps = v.server.KernelSettings().Flags64()&v.directMapsWanted() != 0
	return v, nil
}

// readAheadKiB is how much the kernel asks for before it is read in order. Whatever a FUSE server offers, it begins with 128, and keeps in its cache pages of the size of
// its requests: with 1024 files are read twice as fast for the first time, and by half again faster from memory.
const readAheadKiB = "1024"

func (v *FS) readAhead() {
	m, err := mountOf(v.cfg.Mount)
	if err == nil && m != nil {
		name := m.dev
		if !strings.HasPrefix(name, "0:") { // the plain number belongs to the loop device
			name += "-fuseblk"
		}
		err = os.WriteFile("/sys/class/bdi/"+name+"/read_ahead_kb", []byte(readAheadKiB), 0)
	}
	if err != nil {
		v.logger.Debug("cannot increase the read-ahead size", "err", err)
	}
}

const maxBackground = 64

func (v *FS) options() *fuse.MountOptions {
	flags := uintptr(syscall.MS_NOSUID | syscall.MS_NODEV)
	if v.cfg.Suid {
		flags &^= syscall.MS_NOSUID
	}
	if v.cfg.Dev {
		flags &^= syscall.MS_NODEV
	}
	if v.cfg.ReadOnly {
		flags |= syscall.MS_RDONLY
	}
	name := "hanode"
	if v.cfg.Snapshot != nil {
		name = SnapshotType
	}
	if flags == 0 {
		flags = syscall.MS_MGC_VAL
	}
	return &fuse.MountOptions{
		Options:                  []string{"default_permissions"},
		DirectMountFlags:         flags,
		FsName:                   "hanode:" + v.cfg.Service + "/" + v.cfg.Volume,
		Name:                     name,
		MaxWrite:                 replication.MaxData,
		MaxReadAhead:             replication.MaxData,
		MaxBackground:            maxBackground,
		EnableAcl:                true,
		EnableSymlinkCaching:     true,
		ExplicitDataCacheControl: true,
		DisableSplice:            true,
		Logger:                   log.New(lines{v.logger}, "", 0),
		PanicHandler:             v.panicked,
		ExtraCapabilities: fuse.CAP_EXPORT_SUPPORT | fuse.CAP_DONT_MASK | fuse.CAP_ATOMIC_O_TRUNC | fuse.CAP_ASYNC_DIO | fuse.CAP_READDIRPLUS_AUTO |
			fuse.CAP_HANDLE_KILLPRIV_V2 | fuse.CAP_SETXATTR_EXT | v.directMapsWanted(),
	}
}

// lines gives what the library has to say to our log.
type lines struct{ *slog.Logger }

func (l lines) Write(b []byte) (int, error) {
	l.Debug("fuse", "says", strings.TrimSpace(string(b)))
	return len(b), nil
}

// panicked makes a panic in the handling of a request end the process: a volume server that is in doubt of its state must not go on.
func (v *FS) panicked(what any) fuse.Status {
	panic(what)
}

// String names the file system in the list of mounts.
func (v *FS) String() string { return "hanode" }

// Serve answers requests until the volume is unmounted or aborted.
func (v *FS) Serve() {
	v.serveOnce.Do(func() {
		v.server.Serve()
		close(v.served)
	})
	<-v.served
}

// Close unmounts an idle volume. It fails while somebody uses it, and the caller must then call Abort.
func (v *FS) Close() error {
	v.place.leave(v.cfg.Mount)
	if err := v.server.Unmount(); err != nil {
		return fmt.Errorf("cannot unmount %s: %w", v.cfg.Mount, err)
	}
	return nil
}

// SetRole turns a standby into the active of an epoch, or tells the active of a new epoch of the same tenure (a Bump), after which handles that
// are open stay good. The epoch must be durable (D10). There is no way back to standby but Abort and a new mount (D11).
func (v *FS) SetRole(r Role, epoch cluster.Epoch) error {
	v.roleMu.Lock()
	defer v.roleMu.Unlock()
	old := v.role.Load()
	switch {
	case old.Role == fenced:
		return fmt.Errorf("volume %s was aborted: a new volume server is required", v.cfg.Volume)
	case r == Standby && old.Role == Active:
		return fmt.Errorf("volume %s is active and must be remounted to become a standby", v.cfg.Volume)
	case r == Standby:
		return nil
	case epoch <= old.epoch && old.Role == Active:
		return fmt.Errorf("volume %s is active in epoch %d and cannot switch to epoch %d, which is not newer", v.cfg.Volume, old.epoch, epoch)
	}
	next := &role{Role: Active, epoch: epoch, since: epoch}
	if old.Role == Active {
		next.since = old.since
		v.role.Store(next)
		return nil
	}
	// What the kernel cached of files that were read on the standby may be older than the tree. Names and attributes were given no time-out.
	v.role.Store(next)
	for _, id := range v.seen.take() {
		v.server.InodeNotify(uint64(id), 0, 0)
	}
	return nil
}

// errno is the errno in err, EIO if there is none.
func errno(err error) syscall.Errno {
	var e syscall.Errno
	if errors.As(err, &e) {
		return e
	}
	return syscall.EIO
}

func status(err error) fuse.Status {
	if err == nil {
		return fuse.OK
	}
	return fuse.Status(errno(err))
}

// mayRead says whether a request that changes nothing may be answered now. It is asked after the answer is known.
func (v *FS) mayRead() fuse.Status {
	switch v.role.Load().Role {
	case Standby:
		if v.busy() {
			return fuse.EBUSY
		}
		return fuse.OK
	case Active:
		if err := v.cfg.Gate(); err != nil {
			v.stats.Gate.Add(1)
			return fuse.EIO
		}
		return fuse.OK
	}
	return fuse.EIO
}

// mayChange says whether a request that changes something may go ahead.
func (v *FS) mayChange() fuse.Status {
	if v.role.Load().Role == Standby {
		return fuse.EROFS
	}
	return v.mayRead()
}

var ops = sync.Pool{New: func() any { return new(replication.Op) }}

// slow waits while writers are to be slowed: first of all, as the gate may be shut by then, and room that was reserved be gone.
func (v *FS) slow(op *replication.Op) {
	if v.cfg.Slow != nil {
		v.cfg.Slow(replication.EncodedLen(op))
	}
}

// commit takes op, whose inodes the caller holds exclusively, through gate, log and tree.
func (v *FS) commit(op *replication.Op) (tree.Applied, error) { return v.commitFreeing(op, 0) }

// occupied is how many bytes of the disk a file takes: the most that its removal, or a new size, can free.
func occupied(st *tree.Stat) int64 { return st.Blocks * 512 }

// unnamed is what the loss of one name frees of a file.
func unnamed(op *replication.Op, st *tree.Stat) int64 {
	if st.Nlink > 1 || op.Flags&replication.FlagOpen != 0 {
		return 0
	}
	return occupied(st)
}

// commitFreeing is commit for an operation that may free so many bytes of the disk.
func (v *FS) commitFreeing(op *replication.Op, freed int64) (a tree.Applied, err error) {
	v.slow(op)
	if st := v.mayChange(); st != fuse.OK {
		return a, syscall.Errno(st)
	}
	op.Volume = v.cfg.Index
	if op.Time == 0 {
		op.Time = v.clock.Now()
	}
	if err := v.reserve(op); err != nil {
		return a, err
	}
	start := time.Now()
	t, err := v.log.Submit(op)
	if err != nil {
		return a, err
	}
	if err := v.log.Wait(t); err != nil {
		return a, syscall.EIO
	}
	v.stats.Ack.since(start)
	return v.apply(op, t, freed)
}

// applyCall is a reusable closure for Config.Disk and Config.Bulk. A new one would cost two allocations per operation.
type applyCall struct {
	run, reserve func() error
	fs           *FS
	op           *replication.Op
	ticket       Ticket
	result       tree.Applied
}

var applyCalls = sync.Pool{New: func() any {
	c := new(applyCall)
	c.run = func() (err error) { c.result, err = c.fs.tree.ApplyRecord(c.op, c.ticket); return err }
	c.reserve = func() error { return c.fs.tree.Reserve(c.op) }
	return c
}}

func (c *applyCall) release() {
	*c = applyCall{run: c.run, reserve: c.reserve}
	applyCalls.Put(c)
}

// onDisk runs a call that a hung disk would block. bulk is how many bytes it frees or allocates.
func (v *FS) onDisk(bulk int64, f func() error) error {
	switch {
	case bulk > 0 && v.cfg.Bulk != nil:
		return v.cfg.Bulk(bulk, f)
	case v.cfg.Disk != nil:
		return v.cfg.Disk(f)
	}
	return f()
}

// reserve checks that an operation fits on the disk, which may involve writing to it.
func (v *FS) reserve(op *replication.Op) error {
	call := applyCalls.Get().(*applyCall)
	defer call.release()
	call.fs, call.op = v, op
	if op.Kind == replication.Fallocate && op.Flags&unix.FALLOC_FL_PUNCH_HOLE == 0 {
		return v.onDisk(op.Len, call.reserve)
	}
	return v.onDisk(0, call.reserve)
}

// apply brings an operation that the log has let go into the tree. bulk is how many bytes it frees or allots.
func (v *FS) apply(op *replication.Op, t Ticket, bulk int64) (a tree.Applied, err error) {
	call := applyCalls.Get().(*applyCall)
	call.fs, call.op, call.ticket = v, op, t
	err = v.onDisk(bulk, call.run)
	a = call.result
	call.release()
	v.log.Done(t, err)
	if err != nil {
		// The others have it and we do not: our disk has failed. The log's owner was told.
		v.stats.Failed.Add(1)
		v.logger.Error("cannot apply an accepted operation", "kind", op.Kind.String(), "id", op.ID, "error", err)
		return a, syscall.EIO
	}
	if v.mayRead() != fuse.OK {
		return a, syscall.EIO
	}
	return a, nil
}

var _ io.Writer = lines{}
