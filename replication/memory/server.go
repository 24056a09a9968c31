// Package memory is the server of a service's replicated memory on one member. It runs in the process that keeps the service's data.
//
// Applications of the service connect to its Unix socket, open regions, and make checkpoints: the changed blocks, in staging memory that
// both have mapped. As the active, the server sends each checkpoint to the standbys, makes it the newest image of its own, and answers when
// every member of the in-sync set holds it. As a standby it takes images from the active and shows them to the application that waits there.
//
// # What makes it safe
//
//   - Old epochs are refused: the server knows the log's epoch (SetFacts), remembers the highest that it saw, and takes images only from the
//     member that the log names, in the log's epoch (gate G4, D2). A refusal carries the epoch, and the sender fences itself (HigherEpoch).
//   - Nothing is answered with "held" before every member of the in-sync set holds it; a member leaves that set only by the log (D4, D6).
//   - Deposed, everything pending ends with an error, and no later checkpoint is taken: the application's answer says that it is fenced (D7). The deadline
//     page is looked at before each checkpoint, so that this holds also while the daemon does not run (gate G1).
//   - No image is torn or mixed, and neither image nor record is newer than its files: see packages image and store.
//
// It never decides who is active or in sync.
package memory

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/boottime"
	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/internal/base/sockets"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/memory/image"
	"github.com/hanode/hanode/replication/memory/store"
	"github.com/hanode/hanode/replication/memory/wire"
	"github.com/hanode/hanode/replication/queue"
)

// Spec is one region that the service may have.
type Spec struct {
	Name       string
	Size       uint64 // most that it may have, in bytes
	Checkpoint string // sync, timed, async
	Every      time.Duration
}

// Config says what a server is for.
type Config struct {
	Cluster, Service string
	Self             insync.Run
	Dir              string // for the images, on a tmpfs; 0700
	Socket           string // of the applications; "": they connect only through Attach
	SocketMode       os.FileMode
	SocketUID        int // whose it is; 0: unchanged
	Regions          []Spec
	Page             *os.File // the deadline page; nil: none (tests)
	// Had: images were kept here since the host was started. If they are gone, what the log says of this member is not true.
	Had bool

	// Admit says whether a process may use the socket; nil: only processes of this process's user.
	Admit func(Peer) error
	// FileSeq is the last sequence of the service's files that an application may have seen done, on the active; FilesHeld up to where the files are on this member.
	// FilesHeld must not count the operations of this member's own tenure, which reuse the numbers of those that never arrived. nil: no files.
	FileSeq, FilesHeld func() uint64

	Events Events
	Log    *slog.Logger
}

// Events are called one after the other, on a goroutine of the server. nil: nobody cares.
type Events struct {
	// CaughtUp: propose InSync(epoch, gen) of the member: it holds everything, and from now on checkpoints wait for it.
	CaughtUp func(r insync.Run, e cluster.Epoch, g cluster.Generation)
	// HigherEpoch: a standby refused this server with a later epoch: fence.
	HigherEpoch func(e cluster.Epoch)
	// Dial: a connection of channel memory to the member is wanted, or the one that was there has ended.
	Dial func(m cluster.MemberNo)
	// Health: an application reported itself healthy or failed.
	Health func(p Peer, healthy bool, text string)
	// Ready: an application answered that it has taken its role in this epoch.
	Ready func(p Peer, e cluster.Epoch)
}

// Server see the package.
type Server struct {
	cfg   Config
	log   *slog.Logger
	store *store.Store
	page  *page.Reader
	clock func() cluster.Instant // of the deadline page
	ln    net.Listener
	list  []*region // by number, from 1

	mu       sync.Mutex     // everything below; never held while a connection is written or a region's lock is waited for
	role     uint16         // what applications are told
	act      *insync.Active // who must hold what
	stb      *insync.Standby
	led      cluster.Epoch // the newest epoch in which this member leads, or led
	promoted atomic.Uint64 // the first one
	number   uint64        // of the newest image
	last     uint64        // question of an application
	regions  map[string]*region
	sessions map[*session]bool
	peers    map[cluster.MemberNo]*peer
	flights  []*flight
	wants    map[cluster.MemberNo]string // why members should leave the in-sync set
	met      uint64                      // sessions with members
	added    uint64                      // connections with members
	lost     string                      // why this member lacks images that the log believes it to hold
	rebooted bool                        // its host was started anew since it was in sync
	changed  *sync.Cond                  // facts or role
	closed   bool
	leads    chan struct{} // closed when this member begins to lead

	events  *queue.Queue // of the owner
	answers *queue.Queue // to applications and members, where the owner must not wait for them

	follow follower
	wg     sync.WaitGroup
}

// region is a region of the spec on this member.
type region struct {
	spec  Spec
	no    uint32     // its number towards applications and on connections
	mu    sync.Mutex // one checkpoint, record, opening at a time, in the order in which they are sent
	img   *store.Region
	buf   *store.Buffer // of the active's next image
	view  *opened       // the application's memory that follows the images
	told  bool          // that application was told of an image that it has not taken
	owner *session      // s.mu
	since time.Time     // when the newest image was complete here (s.mu)
	seen  Region        // the last status (s.mu)
	begun time.Time     // when the last checkpoint was made that its members hold, or its owner or this tenure began (s.mu)
}

// NewServer opens the images and the socket. It serves nobody before Serve.
func NewServer(cfg Config) (*Server, error) {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	s := &Server{cfg: cfg, clock: boottime.Now, log: cfg.Log, regions: map[string]*region{}, sessions: map[*session]bool{}, peers: map[cluster.MemberNo]*peer{}, events: queue.New(), answers: queue.New(), role: wire.Standby,
		wants: map[cluster.MemberNo]string{}, leads: make(chan struct{}), act: insync.NewActive(cfg.Self, []insync.Mode{insync.Sync}, false, 0, insync.Flag{})}
	s.changed, s.follow.late = sync.NewCond(&s.mu), make(chan struct{}, 1)
	s.follow.open, s.follow.waiting, s.follow.free = map[arrival]*incoming{}, map[uint64]*incoming{}, map[*region][]*store.Buffer{}
	if len(cfg.Regions) > image.MaxParts {
		return nil, fmt.Errorf("service %s has %d regions; the limit is %d", cfg.Service, len(cfg.Regions), image.MaxParts)
	}
	if err := s.open(); err != nil {
		s.Close()
		return nil, fmt.Errorf("cannot open the memory of service %s: %w", cfg.Service, err)
	}
	return s, nil
}

func (s *Server) open() (err error) {
	if s.store, err = store.Open(s.cfg.Dir, s.cfg.Cluster+"/"+s.cfg.Service); err != nil {
		return err
	}
	for _, d := range s.store.Damaged() {
		s.log.Warn("cannot use a memory image", "err", d)
	}
	if s.cfg.Had && s.store.Fresh() {
		s.store.SetLost("the memory images in " + s.cfg.Dir + " are missing although the host was not rebooted")
	}
	s.lost = s.store.Lost()
	s.number = s.store.Number()
	for i, sp := range s.cfg.Regions {
		if err := errors.Join(image.CheckName(sp.Name), image.CheckSize(sp.Name, sp.Size, 1<<40), s.store.Resize(sp.Name, sp.Size)); err != nil {
			return err
		}
		if s.regions[sp.Name] != nil {
			return fmt.Errorf("region %s is defined twice", sp.Name)
		}
		r := &region{spec: sp, no: uint32(i + 1), img: s.store.Region(sp.Name), since: time.Now(), seen: Region{Name: sp.Name, Mode: sp.Checkpoint, Max: int64(sp.Size)}}
		if r.img != nil {
			s.follow.keeper.Hold(sp.Name, r.img.Head())
		}
		if r.buf, err = s.store.NewBuffer(sp.Name+".next", store.BufferSize(sp.Size)); err != nil {
			return err
		}
		if r.img != nil {
			size := r.img.Head().Size
			if err := errors.Join(r.keep(size), r.img.Reserve(size)); err != nil {
				return err
			}
		}
		s.regions[sp.Name] = r
		s.list = append(s.list, r)
	}
	if _, err := s.follow.keeper.Admit(max(s.store.Epoch(), s.follow.keeper.Epoch()), true); err != nil {
		return err
	}
	s.stb = insync.NewStandby(s.follow.keeper.Epoch(), 0)
	if s.cfg.Page != nil {
		if s.page, err = page.OpenFD(int(s.cfg.Page.Fd())); err != nil {
			return err
		}
	}
	return s.listen()
}

func (s *Server) listen() error {
	if s.cfg.Socket == "" {
		return nil
	}
	dir := filepath.Dir(s.cfg.Socket)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	original, err := os.Stat(dir)
	if err != nil {
		return err
	}
	// logind's RemoveIPC deletes the socket when the application's user logs out.
	s.ln, err = sockets.Recreating(s.cfg.Socket, s.log, func() (*net.UnixListener, error) {
		if now, err := os.Stat(dir); err != nil || !os.SameFile(now, original) { // in /dev/shm, a new one could be anybody's
			return nil, fmt.Errorf("the directory %s was deleted", dir)
		}
		return s.createSocket()
	})
	return err
}

func (s *Server) createSocket() (*net.UnixListener, error) {
	if err := os.Remove(s.cfg.Socket); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	ln, err := net.ListenUnix("unixpacket", &net.UnixAddr{Name: s.cfg.Socket, Net: "unixpacket"})
	if err != nil {
		return nil, err
	}
	mode := s.cfg.SocketMode
	if mode == 0 {
		mode = 0o660
	}
	if err = os.Chmod(s.cfg.Socket, mode); err == nil && s.cfg.SocketUID > 0 {
		err = os.Chown(s.cfg.Socket, s.cfg.SocketUID, -1)
	}
	if err != nil {
		ln.Close()
		return nil, err
	}
	return ln, nil
}

// Close gives everything back that NewServer took, if Serve was not called.
func (s *Server) Close() error {
	var errs []error
	if s.ln != nil {
		errs = append(errs, s.ln.Close())
	}
	for _, r := range s.list {
		if r.buf != nil {
			r.buf.Close()
		}
	}
	s.follow.close()
	if s.store != nil {
		errs = append(errs, s.store.Close())
	}
	if s.page != nil {
		s.page.Close()
	}
	return errors.Join(errs...)
}

// Serve serves applications and other members until ctx ends, then closes everything.
func (s *Server) Serve(ctx context.Context) error {
	ln := s.ln
	if ln != nil {
		s.wg.Go(func() { s.accept(ln) })
	}
	s.wg.Go(func() { s.events.Run(ctx) })
	s.wg.Go(func() { s.answers.Run(ctx) })
	s.wg.Go(func() { s.tick(ctx) })
	if s.cfg.FilesHeld != nil {
		s.wg.Go(func() { s.watchFiles(ctx) })
	}
	<-ctx.Done()
	s.mu.Lock()
	s.closed = true
	s.fail(&refused{wire.Ended, "the memory server is shutting down"})
	sessions, peers := s.snapshot()
	s.changed.Broadcast()
	s.mu.Unlock()
	if s.ln = nil; ln != nil {
		ln.Close()
	}
	for _, c := range sessions {
		c.conn.Close()
	}
	for _, p := range peers {
		p.conn.Close()
	}
	s.wg.Wait()
	return s.Close()
}

func (s *Server) snapshot() ([]*session, []*peer) {
	return slices.Collect(maps.Keys(s.sessions)), slices.Collect(maps.Values(s.peers))
}

// event queues a call of the owner.
func (s *Server) event(f func()) { s.events.Add(f) }

// SetFacts tells what the log says of the service, at each change. It waits for nobody: whoever calls it has to be able to call Fence at once.
func (s *Server) SetFacts(f insync.Facts) {
	s.mu.Lock()
	before := s.act.Facts().Gen
	acts := s.act.SetFacts(boottime.Now(), f)
	if now := s.act.Facts(); f.Epoch != now.Epoch || f.Gen != now.Gen { // the log has said more since
		s.mu.Unlock()
		return
	}
	s.stb.SetFacts(f)
	if ce, cg := s.store.Counted(); f.Epoch > ce || f.Epoch == ce && f.Gen > cg { // else the log is being read again
		if f.InSync.Has(s.cfg.Self.Member) {
			s.store.SetCounted(f.Epoch, f.Gen)
		} else {
			s.found() // nobody relies on this copy
		}
	}
	if f.Gen != before {
		clear(s.wants)
	}
	s.perform(acts)
	leads := s.act.Leads()
	bump := leads && f.Epoch > s.led
	if bump {
		s.led = f.Epoch
	}
	for _, p := range s.peers {
		s.report(p) // what they hold, they hold in the next epoch too
	}
	done := s.settle()
	over := !leads && s.role == wire.Active
	sessions, peers := s.snapshot()
	s.changed.Broadcast()
	s.mu.Unlock()
	if over { // Fence answers all
		s.Fence()
	}
	if !leads {
		return
	}
	if bump {
		s.store.SetEpoch(f.Epoch)
	}
	s.answers.Add(func() {
		s.answerLate(done)
		if bump {
			for _, p := range peers {
				p.ask(f.Epoch, true)
			}
			for _, c := range sessions {
				c.tellRole()
			}
		}
	})
}

// answerLate answers what waited for its turn. If the tenure has ended meanwhile, these are errors: what was held is held, and whoever takes over by the log has it, but the applications were told that
// nothing was acknowledged since.
func (s *Server) answerLate(done []*flight) {
	s.mu.Lock()
	if s.role != wire.Active {
		for _, f := range done {
			f.err = s.fencedError()
		}
	}
	s.mu.Unlock()
	answer(done)
}

// found ends what stood against this copy (s.mu).
func (s *Server) found() {
	if s.lost != "" {
		s.store.SetLost("")
	}
	s.lost, s.rebooted = "", false
}

// Led is what a promotion found.
type Led struct {
	Regions []Region
	Left    []string // images that were newer than the files, and are not used
}

// Lead makes this member the active in the tenure of this epoch, once. The files must be at their end already: images newer than they are, are left.
func (s *Server) Lead(e cluster.Epoch) (Led, error) {
	var led Led
	s.mu.Lock()
	e, err := s.mayLead(e)
	s.mu.Unlock()
	if err != nil {
		return led, err
	}
	if led.Left, err = s.promote(e); err != nil {
		return led, err
	}
	s.mu.Lock()
	if e, err = s.mayLead(e); err != nil { // the log has moved on meanwhile
		s.mu.Unlock()
		return led, err
	}
	s.store.SetEpoch(e) // before anything is acknowledged in it (D10)
	s.number = max(s.number, s.store.Number())
	s.role, s.led = wire.Active, e
	s.promoted.Store(uint64(e))
	s.found() // what is here is what counts now; an operator may have taken a loss
	for _, r := range s.list {
		r.begun = time.Now()
	}
	s.perform(s.act.Lead(s.last))
	for _, p := range s.peers {
		s.meet(p)
	}
	s.perform(s.act.Tick(boottime.Now()))
	close(s.leads)
	sessions, peers := s.snapshot()
	s.changed.Broadcast()
	s.mu.Unlock()
	for _, c := range sessions {
		c.tellRole()
	}
	for _, p := range peers {
		p.ask(e, false)
	}
	led.Regions = s.Status().Regions
	return led, nil
}

// Fence ends the right to make checkpoints: what is pending ends with an error, and so does everything later.
func (s *Server) Fence() {
	s.mu.Lock()
	if s.role == wire.Fenced {
		s.mu.Unlock()
		return
	}
	was := s.role
	s.role = wire.Fenced
	s.act.Fence("fenced")
	var done []*flight
	if was == wire.Active {
		done = s.fail(s.fencedError())
	}
	sessions, _ := s.snapshot()
	s.changed.Broadcast()
	told := make(chan struct{})
	tell := func() {
		defer close(told)
		answer(done)
		for _, c := range sessions {
			c.tellRole()
		}
	}
	if s.closed {
		s.mu.Unlock()
		tell()
		return
	}
	s.wg.Go(tell)
	s.mu.Unlock()
	select {
	case <-told:
	case <-time.After(tellFenced):
	}
}

// tellFenced is how long the end of a tenure waits for applications to be told of it: one that is frozen may not read, and the daemon waits for 50 ms in all.
const tellFenced = 20 * time.Millisecond

func (s *Server) fencedError() *refused {
	return &refused{wire.NotActive, fmt.Sprintf("fenced: epoch %d of service %s is over on this node, and nothing has been acknowledged since then; exit, or wait to be promoted again", s.led, s.cfg.Service)}
}

// refused is an answer that is not OK.
type refused struct {
	status wire.Status
	text   string
}

func (r *refused) Error() string { return r.text }

func refuse(status wire.Status, format string, args ...any) *refused {
	return &refused{status, fmt.Sprintf(format, args...)}
}

// fail takes out everything, to be answered with an error (s.mu).
func (s *Server) fail(err *refused) (done []*flight) {
	done, s.flights = s.flights, nil
	for _, f := range done {
		f.err = err
	}
	return done
}

// answer tells applications (no lock is held).
func answer(done []*flight) {
	for _, f := range done {
		if f.err != nil {
			f.m.Status, f.m.Body = f.err.status, []byte(f.err.text)
		}
		f.c.respond(&f.m)
		f.over.Store(true)
	}
}
