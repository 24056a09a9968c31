package stream

import (
	"context"
	"errors"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/insync"
)

// When two copies at the other site lack much, it should cross the line once. The active serves the
// first, and sends the second on a detour to it. The first relays what it has (relay.go), and the
// second calls the active again when it is near.

// mostDetours is after how many detours in a row a copy insists on the active: its neighbour may
// be out of its reach.
const mostDetours = 5

// detour is the second copy's side.
type detour struct {
	via   cluster.MemberNo // the neighbour that is being dialled, by its number at this site
	count int
}

// neighbourLocked is the name of the copy from which f is to get what it lacks; "": from here.
func (fs *followers) neighbourLocked(f *follower, peer *hello) string {
	lacks := fs.cfg.Journal.Beyond(f.fork)
	if f.remote == nil || !peer.Detours || !f.walks() && lacks <= int64(fs.cfg.Window) {
		return ""
	}
	for _, p := range fs.active.Facts().Peers {
		has, known := fs.far.each[p.Member]
		if !known || p.Member == f.run.Member {
			continue
		}
		g, itLacks := fs.ofMemberLocked(p.Member), fs.cfg.Journal.Beyond(has.accepted)
		switch {
		case g == nil && itLacks+int64(fs.cfg.Window) < lacks: // it is ahead, and the line may just have broken
			return p.Name
		case g != nil && (f.walks() || !g.walks() && itLacks <= 2*lacks): // else f would wait long for little
			return p.Name
		}
	}
	return ""
}

// walks says that the whole trees of a follower are being compared.
func (f *follower) walks() bool { return f.plan == insync.PlanResync && !f.undo && !f.acked.whole }

// noteDetourLocked has the neighbour dialled, if that is how a session has ended.
func (s *standbyCopy) noteDetourLocked(err error) {
	var r refusal
	if !errors.As(err, &r) || r.Via == "" {
		return
	}
	s.detour.count++
	for _, p := range s.active.Facts().Peers {
		if dial := s.cfg.Events.Dial; p.Name == r.Via && !p.Remote && dial != nil {
			s.detour.via, s.calls = p.Member, dialing{s.cfg.Now(), dialAtMost}
			s.queueEvent(func() { dial(p.Member) })
		}
	}
}

// offerLocked adds to a hello for a member what this copy asks for beside the usual.
func (s *standbyCopy) offerLocked(h *hello, to cluster.MemberNo, toHost bool) {
	var relay cluster.MemberNo
	if !toHost && s.away != nil && to != 0 && to == s.detour.via {
		h.AsksRelay, relay, s.detour.via = true, to, 0
	}
	h.Detours = toHost && s.apart == "" && s.detour.count < mostDetours && (s.undoing == nil || s.undoing.relay != 0)
	h.ExactFrom, h.UncleanAt = s.offerBoundedLocked(), s.disk.state.UncleanAt
	s.offerUndoLocked(h, relay)
}

// followRelay follows a neighbour, whose frames are judged as those of the other site's active.
func (s *standbyCopy) followRelay(ctx context.Context, w *wire, mine, peer *hello) error {
	s.mu.Lock()
	away := s.away
	s.mu.Unlock()
	if away == nil {
		return errOtherSite
	}
	return s.followSource(ctx, w, mine, &hello{Cluster: away.Cluster, Run: away.Facts.Holder}, peer.Run.Member)
}
