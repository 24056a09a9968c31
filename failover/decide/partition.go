package decide

import (
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/plan"
)

// side is what the core keeps of a service that runs everywhere.
type side struct {
	barred   string          // why the service must not run here, as last reported to the node
	contact  cluster.Instant // when this node last had contact with the cluster, see inContact
	isolated bool            // it lost that contact, and its log may not show yet that it was excluded
	barrier  uint64          // index of a log entry that was committed after the contact returned
	nextAsk  cluster.Instant // when to propose such an entry again

	choice      state.Partition // the leader's latest choice
	choiceSince cluster.Instant // 0: it has none
	proposed    bool

	healthySince map[cluster.MemberNo]cluster.Instant
}

// partitionLasts is how long the leader's choice must be stable before it is proposed. Stopping a database costs more than a short wait.
func (c *Core) partitionLasts() time.Duration { return max(c.timing.Kick, time.Second) }

// isolationLasts is how long a node may be isolated before it stops the service. It can be generous, because the virtual IPs have their own leases.
func (c *Core) isolationLasts() time.Duration { return max(4*c.timing.TTL, 5*time.Second) }

// Barred returns why a service with on_partition = "stop" must not run on this node, or "" if it may.
func (c *Core) Barred(no cluster.ServiceNo) string {
	v := c.find(no)
	switch {
	case v == nil || !c.spec(v).StopsOnPartition() || !c.rec(v).Lock.Eligible.Has(c.self):
		return ""
	case !c.joined:
		return "this node has not joined the cluster yet"
	case c.rec(v).Side.Excluded.Has(c.self):
		return "the cluster continued on " + c.names(c.kept(v)) + " during a network partition or an outage of this node"
	case v.side.isolated:
		return "this node is isolated from the quorum"
	}
	return ""
}

func (c *Core) kept(v *service) cluster.MemberSet {
	s := c.rec(v)
	return s.Lock.Eligible &^ s.Side.Excluded
}

// tendSide runs at each tick.
func (c *Core) tendSide(v *service) {
	spec := c.spec(v)
	if spec == nil {
		return
	}
	if spec.Run == "everywhere" && c.related() {
		c.noteHealthy(v)
	}
	if spec.StopsOnPartition() && c.joined {
		c.tendIsolation(v)
		c.chooseSide(v)
	} else {
		v.side.contact, v.side.isolated = 0, false
	}
	c.followSide(v)
}

// followSide notifies the node when the service must stop here, or may start again.
func (c *Core) followSide(v *service) {
	why := c.Barred(v.no)
	if why == v.side.barred {
		return
	}
	v.side.barred = why
	if c.rec(v).Lock.Eligible.Has(c.self) {
		c.do(Standby{Service: v.no, Barred: why != ""})
	}
	if why == "" {
		c.clear(alarm.Excluded, c.name(v))
	} else if c.joined {
		c.raise(alarm.Excluded, c.name(v), c.st.MemberName(c.self), why)
	}
}

// inContact reports whether this node would learn of its exclusion from the leader, or gives the leader no reason to exclude it.
func (c *Core) inContact(v *service) bool {
	if _, _, _, quorum := c.Quorum(); !quorum || c.deaf(c.self) {
		return false
	}
	if c.leader != 0 && c.linked(c.self, c.leader) {
		return true
	}
	return !slices.ContainsFunc(c.kept(v).List(), func(n cluster.MemberNo) bool { return !c.linked(c.self, n) })
}

// tendIsolation implements rule P4.
func (c *Core) tendIsolation(v *service) {
	d := &v.side
	contact := c.inContact(v)
	if !d.isolated {
		if contact || d.contact == 0 || c.rec(v).PausedUntil > c.wall {
			d.contact = c.now
		}
		d.isolated, d.barrier = c.now.Sub(d.contact) >= c.isolationLasts(), 0
		return
	}
	switch {
	case !contact:
		d.barrier = 0
	case d.barrier != 0 && c.lastApplied >= d.barrier:
		d.isolated, d.contact = false, c.now
	case c.now >= d.nextAsk && c.cfg.Role == cluster.RoleNode:
		d.nextAsk = c.now.Add(c.partitionLasts())
		c.propose(&state.Command{Nop: &state.Nop{}}, func(_ *Core, o state.Outcome, err error) {
			if err == nil && d.barrier == 0 { // a follower may learn of one Nop only with the next one
				d.barrier = o.Index
			}
		})
	}
}

// linked reports whether two members receive each other's heartbeats. What an unreachable member receives is unknown, and does not count against it.
func (c *Core) linked(a, b cluster.MemberNo) bool {
	return c.receives(a, b) && c.receives(b, a)
}

func (c *Core) receives(n, from cluster.MemberNo) bool {
	switch {
	case n == c.self || n == from:
		return n == from || c.Alive(from)
	case !c.Alive(n) || c.peers[n].beat == nil:
		return true
	}
	return slices.ContainsFunc(c.peers[n].beat.Heard, func(h Heard) bool { return h.No == from && time.Duration(h.Ms)*time.Millisecond < c.timing.Kick })
}

// chooseSide lets the leader exclude or readmit nodes, once its choice is stable.
func (c *Core) chooseSide(v *service) {
	d, s := &v.side, c.rec(v)
	if _, _, _, quorum := c.Quorum(); !c.leads || !quorum || d.proposed || s.PausedUntil > c.wall {
		d.choiceSince = 0
		return
	}
	sides := c.sidesOf(v)
	choice := state.Partition{Service: v.no, Rev: s.Side.Rev, Excluded: sides.Choose()}
	switch {
	case choice.Excluded == s.Side.Excluded:
		d.choiceSince = 0
	case d.choiceSince == 0 || choice != d.choice:
		d.choice, d.choiceSince = choice, c.now
	case c.now.Sub(d.choiceSince) >= c.partitionLasts():
		d.proposed = true
		c.propose(&state.Command{Partition: &choice, Decision: c.explainSide(v, &sides, choice.Excluded)}, func(*Core, state.Outcome, error) { d.proposed = false })
	}
}

func (c *Core) sidesOf(v *service) plan.Sides {
	f := c.facts(v)
	// Two nodes that the leader cannot reach directly may be on different sides, but nothing shows that.
	sides := plan.Sides{Excluded: c.rec(v).Side.Excluded, Linked: c.linked}
	for _, name := range f.Spec.Nodes {
		m := c.st.MemberByName(name)
		if m == nil || !f.Lock.Eligible.Has(m.No) {
			continue
		}
		sides.Nodes = append(sides.Nodes, m.No)
		if c.age(m.No) >= c.timing.Kick || c.Alive(m.No) && c.deaf(m.No) {
			continue
		}
		sides.Reachable = sides.Reachable.With(m.No)
		if r := f.Reports[m.No]; r.Ready && !r.Unhealthy && !f.Stopped {
			sides.Healthy = sides.Healthy.With(m.No)
		}
	}
	return sides
}

func (c *Core) explainSide(v *service, sides *plan.Sides, excluded cluster.MemberSet) *state.Decision {
	name, kept := c.name(v), c.rec(v).Lock.Eligible&^excluded
	d := &state.Decision{Kind: "partition", Service: name, OrderedBy: "policy", Outcome: "done", Seen: c.seen(v), Policy: c.policy()}
	added := excluded &^ sides.Excluded
	if added == 0 {
		d.Sentence = fmt.Sprintf("%s may run on %s again, because the connection to %s is restored", name, c.names(sides.Excluded&^excluded), c.names(c.kept(v)))
		return d
	}
	why := "the nodes cannot reach each other"
	if added&sides.Reachable == 0 {
		why = "the quorum cannot reach " + c.names(added)
	}
	d.Sentence = fmt.Sprintf("%s continues on %s and is excluded from %s, because %s", name, c.names(kept), c.names(added), why)
	return d
}

// sideFacts makes the log's exclusions count as failures, ahead of the excluded nodes' own reports.
func (c *Core) sideFacts(v *service, out *plan.Service) {
	if excluded := c.rec(v).Side.Excluded; excluded != 0 {
		for _, n := range excluded.List() {
			out.Reports[n] = plan.Report{Unhealthy: true}
		}
	}
}

// noteHealthy tracks since when a service that runs everywhere has been healthy on each node.
func (c *Core) noteHealthy(v *service) {
	f := c.facts(v)
	if v.side.healthySince == nil {
		v.side.healthySince = map[cluster.MemberNo]cluster.Instant{}
	}
	for _, n := range f.Lock.Eligible.List() {
		if r := f.Reports[n]; !r.Ready || r.Unhealthy {
			delete(v.side.healthySince, n)
		} else if _, ok := v.side.healthySince[n]; !ok {
			v.side.healthySince[n] = c.now
		}
	}
}

// limitToRequired shortens the time for which each node has been stable to the time for which the services that v requires have been healthy there.
func (c *Core) limitToRequired(v *service, stable map[cluster.MemberNo]time.Duration) {
	spec := c.spec(v)
	if spec == nil {
		return
	}
	for _, name := range spec.Requires {
		s := c.st.ServiceByName(name)
		if required := c.st.Compiled().Service(name); s == nil || required == nil || required.Run != "everywhere" {
			continue
		}
		for n, d := range stable {
			if since, ok := c.find(s.No).side.healthySince[n]; ok {
				stable[n] = min(d, c.now.Sub(since))
			} else {
				stable[n] = 0
			}
		}
	}
}
