package stream

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
)

const beatEvery = time.Second

// AddConn takes a connection to another copy, after TLS. The connection is the stream's, whatever comes of it. from is the member that TLS has
// authenticated: one that says it is another one is refused. 0: whoever it says (tests without TLS).
func (s *Stream) AddConn(from cluster.MemberNo, conn net.Conn) { s.addConn(from, conn, false) }

// AddHostConn takes a connection that this node has made as a guest of the other site. from is a
// member of that site.
func (s *Stream) AddHostConn(from cluster.MemberNo, conn net.Conn) { s.addConn(from, conn, true) }

func (s *Stream) addConn(from cluster.MemberNo, conn net.Conn, toHost bool) {
	<-s.running
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing || s.failed != nil || len(s.conns) >= 16 {
		conn.Close()
		return
	}
	s.conns[conn] = struct{}{}
	s.wg.Go(func() {
		defer func() {
			conn.Close()
			s.mu.Lock()
			delete(s.conns, conn)
			s.mu.Unlock()
		}()
		if err := s.session(s.ctx, from, conn, toHost); err != nil && s.ctx.Err() == nil && !errors.Is(err, errRests) {
			s.cfg.Log.Info("replication connection closed", "peer", conn.RemoteAddr(), "why", err)
		}
	})
}

// session is one connection from its hellos to its end.
func (s *Stream) session(ctx context.Context, from cluster.MemberNo, conn net.Conn, toHost bool) error {
	w := newWire(conn, s.lately)
	w.all = s.packing
	mine := s.hello(from, toHost)
	if toHost && !s.asGuest(&mine) {
		return errors.New("the service has moved to this site in the meantime")
	}
	b, err := control(frameHello, mine.Epoch, mine.Gen, mine)
	if err != nil {
		return err
	}
	if err := w.write(b); err != nil {
		return err
	}
	h, err := w.next()
	if err != nil {
		return err
	}
	var peer hello
	switch h.typ {
	case frameHello:
		err = w.control(h, &peer)
	case frameRefuse:
		return s.refusedBy(w, h)
	default:
		err = fmt.Errorf("%w: unexpected first frame of type %d", errFrame, h.typ)
	}
	if err == nil && from != 0 && peer.Run.Member != from {
		err = fmt.Errorf("the peer identifies itself as member %d, but its certificate belongs to member %d", peer.Run.Member, from)
	}
	if err == nil {
		err = s.fits(&mine, &peer)
	}
	if err != nil {
		w.refuse(refusal{Why: err.Error()})
		return err
	}
	if mine.Leads && !s.maySendTo(&mine, &peer) {
		return errRests
	}
	w.peerUnpacks = peer.Max >= protoPacked
	switch {
	case mine.Leads && peer.Leads && peer.Epoch > mine.Epoch: // which no Bump brings about
		s.mu.Lock()
		s.performLocked(s.active.Fence(fmt.Sprintf("another node is active in epoch %d", peer.Epoch)))
		s.mu.Unlock()
		s.higher(peer.Epoch, "the other node is active in that epoch")
		return errDeposed
	case mine.Leads && peer.Leads:
		w.refuse(refusal{Epoch: mine.Epoch, Why: "this node is active"})
		return errors.New("the other node also claims to be active")
	case mine.Leads:
		return s.followers.serve(ctx, w, &peer)
	case peer.Leads:
		return s.copy.followSource(ctx, w, &mine, &peer, 0)
	case mine.AsksRelay && !peer.AsksRelay:
		return s.copy.followRelay(ctx, w, &mine, &peer)
	case peer.AsksRelay && !mine.AsksRelay && !toHost:
		return s.copy.relayTo(ctx, w, &peer)
	}
	w.refuse(refusal{Epoch: mine.Epoch, Why: "neither node is active", Later: true})
	return errors.New("neither node is active")
}

func (s *Stream) hello(to cluster.MemberNo, toHost bool) hello {
	oldest := s.cfg.minVersion()
	s.mu.Lock()
	defer s.mu.Unlock()
	state := s.copy.basisLocked()
	h := hello{Min: oldest, Max: protoMax, Cluster: s.cfg.Cluster, Service: s.cfg.Service, Volumes: s.cfg.volumeNames(), Run: s.cfg.Self, Leads: s.active.Leads(),
		Epoch: s.copy.standby.Epoch(), Gen: s.active.Facts().Gen, History: s.disk.state.History, Applied: s.copy.trees.touched, Dirty: state.Dirty, Mode: s.cfg.strictest(),
		Origin: s.disk.state.Origin, Changed: s.disk.state.Changes.Epoch(), Gated: true}
	if h.Leads {
		h.Epoch, h.Gen, h.Last = s.log.epoch, s.log.gen, s.log.last
	} else {
		h.Last, h.basis = state.Last.Seq, state
		h.History = h.History.Cut(h.Last)
		s.copy.offerLocked(&h, to, toHost)
	}
	return h
}

func (s *Stream) fits(mine, p *hello) error {
	switch {
	case p.Max < mine.Min || p.Min > protoMax:
		return fmt.Errorf("the peer supports replication protocol versions %d to %d, but this node supports %d to %d: upgrade the older node", p.Min, p.Max, mine.Min, protoMax)
	case p.Cluster != mine.Cluster || p.Service != s.cfg.Service:
		return fmt.Errorf("the peer replicates service %s of cluster %s, but this is service %s of cluster %s", p.Service, p.Cluster, s.cfg.Service, mine.Cluster)
	case !slices.Equal(p.Volumes, s.cfg.volumeNames()):
		return fmt.Errorf("the peer has volumes %v, but this node has %v: both nodes need the same version of the spec", p.Volumes, s.cfg.volumeNames())
	case p.Run.Member == 0 || p.Run.Member == mine.Run.Member:
		return fmt.Errorf("the peer sent the invalid member number %d (this node is member %d)", p.Run.Member, mine.Run.Member)
	}
	for i := 1; i < len(p.History); i++ {
		if a, b := p.History[i-1], p.History[i]; b.Epoch < a.Epoch || b.Gen < a.Gen || b.First < a.First {
			return errors.New("the peer's history is not in ascending order")
		}
	}
	return nil
}

// refusedBy reads a refusal. One with a later epoch is the daemon's to judge (V4): it knows whether that is the next epoch of the own tenure.
// A copy at another site ends no tenure: the ticket does.
func (run *copyRun) refusedBy(w *wire, h head) error {
	var r refusal
	if err := w.control(h, &r); err != nil {
		return err
	}
	run.mu.Lock()
	higher := w.line == nil && run.active.Leads() && run.active.Facts().Tenure().Place(r.Epoch) == cluster.Ahead
	run.mu.Unlock()
	if higher {
		run.higher(r.Epoch, r.Why)
	}
	return fmt.Errorf("the other node refused the connection: %w", r)
}

// beats keeps a connection from looking dead. also, if not nil, is called at each.
func (run *copyRun) beats(ctx context.Context, w *wire, also func()) {
	t := time.NewTicker(beatEvery)
	defer t.Stop()
	for {
		select {
		case <-t.C:
			run.mu.Lock()
			e, g, keep := run.active.Facts().Epoch, run.active.Facts().Gen, run.keepAfterLocked()
			run.mu.Unlock()
			if w.beat(head{typ: frameBeat, epoch: e, gen: g, seq: keep}) != nil {
				return
			}
			if also != nil {
				also()
			}
		case <-ctx.Done():
			return
		}
	}
}
