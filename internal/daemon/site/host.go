package site

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/membership"
)

// Host tells guests what the log says, on one node of their host.
type Host struct {
	m   *member.Member
	log *slog.Logger

	commit    func(context.Context, *state.Command) (state.Outcome, error) // Member.Commit
	protected func(site string, seen logMark) []string                     // Sites.protectedFrom

	applied atomic.Pointer[logMark] // the last entry that the log applied here
	logged  signal                  // the log has moved
	changed signal                  // the log has moved, or a host or a connection has news

	mu       sync.Mutex
	handlers map[string]Handler
	source   uint64                       // the spec version that texts is of
	texts    map[string]string            // blocks by service
	heard    map[cluster.NodeID]time.Time // when each guest last said something here
	addrs    map[guestName][]string       // where each guest says that it is reached
}

// NewHost makes the host's side of a node. It starts nothing.
func NewHost(m *member.Member, log *slog.Logger) *Host {
	h := &Host{m: m, log: log, commit: m.Commit, handlers: map[string]Handler{}, heard: map[cluster.NodeID]time.Time{}, protected: func(string, logMark) []string { return nil }}
	h.applied.Store(new(logMark))
	return h
}

// Applied is told of each entry of the log. It runs on the loop.
func (h *Host) Applied(index uint64) {
	h.applied.Store(&logMark{index, h.m.StateNow().LogTime})
	h.logged.wake()
	h.changed.wake()
}

// Changed is closed at the next entry of the log, the next news from another site, or when a
// connection to one begins or ends. Call it before reading what it guards.
func (h *Host) Changed() <-chan struct{} { return h.changed.next() }

// signal wakes all who wait for the next event.
type signal struct {
	mu sync.Mutex
	ch chan struct{}
}

func (s *signal) next() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ch == nil {
		s.ch = make(chan struct{})
	}
	return s.ch
}

func (s *signal) wake() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ch != nil {
		close(s.ch)
		s.ch = nil
	}
}

// Heard is when a guest last said something to this node; zero: not since this node began.
func (h *Host) Heard(id cluster.NodeID) time.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.heard[id]
}

// Run answers guests until ctx ends. Without guests it waits for a connection, and does nothing.
func (h *Host) Run(ctx context.Context) error {
	l := h.m.Mesh().Listener(link.Site, h.mayCall)
	defer context.AfterFunc(ctx, func() { l.Close() })()
	var wg sync.WaitGroup
	defer wg.Wait()
	for {
		c, err := l.Accept()
		if err != nil {
			if ctx.Err() != nil || errors.Is(err, net.ErrClosed) { // who has closed the port says why
				return nil
			}
			return fmt.Errorf("cannot accept connections from remote nodes: %w", err)
		}
		wg.Go(func() {
			defer c.Close()
			defer context.AfterFunc(ctx, func() { c.Close() })()
			if p, ok := link.PeerOf(c); ok {
				if err := h.serve(ctx, &wg, c, p); err != nil && ctx.Err() == nil {
					h.log.Debug("connection from a remote node closed", "name", p.Name, "err", err)
				}
			}
		})
	}
}

// mayCall accepts guests. A guest takes a refusal for the end of the link, so a node that has not
// applied its log yet accepts every guest certificate, and serve tells the caller to wait.
func (h *Host) mayCall(p link.Peer) bool {
	return p.Role == cluster.RoleGuest && !member.Ask(h.m, (*decide.Core).Joined) || h.m.IsGuest(p)
}

// serve talks to one guest.
func (h *Host) serve(ctx context.Context, wg *sync.WaitGroup, c net.Conn, p link.Peer) error {
	var q question
	if err := receive(c, &q); err != nil {
		return err
	}
	if !h.m.IsGuest(p) {
		return send(c, answer{Error: "the node has started and is waiting for quorum at its site"})
	}
	if err := h.admit(ctx, p, &q); err != nil {
		return errors.Join(err, send(c, answer{Error: err.Error(), Admitted: h.runToSkip(p, &q)}))
	}
	from := member.Ask(h.m, func(c *decide.Core) Caller {
		if g := c.State().GuestByID(p.ID); g != nil {
			return Caller{Site: g.Site, Node: g.Name, peer: p}
		}
		return Caller{}
	})
	if from.Node == "" {
		return nil
	}
	h.noteAddrs(from, q.Addrs)
	over := make(chan struct{})
	wg.Go(func() {
		defer close(over)
		h.answerCalls(ctx, wg, c, from)
	})
	alive := time.NewTicker(aliveEvery)
	defer alive.Stop()
	var last *Told
	for {
		logged := h.logged.next()
		told := h.told(p.ID)
		if told == nil {
			return send(c, answer{Error: p.Name + " is no longer registered as a remote node at this site"})
		}
		told.RolledBack = h.protected(from.Site, logMark{})
		var a answer
		if !reflect.DeepEqual(told, last) {
			a.Told, last = told, told
		}
		if err := send(c, a); err != nil {
			return err
		}
		select {
		case <-logged:
		case <-alive.C:
		case <-over:
			return nil
		}
	}
}

// runToSkip is the newest admitted run of a guest whose site is known to be rolled back; otherwise 0.
func (h *Host) runToSkip(p link.Peer, q *question) cluster.Incarnation {
	if g := h.guest(p.ID); len(h.protected(g.Site, q.Log)) > 0 {
		return g.Inc
	}
	return 0
}

func (h *Host) guest(id cluster.NodeID) state.Guest {
	return member.Ask(h.m, func(c *decide.Core) state.Guest {
		if g := c.State().GuestByID(id); g != nil {
			return *g
		}
		return state.Guest{}
	})
}

func (h *Host) noteHeard(id cluster.NodeID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.heard[id] = time.Now()
}

// admit has the log know the present run of a guest, so that the copies know it too.
func (h *Host) admit(ctx context.Context, p link.Peer, q *question) error {
	h.noteHeard(p.ID)
	if g := h.guest(p.ID); g.Inc == q.Inc && g.Version == q.Version && g.Level == q.Level {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, deadAfter/2)
	defer cancel()
	o, err := h.commit(ctx, &state.Command{Who: "policy", GuestSet: &state.GuestSet{Guest: state.Guest{ID: p.ID, Inc: q.Inc, Version: q.Version, Level: q.Level}}})
	if err := errors.Join(err, o.Err()); err != nil {
		return err
	}
	for { // until the log has said it here, too
		logged := h.logged.next()
		if member.Ask(h.m, func(c *decide.Core) bool { g := c.State().GuestByID(p.ID); return g == nil || g.Inc >= q.Inc }) {
			return nil
		}
		select {
		case <-logged:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// told is what a guest may know: nil, if it is none.
func (h *Host) told(id cluster.NodeID) *Told {
	var source []byte
	t := member.Ask(h.m, func(c *decide.Core) *Told {
		st := c.State()
		g := st.GuestByID(id)
		if g == nil {
			return nil
		}
		source = st.Spec.Source
		at := h.applied.Load()
		t := &Told{Cluster: st.Name, Site: membership.SiteOf(st), Index: at.Index, LogTime: at.Time, Self: cluster.Run{Member: g.No, Inc: g.Inc}, Nodes: member.HostNodes(st), Spec: st.Spec.N}
		for i := range st.Gone {
			t.Unshared = append(t.Unshared, st.Gone[i].Name)
		}
		for i := range st.Services {
			s := &st.Services[i]
			spec := st.Compiled().Service(s.Name)
			if spec == nil {
				continue
			}
			if spec.OtherSite() == g.Site {
				t.Blocks = append(t.Blocks, Block{Service: s.Name, Held: st.Confirmed(s), Term: uint64(s.Lock.Ticket.Term)})
			} else {
				t.Unshared = append(t.Unshared, s.Name)
			}
			r := spec.RemoteOf(g.Name, g.Site)
			f, ok := c.Facts(s.No)
			if r == nil || !ok || !f.HasData {
				continue
			}
			t.Copies = append(t.Copies, Copy{Service: s.Name, No: s.No, Facts: factsOf(f.Facts)})
		}
		return t
	})
	if t != nil {
		h.addTexts(t, source)
	}
	return t
}

// addTexts fills in the text of each block. It parses the spec, which the loop must not wait for.
func (h *Host) addTexts(t *Told, source []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.source != t.Spec {
		h.source, h.texts = t.Spec, spec.Blocks(string(source))
	}
	for i, b := range t.Blocks {
		t.Blocks[i].Text = h.texts[b.Service]
	}
}

// factsOf is what the log says of a service's data, as a copy elsewhere needs it. What is a node's own is left out, and the time of the log, which would make news of everything.
func factsOf(f cluster.Facts) cluster.Facts {
	return cluster.Facts{Epoch: f.Epoch, Grant: f.Grant, Gen: f.Gen, Holder: f.Holder, InSync: f.InSync, Forced: f.Forced, Peers: f.Peers}
}

// Fresh is a site's word with everything that its log had committed before this call began.
// The word in a Visit may be older than one that another node here has heard.
func (s *Sites) Fresh(ctx context.Context, site string) (*Told, error) {
	t := new(Told)
	err := s.Call(ctx, site, "", callFresh, nil, t)
	return (&rollback{Services: s.protectedFrom(site, t.mark())}).screen(t), err
}

func (h *Host) freshTold(ctx context.Context, from Caller, _ any) (*Told, error) {
	o, err := h.commit(ctx, &state.Command{Nop: &state.Nop{}})
	if err == nil { // a follower learns of a Nop's commit with the next entry
		_, err = h.commit(ctx, &state.Command{Nop: &state.Nop{}})
	}
	for ; err == nil; err = ctx.Err() {
		logged := h.logged.next()
		if t := h.told(from.peer.ID); t != nil && t.Index >= o.Index {
			return t, nil
		}
		select {
		case <-logged:
		case <-ctx.Done():
		}
	}
	return nil, err
}
