package decide

import (
	"maps"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lease"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/plan"
)

// Look is what this member knows of one service at a moment, for people to read.
type Look struct {
	Facts    *plan.Service
	Outlook  plan.Outlook
	Verdict  string // why nothing moves: the leader's verdict, or what this member's would be
	Awaits   string // the order of a person without which nobody takes over, now that the active is lost or unwell
	Phase    lease.Phase
	Deadline cluster.Instant // of the lease held here; 0: none
	Epoch    cluster.Epoch   // of that lease
	Grant    cluster.Epoch   // with which its tenure began
	TTL      time.Duration
	Moving   bool
	Active   cluster.MemberNo // 0: no reachable node is known to have the lease

	Proposal string // a switchover of another service after which a node could take this one

	FenceNote string // why required fencing may prevent the next failover
	Unfenced  string // the node that an operator must confirm to be off, because it cannot be fenced
}

// View is this moment as this member sees it. It is the caller's own, except for what it says of the agreed state.
func (c *Core) View(now cluster.Instant, wall int64) *plan.View {
	c.now, c.wall = max(c.now, now), wall
	v := *c.view()
	v.Members = slices.Clone(v.Members)
	var hears [cluster.MaxMembers + 1]cluster.MemberSet
	for _, m := range v.Members {
		hears[m.No] = ^cluster.MemberSet(0) // of a member that is not heard here nothing is known
		if m.No == c.self || c.Alive(m.No) && c.peers[m.No].beat != nil {
			hears[m.No] = c.hears(m.No)
		}
	}
	for i := range v.Members {
		if m := &v.Members[i]; c.peers[m.No].beat != nil {
			m.BeatAge = c.now.Sub(c.peers[m.No].at)
		}
		for _, o := range v.Members {
			if m := &v.Members[i]; !hears[m.No].Has(o.No) || !hears[o.No].Has(m.No) {
				m.Cut = m.Cut.With(o.No)
			}
		}
	}
	c.neighbours(&v)
	c.addFenceReadiness(&v)
	return &v
}

// Look tells of one service.
func (c *Core) Look(view *plan.View, no cluster.ServiceNo) (Look, bool) {
	v := c.find(no)
	if v == nil {
		return Look{}, false
	}
	own := *c.facts(v) // facts uses its memory again
	own.Reports = maps.Clone(own.Reports)
	f := &own
	verdict, decided := v.verdict, view.Decide(f)
	if verdict == "" { // the leader may be a witness, which nobody can ask: what it thinks is what this member would think
		verdict = decided.Sentence
	}
	if decided.Move && decided.To.Node != 0 && (v.verdict == "" || v.move != nil) { // the sentence of a move is in the past tense
		verdict = "the cluster has not assigned the service to " + c.st.MemberName(decided.To.Node) + " yet"
		if c.leader == 0 {
			verdict += ", because it has no Raft leader"
		}
	}
	_, _, _, quorum := c.Quorum() // without it nobody can take up what was released
	look := Look{Facts: f, Outlook: view.Outlook(f), Verdict: verdict, Awaits: view.Awaits(f), Phase: v.holder.Phase, Deadline: min(v.holder.Deadline(c.now), c.ticketDeadline(v)), Epoch: v.holder.Epoch, Grant: v.grant, TTL: v.holder.TTL,
		Moving: v.move != nil || v.order != nil || quorum && !decided.Blocked && (f.Released && f.Kind != "stop" || decided.Awaited != 0)}
	if look.Outlook.Standby == 0 {
		look.Proposal = view.Proposal(f)
	}
	// Until this run is admitted, the lock may be from any point in the log's history, so the holder must confirm it.
	if h := f.Lock.Holder.Node; view.HolderIsUp(f) && (c.joined || f.Reports[h].Serving) {
		look.Active = h
	}
	c.lookAtFencing(view, v, &look)
	return look, true
}

// Holds says whether this member holds a service, or is about to release it.
func (c *Core) Holds(no cluster.ServiceNo) bool {
	v := c.find(no)
	return v != nil && c.tenure(v)
}

// Older says whether a member was heard and does not join the parts of reports: it is of a version that carries fewer services.
func (c *Core) Older(n cluster.MemberNo) bool {
	return n != c.self && c.peers[n].beat != nil && !c.peers[n].beat.Joins
}

// Leader is who leads, as far as Raft knows here.
func (c *Core) Leader() cluster.MemberNo { return c.leader }

// Age is how long ago anybody heard a member; plan.Never: nobody has.
func (c *Core) Age(n cluster.MemberNo) time.Duration { return c.age(n) }

// Silent returns the members whose heartbeat to this member is overdue.
func (c *Core) Silent() (set cluster.MemberSet) {
	overdue := c.renewEvery() * 3 / 2
	for i := range c.st.Members {
		if n := c.st.Members[i].No; c.own(n) > overdue {
			set = set.With(n)
		}
	}
	return set
}

// RunOf is the incarnation in a member's latest heartbeat, or 0. It changes when that member's daemon is restarted.
func (c *Core) RunOf(n cluster.MemberNo) cluster.Incarnation { return c.peers[n].inc }

// QuorumLost is for how long no majority of the voters has been heard here, counted from the start of this run at most; 0: it is.
func (c *Core) QuorumLost(now cluster.Instant) time.Duration {
	if _, _, _, ok := c.Quorum(); ok {
		return 0
	}
	return now.Sub(max(c.quorumAt, c.started))
}

// Quorum says whether the voters that this member hears, with itself, are a majority of every set that counts.
func (c *Core) Quorum() (heard, total, needed int, ok bool) {
	g := &c.st.Group
	if len(g.Sets) == 0 {
		return 0, 0, 0, false
	}
	newest := g.Sets[len(g.Sets)-1].Set
	var alive cluster.MemberSet
	for _, n := range newest.List() {
		if n == c.self || c.Alive(n) {
			alive = alive.With(n)
		}
	}
	return alive.Len(), newest.Len(), newest.Majority(), g.Majority(alive)
}

// Avoided reports whether an operator keeps a service off this node.
func (c *Core) Avoided(s *state.Service) bool { return c.st.Avoids(s, c.wall).Has(c.self) }
