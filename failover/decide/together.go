package decide

import (
	"maps"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/plan"
)

// related says whether any service of the spec says something of another one, or of its load: only then is it worth the time to tell the plan of all.
func (c *Core) related() bool {
	s := c.st.Compiled()
	if s == nil || s == c.relatedOf {
		return s != nil && c.relatedIs
	}
	c.relatedOf, c.relatedIs = s, plan.Related(s)
	return c.relatedIs
}

// neighbours tells the plan of all services.
func (c *Core) neighbours(view *plan.View) {
	view.Others, view.Capacity = nil, nil
	if !c.related() {
		return
	}
	view.Others = make([]plan.Neighbour, 0, len(c.svcs))
	for _, v := range c.svcs {
		f := c.facts(v)
		if f.Spec == nil {
			continue
		}
		n := plan.Neighbour{Name: f.Name, Spec: f.Spec, Stopped: f.Stopped}
		if f.Spec.Run == "everywhere" {
			n.Reports = maps.Clone(f.Reports) // facts uses its memory again
			view.Others = append(view.Others, n)
			continue
		}
		n.Facts = f
		if view.HolderIsUp(f) {
			n.Active = f.Lock.Holder.Node
		}
		if v.order != nil { // so that the services of a drained node do not all choose the same target
			n.Coming = v.order.to
		} else {
			n.Coming = v.data.awaited
		}
		view.Others = append(view.Others, n)
	}
	for _, v := range c.svcs {
		if v.move != nil {
			c.coming(view, v)
		}
	}
	c.addCapacity(view)
}

func (c *Core) addCapacity(view *plan.View) {
	spec := c.st.Compiled()
	for i := range view.Members {
		if node, ok := spec.Nodes[view.Members[i].Name]; ok {
			if view.Capacity == nil {
				view.Capacity = map[cluster.MemberNo]int{}
			}
			view.Capacity[view.Members[i].No] = node.Capacity
		}
	}
}

// stays reports whether an active service certainly has no reason to move. Each one asks many times a second, so this must not
// collect the facts of all services, as neighbours does.
func (c *Core) stays(view plan.View, v *service, f *plan.Service, a plan.Active) bool {
	if f.Spec == nil || !c.related() {
		return true
	}
	view.Others = c.evicting[:0]
	for _, o := range c.evictors(v) {
		s := c.rec(o)
		n := plan.Neighbour{Name: s.Name, Spec: c.spec(o), Stopped: s.Stopped}
		if n.Spec.Run == "everywhere" {
			n.Reports = c.facts(o).Reports
		} else if _, released := o.released[s.Lock.Epoch]; !released {
			n.Active = s.Lock.Holder.Node
		}
		view.Others = append(view.Others, n)
	}
	c.evicting = view.Others
	if f.Spec.Load > 0 {
		c.addCapacity(&view)
	}
	return view.Stays(f, a)
}

// evictors returns the services that plan.CanEvict a service. They are looked up once for each version of the spec.
func (c *Core) evictors(v *service) []*service {
	if all := c.st.Compiled(); v.evictorsOf != all {
		own := c.spec(v)
		v.evictors, v.evictorsOf = nil, all
		for _, o := range c.svcs {
			if other := c.spec(o); other != nil && plan.CanEvict(other, own) {
				v.evictors = append(v.evictors, o)
			}
		}
	}
	return v.evictors
}

// inOrder are the services in the order in which the leader decides: those of the highest priority first, so that they get what room there is.
func (c *Core) inOrder() []*service {
	if !c.related() {
		return c.svcs
	}
	out := slices.Clone(c.svcs)
	worth := func(v *service) int {
		if s := c.spec(v); s != nil {
			return s.Priority
		}
		return 0
	}
	slices.SortStableFunc(out, func(a, b *service) int { return worth(b) - worth(a) })
	return out
}

// clashLasts is how long a service must be in the way of others before it goes: a beat or two may be on their way.
const clashLasts = 500 * time.Millisecond

// resyncGrace replaces clashLasts while the replica with which a service could follow a required one is catching up.
const resyncGrace = 5 * time.Second

// giveWay lets a service go that may not stay where it is because of the others.
func (c *Core) giveWay(view *plan.View, v *service, f *plan.Service) bool {
	to, why := view.GiveWay(f)
	if why == "" {
		v.clash = 0
		return false
	}
	if v.clash == 0 {
		v.clash = c.now
	}
	if waited := c.now.Sub(v.clash); waited < clashLasts || to == nil && waited < resyncGrace && view.FollowsAfterResync(f) {
		return false
	}
	v.clash = 0
	o := &Order{Service: v.no, What: "stop", By: "policy", Reason: why}
	if view.Displaced(f) || c.followsDisplacement(v) {
		o.Trigger = state.TriggerDisplacement
	}
	if to != nil {
		o.to, o.To, o.What = to.No, to.Name, f.GivesWayAs()
	}
	c.moveAway(v, o)
	return true
}

// followsDisplacement reports whether a service that v requires has been displaced from this node since v came here.
func (c *Core) followsDisplacement(v *service) bool {
	return slices.ContainsFunc(c.spec(v).Requires, func(name string) bool {
		required := c.st.ServiceByName(name)
		if required == nil || required.LastMove < c.rec(v).LastMove {
			return false
		}
		d := c.st.Decision(required.LastMove)
		return d != nil && d.Trigger() == state.TriggerDisplacement && d.From == c.st.MemberName(c.self)
	})
}

// followedMove returns the planned move of a required service that has made the active node release a service, or nil.
func (c *Core) followedMove(s *state.Service, f *plan.Service) *plan.PlannedMove {
	if f.Spec == nil || f.By != "policy" || f.Kind == "drain" || f.Reports[s.Lock.Holder.Node].Unhealthy {
		return nil
	}
	for _, name := range f.Spec.Requires {
		if d := c.applyThatJoined(s, c.st.ServiceByName(name)); d != nil {
			return &plan.PlannedMove{Service: name, Kind: "switchover", By: d.OrderedBy, Reason: d.Reason}
		}
		if d := c.plannedDeparture(name, c.st.MemberName(s.Lock.Holder.Node), s.LastMove); d != nil {
			return &plan.PlannedMove{Service: name, Kind: d.Kind, By: d.OrderedBy, Reason: d.Reason}
		}
	}
	return nil
}

// plannedDeparture returns the move that took a service away from a node after a given decision, if that move and all later
// ones were planned. The service may have moved again or restarted before its dependents have stopped.
func (c *Core) plannedDeparture(service, node string, after uint64) *state.Decision {
	for i := range slices.Backward(c.st.Decisions) {
		switch d := &c.st.Decisions[i]; {
		case d.ID <= after:
			return nil
		case d.Service != service || d.EpochTo <= d.EpochFrom || d.From == d.To:
		case d.To == node, d.Kind != "switchover" && d.Kind != "drain" && d.Kind != "failback":
			return nil
		case d.Kind == "switchover" && d.OrderedBy == "policy" && len(c.st.Compiled().Service(service).Processes) == 0:
			return nil // an address that follows a failure is recorded as a switchover too
		case d.From == node:
			return d
		}
	}
	return nil
}

// applyThatJoined returns an operator's recent spec change if a service and one that it requires have been on different
// nodes since before that change. Otherwise it returns nil.
func (c *Core) applyThatJoined(s, required *state.Service) *state.Decision {
	if required == nil || required.Lock.Holder.Node == 0 || required.Lock.Holder.Node == s.Lock.Holder.Node {
		return nil
	}
	within := Patience(c.st.Compiled().Service(s.Name), false)
	for i := range slices.Backward(c.st.Decisions) {
		switch d := &c.st.Decisions[i]; {
		case d.ID <= max(s.LastMove, required.LastMove) || c.wall-d.At > within.Milliseconds():
			return nil
		case d.Kind == "apply" && d.OrderedBy != "policy":
			return d
		}
	}
	return nil
}

// coming reserves the target of a move, for the decisions on the other services. A move that waits for a broken fence device
// reserves nothing, because it could keep them down indefinitely.
func (c *Core) coming(view *plan.View, v *service) {
	to := v.data.awaited
	if v.move != nil {
		to = v.move.coord.To.Node
	}
	if to == 0 || len(view.Others) == 0 {
		return
	}
	if l := &c.rec(v).Lock; l.AwaitsFence(to) && c.needsPowerOff(v, l) && c.readinessToFence(view, v) == state.FenceBroken {
		to = 0
	}
	view.Expect(c.name(v), to)
}
