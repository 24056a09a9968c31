package server

import (
	"context"
	"io/fs"
	"slices"
	"syscall"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/replication/memory"
)

const (
	lookActive  = 50 * time.Millisecond  // between two looks at the followers: what waits longer is news
	lookStandby = 500 * time.Millisecond // a standby has nothing to tell but that it lives
	dialAgain   = 250 * time.Millisecond
)

func ownerOf(st fs.FileInfo) int {
	if s, ok := st.Sys().(*syscall.Stat_t); ok {
		return int(s.Uid)
	}
	return -1
}

// caughtUp is the server's word that checkpoints wait for a member that holds everything.
func (r *regions) caughtUp(of cluster.Run, e cluster.Epoch, g cluster.Generation) {
	st := r.server.Status()
	for _, now := range r.copies(&st) { // first, that nothing stands against it any more
		if now.Member == of.Member {
			r.event(message{Kind: kindReplica, Replica: &now})
		}
	}
	r.event(message{Kind: kindCaughtUp, Caught: &cluster.CaughtUp{Run: of, Epoch: e, Gen: g}})
}

// tellLoop tells the daemon of the members' images, and asks for connections that are missing.
func (r *regions) tellLoop(ctx context.Context) {
	t := time.NewTimer(0)
	defer t.Stop()
	told, dialled := telling{}, map[cluster.MemberNo]time.Time{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		st := r.server.Status()
		told.tell(r.copies(&st), r.event)
		every := lookStandby
		if st.Role == "active" {
			every = lookActive
			r.dial(&st, dialled)
		}
		t.Reset(every)
	}
}

// dial asks for connections to the nodes that have none.
func (r *regions) dial(st *memory.Status, dialled map[cluster.MemberNo]time.Time) {
	connected := cluster.SetOf(r.start.Self.Member)
	for _, p := range st.Peers {
		if p.Connected {
			connected = connected.With(p.Member)
		}
	}
	f := r.known()
	for _, p := range f.Peers {
		if connected.Has(p.Member) || time.Since(dialled[p.Member]) < dialAgain {
			continue
		}
		dialled[p.Member] = time.Now()
		r.event(message{Kind: kindDial, Member: p.Member, Conn: &Conn{Channel: link.Memory}})
	}
}

// copies are the members' images as they are told: this one's, and on the active those of each other node. A node that lost the service is waited for until the daemon has it left behind.
func (r *regions) copies(st *memory.Status) []cluster.Copy {
	own := cluster.Copy{Member: r.start.Self.Member, Pos: memory.Newest(st.Regions), Good: r.server.Whole() == nil, Connected: true, State: st.Role}
	own.Durable = own.Pos.Seq
	out := []cluster.Copy{own}
	if st.Role != "active" {
		return out
	}
	out = append(out, st.Peers...)
	f := r.known()
	for _, n := range f.Peers {
		if !slices.ContainsFunc(out, func(c cluster.Copy) bool { return c.Member == n.Member }) {
			out = append(out, cluster.Copy{Member: n.Member, State: "away"})
		}
	}
	return out
}

// Status is everything that is shown.
func (r *regions) Status() Status {
	st := r.server.Status()
	out := Status{Role: st.Role, Epoch: st.Epoch, Pos: memory.Newest(st.Regions), Regions: st.Regions}
	if err := r.server.Whole(); err != nil {
		out.Inconsistent = err.Error()
	}
	copies := r.copies(&st)
	out.Own, out.Replicas = copies[0], append(out.Replicas, copies[1:]...)
	return out
}
