package recorder

import (
	"cmp"
	"context"
	"encoding/gob"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/archive"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/patch"
)

// Subcommand is the hidden command that runs a recorder.
const Subcommand = "rewind-server"

// Config is what the daemon writes to the recorder's descriptor 3, as JSON. It writes it again when Limits or Volumes change.
// The recorder stops when that pipe closes.
type Config struct {
	Service string
	Dir     string // of the archive
	Socket  string
	Feed    string
	Mounts  string // directory for mount points
	Boot    string
	Volumes []cluster.VolumeSpec
	Limits  archive.Limits
}

// Main is the process. It returns the exit status.
func Main(args []string) int {
	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{} // the daemon's log adds the time
		}
		return a
	}}))
	var st unix.Stat_t
	if len(args) != 1 || unix.Fstat(3, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFIFO {
		fmt.Fprintln(os.Stderr, Subcommand+" is an internal command that only the daemon runs")
		return 2
	}
	signal.Ignore(syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM, syscall.SIGPIPE)
	lowerPriority()
	debug.SetGCPercent(50)
	if err := Serve(os.NewFile(3, "control"), log); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

// lowerPriority lets the service go first on the processor and the disk, and makes this process the first choice of the OOM killer.
func lowerPriority() {
	const whoThread, lowestBestEffort = 1, 2<<13 | 7 // see ioprio_set(2)
	threads, _ := os.ReadDir("/proc/self/task")
	for _, t := range threads {
		if tid, err := strconv.Atoi(t.Name()); err == nil {
			unix.Setpriority(unix.PRIO_PROCESS, tid, 10)
			unix.Syscall(unix.SYS_IOPRIO_SET, whoThread, uintptr(tid), lowestBestEffort)
		}
	}
	os.WriteFile("/proc/self/oom_score_adj", []byte("500"), 0)
}

type process struct {
	ctx     context.Context
	log     *slog.Logger
	archive *archive.Archive
	slots   chan struct{} // one for each mounted snapshot
	wg      sync.WaitGroup

	mu     sync.Mutex
	cfg    Config
	mounts []*mounted
}

// Staging examines the replica of a service on this node.
func Staging(volumes []cluster.VolumeSpec) delta.Staging {
	if len(volumes) == 0 {
		return delta.Staging{}
	}
	return patch.StagedIn(filepath.Join(volumes[0].Backing, "tree"))
}

// Serve runs a recorder until control ends.
func Serve(control io.Reader, log *slog.Logger) error {
	configs := json.NewDecoder(control)
	var cfg Config
	if err := configs.Decode(&cfg); err != nil {
		return fmt.Errorf("cannot read the recorder's configuration: %w", err)
	}
	p := &process{log: log, cfg: cfg, slots: make(chan struct{}, MaxMounts)}
	a, err := archive.Open(archive.Config{Dir: cfg.Dir, Service: cfg.Service, Boot: cfg.Boot, Limits: cfg.Limits, Log: log,
		RepairWait: repairWait, Staging: func() delta.Staging { return Staging(p.config().Volumes) }})
	if err != nil {
		return err
	}
	l, err := archive.Listen(cfg.Socket)
	if err != nil {
		return errors.Join(err, a.Close())
	}
	ctx, stop := context.WithCancel(context.Background())
	p.ctx, p.archive = ctx, a
	go func() {
		defer stop()
		for {
			var next Config
			if configs.Decode(&next) != nil {
				return
			}
			p.mu.Lock()
			p.cfg = next
			p.mu.Unlock()
			a.SetLimits(next.Limits)
		}
	}()
	p.wg.Go(func() {
		for ctx.Err() == nil {
			if c, err := l.Accept(); err == nil {
				p.wg.Go(func() { p.serve(c) })
			} else if ctx.Err() == nil {
				time.Sleep(100 * time.Millisecond) // for example, no file descriptor is free
			}
		}
	})
	err = a.Run(ctx, cfg.Feed)
	stop()
	l.Close()
	p.wg.Wait()
	return errors.Join(err, a.Close())
}

func (p *process) config() Config {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.cfg
}

// caller is one connection.
type caller struct {
	*process
	ctx      context.Context // ends when the client hangs up
	snapshot *archive.Snapshot
	mounted  *mounted

	requests  <-chan request
	responses *gob.Encoder
}

func (p *process) serve(conn net.Conn) {
	defer conn.Close()
	defer context.AfterFunc(p.ctx, func() { conn.Close() })()
	ctx, cancel := context.WithCancel(p.ctx)
	defer cancel()
	requests := make(chan request)
	go func() {
		defer cancel()
		for dec := gob.NewDecoder(conn); ; {
			var q request
			if dec.Decode(&q) != nil {
				return
			}
			select {
			case requests <- q:
			case <-ctx.Done():
				return
			}
		}
	}()
	enc := gob.NewEncoder(conn)
	c := &caller{process: p, ctx: ctx, requests: requests, responses: enc}
	for c.mounted == nil && ctx.Err() == nil {
		select {
		case q := <-requests:
			var a response
			if err := c.answer(q, &a); err != nil {
				a = response{Err: err.Error(), Refused: errors.As(err, new(Refusal))}
				errors.As(err, &a.Miss)
			}
			if enc.Encode(a) != nil {
				cancel()
			}
		case <-ctx.Done():
		}
	}
	if c.snapshot != nil {
		c.snapshot.Close()
	}
	if m := c.mounted; m != nil {
		var last response
		select {
		case <-m.gone:
			last.Err = cmp.Or(m.snapshot.Err(), ErrNotRunning).Error()
		case <-ctx.Done():
			if m.Until.IsZero() {
				m.close()
			}
		}
		if err := m.snapshot.Failure(); err != nil { // the program that got this error may have ignored it
			last.Err = err.Error()
		}
		enc.Encode(last) // the client may be gone
	}
}

// statusWait limits how long a status request waits for the recorder.
const statusWait = 250 * time.Millisecond

// maxRead limits one read through the socket.
const maxRead = 64 << 20

func (c *caller) answer(q request, a *response) (err error) {
	if (q.Kind >= kindInode) != (c.snapshot != nil) {
		return errors.New("invalid request")
	}
	switch s := c.snapshot; q.Kind {
	case kindStatus:
		a.Status.Status = c.archive.CheckedStatus(c.ctx, statusWait)
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, m := range c.mounts {
			a.Status.Mounts = append(a.Status.Mounts, m.MountInfo)
		}
	case kindResolve:
		a.Point, err = c.archive.Resolve(c.ctx, q.When)
	case kindWaitFor:
		err = c.archive.WaitFor(c.ctx, q.Pos)
	case kindMount:
		var m *mounted
		if m, err = c.mount(c.ctx, q.Mount); err == nil {
			c.mounted, a.Mounts = m, []MountInfo{m.MountInfo}
		}
	case kindUnmount:
		a.Mounts, err = c.unmount(q.ID)
	case kindFind:
		a.History, err = c.archive.Find(c.ctx, q.Volume, q.Path, q.Limit)
	case kindRestore:
		a.Restored, err = c.restore(c.ctx, q)
	case kindOpen:
		if c.snapshot, err = c.archive.Open(c.ctx, q.When); err == nil {
			a.Point = c.snapshot.Point
		}
	case kindRepair:
		err = c.repair(q.Nodes)
	case kindFetch:
		a.Data, err = c.fetch(q.Data)
	case kindInode:
		a.Inode, err = s.Inode(q.Ref)
	case kindEntry:
		a.ID, err = s.Entry(delta.Name{Dir: q.Ref, Name: q.Name})
	case kindList:
		a.Entries, err = s.List(q.Ref, q.After, q.Limit)
	case kindNames:
		a.Names, err = s.Names(q.Ref)
	case kindRead:
		if q.Limit < 0 || q.Limit > maxRead {
			return fmt.Errorf("cannot read %d bytes at once", q.Limit)
		}
		a.Data = make([]byte, q.Limit)
		err = s.Read(q.Block, a.Data)
	case kindExtents:
		a.Extents, err = s.Extents(q.Block.Content, q.Within)
	case kindDiff:
		a.Diff, err = s.Diff(c.ctx)
	}
	return err
}
