package server

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/replication/journal/disk"
	"github.com/hanode/hanode/replication/memory"
	"github.com/hanode/hanode/replication/volume"
)

// The seam test imports internal/daemon/data, which imports this package, so it is in package server_test.
// This file gives it a volume server without a process.

var (
	Authority = authority
	Member    = member
)

type Tail = tail

// SleepInSimulatedTime makes the stream use time.Sleep for its short pauses.
func SleepInSimulatedTime() (restore func()) {
	rest = time.Sleep
	return func() { rest = nil }
}

// InProcess is a volume server whose process is a set of goroutines. It has one volume.
type InProcess struct {
	*Server
	Disk     func(disk.FS) disk.FS // wraps the file system of journal and state
	Degraded func()                // stands for conns.left, which closes the connections to a replica that left the in-sync set

	host   *host
	kernel seamKernel
	memory *regions
	fenced atomic.Bool
}

// Launch does what the function Launch does with a process.
func (p *InProcess) Launch(ctx context.Context, cfg Config) (Ready, error) {
	reader, err := page.OpenFD(int(cfg.Page.Fd()))
	if err != nil {
		return Ready{}, err
	}
	if m := cfg.Start.Memory; m != nil {
		m.Socket = ""
	}
	p.kernel.gone = make(chan struct{})
	ours, theirs := packetPair()
	p.Server = attach(cfg, &wire{conn: ours, buf: make([]byte, maxPacket)})
	p.wg.Go(func() {
		far := &wire{conn: theirs, buf: make([]byte, maxPacket)}
		var files *works
		err := serve(far, reader, cfg.Page, cfg.Log, func(h *host, s Start) (engine, error) {
			p.host = h
			h.kernel = func(fs fuse.RawFileSystem, _ string, _ *fuse.MountOptions) (volume.Kernel, error) {
				p.kernel.fs = fs
				return &p.kernel, nil
			}
			eng, err := engineFor(h, s)
			if err != nil {
				return nil, err
			}
			if b, ok := eng.(*both); ok {
				files, p.memory = b.works, b.regions
			} else {
				files = eng.(*works)
			}
			files.state.FS = p.Disk(files.state.FS)
			return &inProcessEngine{engine: eng, p: p}, nil
		})
		if err != nil {
			cfg.Log.Error("the volume server is exiting", "err", err)
		}
		far.close()
		if files != nil && files.mine != nil {
			files.mine.Close() // as the exit of a process does
		}
		p.over()
	})
	ready, err := p.begin(ctx)
	if err != nil {
		p.Kill()
		<-p.done
		return ready, err
	}
	p.wg.Go(func() { p.watch(aliveEvery) })
	return ready, nil
}

// Release unmaps the deadline page. Programs may call a server that has ended, so they must have ended too.
func (p *InProcess) Release() {
	if p.host != nil {
		p.host.page.Close()
	}
}

// FS is the volume, as the kernel would call it.
func (p *InProcess) FS() fuse.RawFileSystem { return p.kernel.fs }

// Fenced reports whether the daemon has ended this server.
func (p *InProcess) Fenced() bool { return p.fenced.Load() }

// AddConn gives the server a connection to another node, without TLS.
func (p *InProcess) AddConn(peer cluster.MemberNo, c net.Conn, ch link.Channel) {
	p.host.eng.AddConn(peer, c, ch)
}

// DialMemory connects an application to the memory server.
func (p *InProcess) DialMemory() memory.AppConn {
	ours, theirs := packetPair()
	p.memory.server.Attach(theirs)
	return ours
}

// inProcessEngine adds to the data path what the kernel and the connections of a process would do.
type inProcessEngine struct {
	engine
	p     *InProcess
	facts cluster.Facts
}

func (e *inProcessEngine) SetFacts(f cluster.Facts) {
	was := e.facts
	e.facts = f
	e.engine.SetFacts(f)
	if out := was.InSync &^ f.InSync; out != 0 && was.Epoch == f.Epoch && f.Holder == e.p.host.start.Self {
		e.p.Degraded()
	}
}

func (e *inProcessEngine) Fence(why string) {
	e.p.fenced.Store(true)
	e.engine.Fence(why)
}

func (e *inProcessEngine) Abort() {
	e.p.kernel.Unmount()
	e.engine.Abort()
}

func (e *inProcessEngine) Close(ctx context.Context) error {
	e.p.kernel.Unmount()
	return e.engine.Close(ctx)
}
