package member

import (
	"context"
	"crypto"
	"crypto/rand"
	"errors"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/raft"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/daemon/membership"
)

type cryptoSigner = crypto.Signer

func newGossipKey() []byte {
	k := make([]byte, 32)
	rand.Read(k)
	return k
}

// roster is what the log says of the members: the others, and where this one is to listen.
type roster struct {
	peers []Peer
	own   membership.Location
}

func peerOf(m *state.Member) Peer {
	return Peer{ID: m.ID.String(), Name: m.Name, Role: pki.RoleWord(m.Role), Addrs: m.Addrs, ReachedAt: m.ReachedAt, Serial: m.Serial}
}

// membersChanged makes the links follow the members that the log names. Only on the loop.
func (m *Member) membersChanged() {
	st := m.core.State()
	var peers []Peer
	var removed []cluster.NodeID
	for i := range st.Members {
		p := &st.Members[i]
		if p.Removed {
			removed = append(removed, p.ID)
		}
		if !p.Removed && p.ID != m.id {
			peer := peerOf(p)
			peer.AsOf = st.LastDecision
			peers = append(peers, peer)
		}
	}
	me := st.MemberByID(m.id)
	if me == nil {
		return // still catching up: what the directory remembers is better
	}
	if me.Removed {
		m.outcast()
	}
	m.followTiming()
	m.mesh.SetRemoved(removed)
	m.tellFormer(removed)
	if st.LastDecision < m.asOf && !m.core.Joined() {
		// A start begins with a snapshot, which may name addresses that are gone. With those, no leader would ever confirm the rest of the log.
		return
	}
	m.setPeers(append(m.parting(st), peers...))
	save := &roster{peers: peers}
	if m.core.Joined() { // else the log may yet change its mind
		save.own = membership.LocationOf(me)
		if _, public, err := moved(*m.moves.Load(), m.ident.NodeID, save.own).With(m.ident.Advertise).Parsed(); err == nil {
			m.mesh.SetReachedAt(public)
		}
	}
	m.unsaved.Store(save)
	go m.savePeers()
}

// followTiming gives the links the timeouts of the current profile. Only on the loop.
func (m *Member) followTiming() {
	t := m.core.State().Timing()
	m.mesh.SetBeat(t.Renew)
	if m.core.Joined() {
		m.timing.Store(&t)
	}
}

// savePeers remembers the members as they are now. Several changes may come at once, and the file must end as the last of them: after a long time without power it
// says which expired certificates are accepted.
func (m *Member) savePeers() {
	m.saving.Lock()
	defer m.saving.Unlock()
	save := m.unsaved.Swap(nil)
	if save == nil {
		return // an earlier one has saved it
	}
	m.known = save.peers
	if err := errors.Join(m.writePeers(), m.cfg.Dir.SaveAddrs(save.own)); err != nil {
		m.log.Warn("cannot save the member list", "err", err)
	}
}

// parting are members that were removed a moment ago: they are talked to for a little longer, or they would never hear of it. Only on the loop.
func (m *Member) parting(st *state.State) (out []Peer) {
	for i := range st.Members {
		p := &st.Members[i]
		if !p.Removed || p.ID == m.id {
			continue
		}
		until, known := m.parted[p.No]
		if !known {
			if m.core.Joined() { // else it is old news, from before this start
				until = m.now().Add(removedStays)
				time.AfterFunc(removedStays+time.Millisecond, func() { m.loop.post(m.membersChanged, false) })
			}
			m.parted[p.No] = until
		}
		if m.now() < until {
			out = append(out, Peer{ID: p.ID.String(), Name: p.Name, Role: pki.RoleWord(p.Role), Addrs: p.Addrs, ReachedAt: p.ReachedAt})
		}
	}
	return out
}

func (m *Member) setPeers(peers []Peer) {
	var out []link.Peer
	names, serials := map[string]cluster.NodeID{m.serverID: m.id}, map[cluster.NodeID]string{}
	for _, p := range peers {
		id, err := cluster.ParseNodeID(p.ID)
		role, err2 := pki.ParseRole(p.Role)
		addrs, public, err3 := moved(*m.moves.Load(), p.ID, p.location()).Parsed()
		if err != nil || err2 != nil || err3 != nil {
			m.log.Warn("ignoring an invalid member entry", "member", p.Name, "err", err, "role", err2, "addrs", err3)
			continue
		}
		out = append(out, link.Peer{ID: id, Name: p.Name, Role: role, Addrs: addrs, ReachedAt: public})
		names[cluster.ServerID(p.Name, id)], serials[id] = id, p.Serial
	}
	m.peersMu.Lock()
	m.byName, m.serials = names, serials
	m.peersMu.Unlock()
	m.mesh.SetPeers(out)
}

// rosterEvery is how often the leader compares the members with the Raft configuration.
const rosterEvery = 250 * time.Millisecond

// keepRoster makes the Raft configuration follow the members, while this member leads: new ones are added without a vote, votes go
// from one to three together, and removed ones and nodes with vote = false lose theirs.
func (m *Member) keepRoster(ctx context.Context) error {
	t := rt.NewTicker(rosterEvery)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
			t.Next()
		}
		if !m.leading.Load() {
			continue
		}
		var members []state.Member
		var votes voteView
		settled, empty := false, false
		if m.On(func(c *decide.Core) {
			members, votes = slices.Clone(c.State().Members), voteViewOf(c)
			settled = len(c.State().Group.Sets) <= 1
			empty = c.State().ClusterID == "" || len(c.State().Members) == 0
		}) != nil {
			return nil
		}
		if empty {
			if err := m.found(ctx); err != nil {
				m.log.Warn("cannot initialize the cluster", "err", err)
			}
			continue
		}
		if err := m.roster(ctx, members, votes, settled); err != nil && ctx.Err() == nil {
			m.log.Info("cannot update the Raft voters yet", "err", err)
		}
	}
}

func (m *Member) roster(ctx context.Context, members []state.Member, votes voteView, settled bool) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	have := map[string]raft.Server{}
	for _, s := range m.group.Servers() {
		have[s.ID] = s
	}
	want := map[string]bool{}
	for i := range members {
		p := &members[i]
		if p.Removed {
			continue
		}
		id := p.ServerID()
		want[id] = true
		s, ok := have[id]
		if !ok {
			_, err := m.group.AddNonvoter(ctx, id, m.group.ConfigIndex())
			return err
		}
		// The state follows Raft's configuration with a delay, and the next change must be based on the current one.
		settled = settled && s.Voter == votes.Voters.Has(p.No)
	}
	if !settled {
		return nil
	}
	if !want[m.serverID] {
		// This member was removed while it leads: another voter takes its vote away.
		for id, s := range have {
			if want[id] && s.Voter {
				return m.group.TransferTo(ctx, id)
			}
		}
		return nil
	}
	for id := range have {
		if !want[id] && id != m.serverID {
			_, err := m.group.Remove(ctx, id, m.group.ConfigIndex())
			return err
		}
	}
	return m.changeVotes(ctx, votes)
}

// removedStays is how long a removed member goes on, so that the others can take its vote away.
const removedStays = 5 * time.Second

// outcast begins the end of a member that was removed, by what its log says. Only on the loop.
func (m *Member) outcast() {
	if !m.leaving {
		m.leaving = true
		go m.leaveSoon()
	}
}

// leaveSoon ends the daemon of a member that was removed: it has nothing to do here any more.
func (m *Member) leaveSoon() {
	select {
	case <-time.After(removedStays):
		m.fatal(m.RecordRemoval())
	case <-m.ctx.Done():
	}
}

// RecordRemoval remembers that this member was removed, and is what its daemon ends with. Who hears it from another member ends at once: that one no longer counts on it, and has
// perhaps forked the cluster and serves what this one would serve.
func (m *Member) RecordRemoval() error {
	if err := m.cfg.Dir.markRemoved(); err != nil {
		m.log.Warn("cannot record that this member was removed", "err", err)
	}
	return m.cfg.Dir.removed()
}
