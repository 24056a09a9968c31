package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/memory"
	"github.com/hanode/hanode/replication/volume"
)

// regions is the memory of one service: its server in replication/memory, told what the log says.
type regions struct {
	h      *host
	start  Start
	server *memory.Server
	halt   context.CancelFunc
	ended  chan struct{} // closed when the server's Serve has returned

	// FileSeq and FilesHeld of memory.Config; nil for a service without volumes.
	fileSeq, filesHeld func() uint64

	delivered delivered

	mu    sync.Mutex
	facts cluster.Facts
	said  map[int]spoken // by process id
}

// spoken is what was passed on last of what an application says of itself.
type spoken struct {
	Said
	at time.Time
}

func newRegions(h *host, s Start) *regions {
	return &regions{h: h, start: s, ended: make(chan struct{}), said: map[int]spoken{}}
}

// Open opens the images and the applications' socket, as standby.
func (r *regions) Open(ctx context.Context) (Ready, error) {
	m := r.start.Memory
	cfg := memory.Config{Cluster: r.start.Data, Service: r.start.Service, Self: r.start.Self, Dir: m.Images, Had: m.Had, Socket: m.Socket, SocketMode: 0o600,
		SocketUID: m.Owner, Page: r.h.file, Admit: memory.OfService(r.start.Service, groupOf(r.start.Service), m.Users), FileSeq: r.fileSeq, FilesHeld: r.filesHeld, Log: r.h.log,
		Events: memory.Events{CaughtUp: r.caughtUp, HigherEpoch: func(e cluster.Epoch) { r.event(message{Kind: kindHigher, Epoch: e}) }, Health: r.health, Ready: r.ready}}
	if m.Owner < 0 { // several users: the kernel says who is at the other end
		cfg.SocketMode, cfg.SocketUID = 0o666, 0
	}
	for _, s := range m.Regions {
		cfg.Regions = append(cfg.Regions, memory.Spec{Name: s.Name, Size: uint64(s.Size), Checkpoint: s.Checkpoint, Every: s.Every})
	}
	if err := ownDirectory(path.Dir(m.Images)); err != nil {
		return Ready{}, err
	}
	var err error
	if r.server, err = memory.NewServer(cfg); err != nil {
		return Ready{}, err
	}
	if r.start.Facts.Rebooted {
		r.server.Rebooted()
	}
	volume.Processors(len(r.start.Volumes), memory.Waiting)
	run, halt := context.WithCancel(context.WithoutCancel(ctx))
	r.halt = halt
	r.h.wg.Go(func() {
		defer close(r.ended)
		if err := r.server.Serve(run); err != nil {
			r.h.log.Warn("the memory server stopped", "err", err)
		}
	})
	r.h.wg.Go(func() { r.tellLoop(run) })
	return Ready{Pos: memory.Newest(r.server.Status().Regions)}, nil
}

// ownDirectory makes the directory above the images of all services, in which others may look for their socket and nothing else. What somebody else has made
// there is not used.
func ownDirectory(dir string) error {
	if err := os.Mkdir(dir, 0o711); err != nil && !errors.Is(err, os.ErrExist) {
		return fmt.Errorf("cannot create the directory for memory regions: %w", err)
	}
	st, err := os.Lstat(dir)
	if err != nil {
		return err
	}
	if !st.IsDir() || ownerOf(st) != os.Geteuid() || st.Mode().Perm()&0o022 != 0 {
		return fmt.Errorf("%s was not created by hanode (owner %d, mode %v) and cannot be used for memory regions: remove it", dir, ownerOf(st), st.Mode())
	}
	return os.Chmod(dir, 0o711) // whatever the umask
}

func (r *regions) event(m message) {
	m.part = partMemory
	r.h.event(m)
}

// SetFacts takes what the log says.
func (r *regions) SetFacts(f cluster.Facts) {
	f = here(f)
	r.mu.Lock()
	r.facts = f
	r.mu.Unlock()
	r.server.SetFacts(f)
	if f.Alone != 0 {
		r.server.GoAlone()
	}
	r.delivered.set(f)
}

// known returns the newest facts. The memory server may not have them yet.
func (r *regions) known() cluster.Facts {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.facts
}

// mayLead waits for the epoch in the log, and refuses it where images are missing that the log believes to be here, unless an operator has forced it.
func (r *regions) mayLead(ctx context.Context, e cluster.Epoch) error {
	f, err := r.delivered.awaitEpoch(ctx, e)
	if err != nil || f.Forced == f.Grant {
		return err
	}
	return r.server.Whole()
}

// Lead is the promotion. The files are at their end already.
func (r *regions) Lead(ctx context.Context, e cluster.Epoch) (Led, error) {
	began := time.Now()
	if err := r.mayLead(ctx, e); err != nil {
		return Led{}, err
	}
	led, err := r.server.Lead(e)
	if err != nil {
		return Led{Spent: errors.Is(err, insync.ErrLed)}, err
	}
	return Led{Pos: memory.Newest(led.Regions), TookUs: time.Since(began).Microseconds(), Regions: led.Regions, Left: led.Left}, nil
}

// saveWait is how long a planned move waits for the last checkpoint of timed regions.
const saveWait = 50 * time.Millisecond

// Drain has the last checkpoints made that nobody asks for. Of the others there is nothing to wait for: what was acknowledged is held by everybody who may take over,
// and what is in flight as the tenure ends is answered with an error.
func (r *regions) Drain(context.Context) error {
	r.server.Save(saveWait)
	return nil
}

// Undrain and GoAlone: nothing was held back, and the facts say whether the active goes on alone.
func (r *regions) Undrain() {}
func (r *regions) GoAlone() {}

// Fence ends what was being done: nothing is acknowledged after it.
func (r *regions) Fence(string) {
	if r.server != nil {
		r.server.Fence()
	}
}

// Abort ends the connections. The images stay where they are.
func (r *regions) Abort() {
	if r.halt != nil {
		r.halt()
		<-r.ended
	}
}

// Close ends a standby in good order.
func (r *regions) Close(context.Context) error {
	r.Abort()
	return nil
}

func (r *regions) AddConn(p cluster.MemberNo, c net.Conn, ch link.Channel) {
	if ch != link.Memory {
		c.Close()
		return
	}
	r.server.AddConn(p, c)
}

func (r *regions) Order(_ context.Context, o Order) (json.RawMessage, error) {
	return nil, fmt.Errorf("service %s has no volumes, and memory regions do not support the operation %q", r.start.Service, o.What)
}

// health passes on what an application says of itself: each change at once, a heartbeat that follows another one not more often than counts.
func (r *regions) health(p memory.Peer, healthy bool, text string) {
	const often = 20 * time.Millisecond
	r.mu.Lock()
	was, now := r.said[p.PID], spoken{Said{Pid: p.PID, Healthy: healthy, Text: text}, time.Now()}
	if was.Said == now.Said && now.at.Sub(was.at) < often {
		r.mu.Unlock()
		return
	}
	if len(r.said) > 256 { // processes that have ended
		clear(r.said)
	}
	r.said[p.PID] = now
	r.mu.Unlock()
	r.event(message{Kind: kindSaid, Said: &now.Said})
}

func (r *regions) ready(p memory.Peer, e cluster.Epoch) {
	// Epoch 0: nothing was ever granted, and a standby is ready all the same.
	r.event(message{Kind: kindSaid, Said: &Said{Pid: p.PID, Healthy: true, Ready: max(e, 1)}})
}

// groupOf is the cgroup of the service's processes, as this process sees it: a sibling of its own, <service>.volumes. "": there are no cgroups of services here,
// and the kernel's word about the user is all that there is.
func groupOf(service string) string {
	b, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return ""
	}
	for line := range strings.Lines(string(b)) {
		own, ok := strings.CutPrefix(strings.TrimSpace(line), "0::")
		if above, _, found := strings.Cut(own, "/"+service+".volumes/"); ok && found {
			return above + "/" + service
		}
	}
	return ""
}
