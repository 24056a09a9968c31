package server_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/failover/supervise"
	"github.com/hanode/hanode/replication/server"
)

// seamWriters is how many write at once, each to files of its own: who waits for a lock that another holds until its standby has answered would stop the time of the bubble.
const seamWriters = 3

const seamRecord = 32

// seamApp is one run of the service's program. It writes to the volume and the region of the active, and retries what was refused.
type seamApp struct {
	r      *seamRun
	server *server.InProcess
	fs     fuse.RawFileSystem
	ctx    context.Context // ends when it is told to stop
	stop   context.CancelFunc
	wg     sync.WaitGroup
	ended  chan struct{}
}

// acked is what one writer was told to be safe.
type acked struct {
	mu      sync.Mutex
	records int      // of its log
	files   []string // beside it; each holds its own name
}

// seamPrograms is the service.Supervisor of a Runner. Its program is a set of goroutines. Like a process that
// waits for FUSE, the program does not end before its requests are answered.
type seamPrograms struct {
	r      *seamRun
	runner *service.Runner
	app    atomic.Pointer[seamApp]
}

func (p *seamPrograms) Start(_ context.Context, role string, _ cluster.Epoch) error {
	r := p.r
	if role != supervise.Active || p.running() {
		return nil
	}
	srv := r.server.Load()
	if srv == nil {
		return errors.New("the volume is not mounted")
	}
	r.n.s.started(r)
	a := &seamApp{r: r, server: srv, fs: srv.FS(), ended: make(chan struct{})}
	a.ctx, a.stop = context.WithCancel(r.ctx)
	p.app.Store(a)
	r.wg.Go(a.run)
	return nil
}

func (p *seamPrograms) running() bool {
	a := p.app.Load()
	return a != nil && !a.over()
}

func (p *seamPrograms) StopHung(ctx context.Context) error { return p.Stop(ctx) }

func (p *seamPrograms) Stop(ctx context.Context) error {
	if a := p.app.Load(); a != nil {
		a.stop()
	}
	return p.WaitEnded(ctx)
}

func (p *seamPrograms) WaitEnded(ctx context.Context) error {
	a := p.app.Load()
	if a == nil {
		return nil
	}
	select {
	case <-a.ended:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (p *seamPrograms) Processes() []supervise.ProcessState {
	if !p.running() {
		return nil
	}
	return []supervise.ProcessState{{State: "running"}}
}

func (p *seamPrograms) Run(ctx context.Context) error                     { <-ctx.Done(); return nil }
func (p *seamPrograms) Kill(ctx context.Context) error                    { return p.Stop(ctx) }
func (p *seamPrograms) Freeze(ctx context.Context) error                  { return p.Stop(ctx) }
func (p *seamPrograms) Demote(ctx context.Context, _ cluster.Epoch) error { return p.Stop(ctx) }
func (p *seamPrograms) ResetRestarts(context.Context)                     {}
func (p *seamPrograms) Thaw() error                                       { return nil }
func (p *seamPrograms) Hear(r service.Report)                             { p.runner.Hear(r) }
func (p *seamPrograms) NoteFull(why string)                               { p.runner.NoteFull(why) }

func (a *seamApp) run() {
	defer close(a.ended)
	defer a.wg.Wait()
	if a.r.n.s.memory {
		a.wg.Go(a.checkpoints)
	}
	for w := range seamWriters { // one after the other: they share the directory above theirs
		for !a.over() {
			if dir, ok := a.dir(w); ok {
				a.wg.Go(func() { a.write(w, dir) })
				break
			}
			a.pause(20 * time.Millisecond)
		}
	}
}

func (a *seamApp) over() bool { return a.ctx.Err() != nil || a.r.n.s.finished.Load() }

func (a *seamApp) pause(d time.Duration) {
	select {
	case <-a.ctx.Done():
	case <-time.After(d):
	}
}

// dir finds or makes the directory of a writer.
func (a *seamApp) dir(w int) (id uint64, ok bool) {
	name := fmt.Sprint("w", w)
	var out fuse.EntryOut
	st := a.fs.Lookup(nil, &fuse.InHeader{NodeId: fuse.FUSE_ROOT_ID}, name, &out)
	if st == fuse.ENOENT || st == fuse.OK && out.NodeId == 0 {
		st = a.fs.Mkdir(nil, &fuse.MkdirIn{InHeader: fuse.InHeader{NodeId: fuse.FUSE_ROOT_ID}, Mode: 0o700}, name, &out)
	}
	if st != fuse.OK {
		a.r.n.s.refused(a.r, "mkdir "+name, st)
	}
	return out.NodeId, st == fuse.OK
}

// open opens a file for writing, and makes it if it is not there.
func (a *seamApp) open(dir uint64, name string) (fh uint64, ok bool) {
	var e fuse.EntryOut
	st := a.fs.Lookup(nil, &fuse.InHeader{NodeId: dir}, name, &e)
	if st == fuse.OK && e.NodeId != 0 {
		var out fuse.OpenOut
		in := fuse.OpenIn{InHeader: fuse.InHeader{NodeId: e.NodeId}, Flags: syscall.O_WRONLY}
		st = a.fs.Open(nil, &in, &out)
		fh = out.Fh
	} else if st == fuse.ENOENT || st == fuse.OK {
		var out fuse.CreateOut
		in := fuse.CreateIn{InHeader: fuse.InHeader{NodeId: dir}, Flags: syscall.O_WRONLY, Mode: 0o600}
		st = a.fs.Create(nil, &in, name, &out)
		fh = out.Fh
	}
	if st != fuse.OK {
		a.r.n.s.refused(a.r, "open "+name, st)
	}
	return fh, st == fuse.OK
}

func (a *seamApp) put(fh uint64, at int, b []byte) bool {
	_, st := a.fs.Write(nil, &fuse.WriteIn{Fh: fh, Offset: uint64(at), Size: uint32(len(b))}, b)
	if st != fuse.OK {
		a.r.n.s.refused(a.r, "write", st)
	}
	return st == fuse.OK
}

func recordOf(w, n int) []byte {
	return fmt.Appendf(nil, "%-*s\n", seamRecord-1, fmt.Sprintf("writer %d record %d", w, n))
}

// write is one writer: records to the end of its log, with an fsync and a small file now and then.
func (a *seamApp) write(w int, dir uint64) {
	k := &a.r.n.s.acked[w]
	var fh uint64
	for ok := false; !ok; {
		if a.over() {
			return
		}
		if fh, ok = a.open(dir, "log"); !ok {
			a.pause(20 * time.Millisecond)
		}
	}
	defer a.fs.Release(nil, &fuse.ReleaseIn{Fh: fh})
	for !a.over() {
		k.mu.Lock()
		n := k.records
		k.mu.Unlock()
		if !a.put(fh, n*seamRecord, recordOf(w, n)) {
			a.pause(20 * time.Millisecond)
			continue
		}
		if n%16 == 5 && a.fs.Fsync(nil, &fuse.FsyncIn{Fh: fh}) != fuse.OK {
			continue
		}
		a.r.n.s.served(a.r)
		k.mu.Lock()
		k.records++
		k.mu.Unlock()
		if n%8 == 3 {
			a.small(k, dir, fmt.Sprint("f", n))
		}
		a.pause(a.r.n.s.pace)
	}
}

func (a *seamApp) small(k *acked, dir uint64, name string) {
	fh, ok := a.open(dir, name)
	if !ok {
		return
	}
	ok = a.put(fh, 0, []byte(name))
	a.fs.Release(nil, &fuse.ReleaseIn{Fh: fh})
	if ok {
		k.mu.Lock()
		k.files = append(k.files, name)
		k.mu.Unlock()
	}
}

// lacks says what of the acknowledged is not in a tree.
func (s *seam) lacks(tree string) error {
	for w := range s.acked {
		k := &s.acked[w]
		k.mu.Lock()
		records, files := k.records, k.files
		k.mu.Unlock()
		dir := filepath.Join(tree, fmt.Sprint("w", w))
		b, err := os.ReadFile(filepath.Join(dir, "log"))
		if err != nil && records > 0 {
			return err
		}
		for n := range records {
			if at := n * seamRecord; len(b) < at+seamRecord || !bytes.Equal(b[at:at+seamRecord], recordOf(w, n)) {
				return fmt.Errorf("record %d of %d that writer %d was told to be safe is %q in a log of %d bytes", n, records, w, b[min(at, len(b)):min(at+seamRecord, len(b))], len(b))
			}
		}
		for _, f := range files {
			if b, err := os.ReadFile(filepath.Join(dir, f)); err != nil || string(b) != f {
				return fmt.Errorf("file %s of writer %d holds %q: %v", f, w, b, err)
			}
		}
	}
	return nil
}

// differs compares two trees.
func differs(a, b string) error {
	x, err := contents(a)
	if err != nil {
		return err
	}
	y, err := contents(b)
	if err != nil {
		return err
	}
	for name, c := range x {
		if d, ok := y[name]; !ok || c != d {
			return fmt.Errorf("%s: %d bytes here, %d there (is there: %v)", name, len(c), len(d), ok)
		}
	}
	for name := range y {
		if _, ok := x[name]; !ok {
			return fmt.Errorf("%s is there only", name)
		}
	}
	return nil
}

func contents(dir string) (map[string]string, error) {
	out := map[string]string{}
	return out, filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		out[path[len(dir):]] = string(b)
		return err
	})
}
