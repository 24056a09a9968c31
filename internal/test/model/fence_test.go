package model

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
)

// The model of power fencing has two nodes, a witness and one service with a shared disk. The log is cluster/lock. Leases are reduced to
// what the main model proves of them: a majority promises only after the holder's gates have closed, and then they never open again.
// A command that was once proposed may be committed at any later time, and more than once.

type agentKind uint8

const (
	honest   agentKind = iota // it may still fail or hang
	careless                  // off may report success without effect, but status is true
	lying                     // status may report off for a running node
)

type run struct{ node, inc uint8 }

func (r run) holder() lock.Holder {
	return lock.Holder{Node: cluster.MemberNo(r.node), Inc: cluster.Incarnation(r.inc)}
}

func runOf(h lock.Holder) run { return run{uint8(h.Node), uint8(h.Inc)} }

// The steps of a node that executes an attempt.
const (
	agentIdle uint8 = iota
	agentOff
	agentStatus
)

type fenceNode struct {
	off, crashed bool
	inc          uint8
	granted      uint8 // the latest epoch granted to this run
	begun        uint8 // the latest epoch in which it has served, or that it has given up
	serving      bool  // its gates are open
	starting     bool  // its runner has not answered Close, and may still mount
	hasDisk      bool  // in the spec of its tenure
	mounted      bool
	inherited    bool // the mount is from an earlier run

	agent   uint8
	attempt uint8 // that it executes, or last did
	victim  uint8 // the target's incarnation in that attempt

	cleanAt   run   // a Cleaned in flight: epoch and incarnation
	confirmed uint8 // a confirmation in flight that this incarnation is off
}

type fenceAttempt struct {
	id, epoch, target, by uint8 // target and by are incarnations
	started               bool
}

type fenceWorld struct {
	epoch           uint8
	holder, unclean run
	required        bool
	admitted        [3]uint8
	attempts        [3]fenceAttempt // by target

	closed           bool // a majority has promised for the current epoch
	node             [3]fenceNode
	starts, requests uint8
	shotWhileServing bool
}

// fenceModel bounds an exploration, and may replace a rule with a mistake.
type fenceModel struct {
	agent            agentKind
	epochs           uint8
	starts, requests uint8
	late             bool // fencing becomes required while the service runs
	bug              string
}

func (w *fenceWorld) load() (*lock.Service, *lock.Group) {
	s := &lock.Service{Epoch: cluster.Epoch(w.epoch), Holder: w.holder.holder(), Unclean: w.unclean.holder(), Required: w.required, Eligible: cluster.SetOf(1, 2)}
	g := &lock.Group{Sets: threeVoters(), Admitted: []lock.Admission{{}, {Inc: cluster.Incarnation(w.admitted[1])}, {Inc: cluster.Incarnation(w.admitted[2])}, {Inc: 1}}}
	for n := uint8(1); n <= 2; n++ {
		if a := w.attempts[n]; a.id != 0 {
			g.Attempts = append(g.Attempts, lock.Attempt{ID: uint64(a.id), Epoch: cluster.Epoch(a.epoch), Target: run{n, a.target}.holder(), By: run{3 - n, a.by}.holder(), Started: a.started})
		}
	}
	return s, g
}

// commit applies a command of the real log, and reports whether it was accepted.
func (w *fenceWorld) commit(f func(*lock.Service, *lock.Group) lock.Result) bool {
	s, g := w.load()
	if f(s, g) != lock.Accepted {
		return false
	}
	if uint8(s.Epoch) != w.epoch {
		w.closed = false
		if x := &w.node[s.Holder.Node]; x.inc == uint8(s.Holder.Inc) {
			x.granted = uint8(s.Epoch)
		}
	}
	w.epoch, w.holder, w.unclean, w.required = uint8(s.Epoch), runOf(s.Holder), runOf(s.Unclean), s.Required
	w.admitted, w.attempts = [3]uint8{0, uint8(g.Admitted[1].Inc), uint8(g.Admitted[2].Inc)}, [3]fenceAttempt{}
	for _, a := range g.Attempts {
		w.attempts[a.Target.Node] = fenceAttempt{uint8(a.ID), uint8(a.Epoch), uint8(a.Target.Inc), uint8(a.By.Inc), a.Started}
	}
	return true
}

// promises returns those that exist for the current epoch.
func (w *fenceWorld) promises() []lock.Promise {
	h := w.holder.node
	if x := &w.node[h]; x.inc == w.admitted[h] && !x.serving && !x.starting && (x.inc != w.holder.inc || x.begun == w.epoch) {
		return []lock.Promise{run{h, x.inc}.holder()}
	}
	if w.closed {
		return w.majority()
	}
	return nil
}

func (w *fenceWorld) majority() []lock.Promise {
	other := 3 - w.holder.node
	return []lock.Promise{run{other, w.admitted[other]}.holder(), run{3, 1}.holder()}
}

func (w *fenceWorld) powerOff(n uint8) {
	x := &w.node[n]
	*x = fenceNode{off: true, crashed: true, inc: x.inc, cleanAt: x.cleanAt, confirmed: x.confirmed}
}

// fenceEvent changes a copy of the world on behalf of node n, and reports whether it can happen.
type fenceEvent struct {
	name string
	do   func(m *fenceModel, w *fenceWorld, n uint8, x *fenceNode) bool
}

var nodeEvents = []fenceEvent{
	{"serves", func(_ *fenceModel, w *fenceWorld, _ uint8, x *fenceNode) bool {
		ok := !x.crashed && x.granted > x.begun && x.granted == w.epoch && !w.closed && !x.starting
		x.begun, x.serving, x.starting, x.hasDisk = x.granted, true, true, w.required
		return ok
	}},
	{"mounts", func(_ *fenceModel, w *fenceWorld, _ uint8, x *fenceNode) bool {
		x.mounted, x.inherited = true, false
		return x.starting && x.hasDisk
	}},
	{"loses its lease", func(_ *fenceModel, _ *fenceWorld, _ uint8, x *fenceNode) bool {
		x.serving, x.begun = false, x.granted
		return true
	}},
	{"ends its tenure", func(_ *fenceModel, _ *fenceWorld, _ uint8, x *fenceNode) bool {
		x.starting, x.hasDisk = false, false
		return !x.serving
	}},
	{"unmounts", func(_ *fenceModel, _ *fenceWorld, _ uint8, x *fenceNode) bool {
		x.mounted, x.inherited = false, false
		return !x.crashed && !x.starting
	}},
	{"proposes Cleaned", func(m *fenceModel, w *fenceWorld, n uint8, x *fenceNode) bool {
		x.cleanAt = run{w.epoch, x.inc}
		return !x.crashed && w.unclean.node == n && x.begun == x.granted && !x.serving && (!x.starting || m.bug == "Cleaned does not wait for the runner") &&
			(!x.mounted || x.inherited && m.bug == "a new run does not look for leftovers")
	}},
	{"crashes", func(m *fenceModel, w *fenceWorld, _ uint8, x *fenceNode) bool {
		x.crashed, x.starting, x.hasDisk = true, false, false
		return w.starts < m.starts
	}},
	{"loses power", func(m *fenceModel, w *fenceWorld, n uint8, _ *fenceNode) bool {
		w.powerOff(n)
		return w.starts < m.starts
	}},
	{"starts its daemon", func(m *fenceModel, w *fenceWorld, _ uint8, x *fenceNode) bool {
		ok := x.crashed && w.starts < m.starts
		w.starts++
		*x = fenceNode{inc: x.inc + 1, mounted: x.mounted, inherited: x.mounted, cleanAt: x.cleanAt, confirmed: x.confirmed}
		return ok
	}},
	{"is declared off by an operator", func(_ *fenceModel, w *fenceWorld, n uint8, x *fenceNode) bool {
		x.confirmed = w.admitted[n]
		return x.off
	}},
}

var agentEvents = []fenceEvent{
	{"is asked to fence", func(m *fenceModel, w *fenceWorld, n uint8, _ *fenceNode) bool {
		w.requests++
		a := lock.Attempt{ID: uint64(w.requests), Epoch: cluster.Epoch(w.epoch), Target: run{3 - n, w.admitted[3-n]}.holder(), By: run{n, w.admitted[n]}.holder()}
		promises := w.promises()
		if m.bug == "a request needs no promises" {
			promises = w.majority()
		}
		return w.requests <= m.requests && w.commit(func(s *lock.Service, g *lock.Group) lock.Result {
			if m.bug == "a target may fence" && g.AttemptOn(a.Target.Node) == nil {
				open := g.Attempts
				g.Attempts, s.Holder = nil, a.By // on behalf of a second service, which has the opposite holder
				s.Unclean = a.Target
				defer func() {
					g.Attempts, s.Holder, s.Unclean = append(g.Attempts, open...), w.holder.holder(), w.unclean.holder()
				}()
			}
			return g.RequestFence(s, a, promises)
		})
	}},
	{"starts the agent", func(_ *fenceModel, w *fenceWorld, n uint8, x *fenceNode) bool {
		a := w.attempts[3-n]
		ok := !x.crashed && x.agent == agentIdle && a.id > x.attempt && a.by == x.inc
		x.agent, x.attempt, x.victim = agentOff, a.id, a.target
		return ok && w.commit(func(s *lock.Service, g *lock.Group) lock.Result {
			return g.StartFence(s, cluster.MemberNo(3-n), uint64(a.id))
		})
	}},
	{"powers off its peer", func(_ *fenceModel, w *fenceWorld, n uint8, x *fenceNode) bool {
		ok := x.agent == agentOff
		w.shotWhileServing = w.node[3-n].serving
		w.powerOff(3 - n)
		x.agent = agentStatus
		return ok
	}},
	{"is told that off succeeded", func(m *fenceModel, _ *fenceWorld, _ uint8, x *fenceNode) bool {
		ok := x.agent == agentOff && m.agent != honest
		x.agent = agentStatus
		return ok
	}},
	{"is told that its peer is off", func(m *fenceModel, w *fenceWorld, n uint8, x *fenceNode) bool {
		ok := x.agent == agentStatus && !x.crashed && (w.node[3-n].off || m.agent == lying || m.bug == "no status query")
		w.node[3-n].confirmed, x.agent, x.victim = x.victim, agentIdle, 0
		return ok
	}},
	{"gives up on the agent", func(_ *fenceModel, _ *fenceWorld, _ uint8, x *fenceNode) bool {
		x.agent, x.victim = agentIdle, 0
		return true
	}},
	{"has its attempt closed", func(m *fenceModel, w *fenceWorld, n uint8, x *fenceNode) bool {
		// A started attempt is closed by its executor, or by a leader after the agents' time limit.
		over := x.agent == agentIdle || m.bug == "a new leader closes running attempts"
		return w.commit(func(_ *lock.Service, g *lock.Group) lock.Result {
			return g.EndFence(cluster.MemberNo(3-n), uint64(w.attempts[3-n].id), over)
		})
	}},
}

var logEvents = []fenceEvent{
	{"is abandoned by a majority", func(_ *fenceModel, w *fenceWorld, n uint8, x *fenceNode) bool {
		w.closed = true
		return w.holder.node == n && !x.serving
	}},
	{"is admitted", func(_ *fenceModel, w *fenceWorld, n uint8, x *fenceNode) bool {
		return w.commit(func(_ *lock.Service, g *lock.Group) lock.Result {
			return g.Join(cluster.MemberNo(n), cluster.Incarnation(x.inc), cluster.BootID{})
		})
	}},
	{"is granted the service", func(m *fenceModel, w *fenceWorld, n uint8, _ *fenceNode) bool { return m.grant(w, n, false) }},
	{"is forced to take the service", func(m *fenceModel, w *fenceWorld, n uint8, _ *fenceNode) bool { return m.grant(w, n, true) }},
	{"is recorded as clean", func(m *fenceModel, w *fenceWorld, n uint8, x *fenceNode) bool {
		e := x.cleanAt.node
		if m.bug == "Cleaned is valid in any epoch" {
			e = w.epoch
		}
		return w.commit(func(s *lock.Service, g *lock.Group) lock.Result {
			return s.Cleaned(g, cluster.Epoch(e), run{n, x.cleanAt.inc}.holder())
		})
	}},
	{"is recorded as off", func(m *fenceModel, w *fenceWorld, n uint8, x *fenceNode) bool {
		r := run{n, x.confirmed}
		if m.bug == "a confirmation is valid for later runs" {
			r.inc = w.admitted[n]
		}
		return x.confirmed != 0 && w.commit(func(s *lock.Service, _ *lock.Group) lock.Result { s.PoweredOff(r.holder()); return lock.Accepted })
	}},
	{"applies a spec with a disk", func(m *fenceModel, w *fenceWorld, _ uint8, _ *fenceNode) bool {
		// A node applies the log in order, so a tenure that an earlier Grant has ended never gets the disk.
		h := &w.node[w.holder.node]
		h.hasDisk = h.starting && h.begun == w.epoch
		return !w.required && w.commit(func(s *lock.Service, _ *lock.Group) lock.Result {
			s.Required = m.bug == "a running holder is not marked"
			s.Require(true)
			return lock.Accepted
		})
	}},
}

func (m *fenceModel) grant(w *fenceWorld, n uint8, force bool) bool {
	c := lock.Grant{Epoch: cluster.Epoch(w.epoch), To: run{n, w.admitted[n]}.holder(), Promises: w.promises()}
	if m.bug == "a confirmation replaces the promises" && w.node[w.holder.node].confirmed >= w.holder.inc {
		c.Promises = w.majority()
	}
	// An operator forces only a service whose lease has ended. Its mount may remain.
	return w.epoch < m.epochs && (!force || c.Promises != nil) && w.commit(func(s *lock.Service, g *lock.Group) lock.Result {
		if m.bug == "a Grant does not wait" && !force || m.bug == "force does not wait" && force {
			s.Unclean = lock.Holder{}
		}
		if open := g.Attempts; m.bug == "a target may be granted" {
			g.Attempts = nil
			defer func() { g.Attempts = open }()
		}
		if force {
			return s.Force(g, lock.ForceGrant{Grant: lock.Grant{Epoch: c.Epoch, To: c.To}, Off: true})
		}
		return s.Grant(g, c)
	})
}

const (
	splitBrain   = "both nodes serve"
	mountedTwice = "the disk is mounted twice"
	mutualFence  = "each node may power off the other"
	shotServing  = "a node is powered off while it holds the lease"
)

func (m *fenceModel) broken(w *fenceWorld) string {
	a, b := &w.node[1], &w.node[2]
	switch {
	case a.serving && b.serving:
		return splitBrain
	case a.mounted && b.mounted && m.agent != lying:
		return mountedTwice
	case w.attempts[1].id != 0 && w.attempts[2].id != 0, a.agent == agentOff && b.agent == agentOff:
		return mutualFence
	case w.shotWhileServing:
		return shotServing
	}
	return ""
}

// explore searches breadth-first until broken reports a violation, and returns the events that lead to it.
func (m *fenceModel) explore(broken func(*fenceWorld) string) (violation string, trace []string, states int) {
	first := fenceWorld{epoch: 1, holder: run{1, 1}, admitted: [3]uint8{0, 1, 1}, node: [3]fenceNode{{}, {inc: 1, granted: 1}, {inc: 1}}}
	if !m.late {
		first.required, first.unclean = true, first.holder
	}
	type reached struct {
		w           fenceWorld
		from        int32
		event, node uint8
	}
	events := slices.Concat(nodeEvents, agentEvents, logEvents)
	all, seen, w := []reached{{w: first}}, map[fenceWorld]struct{}{first: {}}, new(fenceWorld)
	for i := 0; i < len(all); i++ {
		if violation = broken(&all[i].w); violation != "" {
			for at := all[i]; at.node != 0; at = all[at.from] {
				trace = slices.Insert(trace, 0, fmt.Sprintf("%c %s", 'A'+at.node-1, events[at.event].name))
			}
			break
		}
		for e := range events {
			for n := uint8(1); n <= 2; n++ {
				if *w = all[i].w; !events[e].do(m, w, n, &w.node[n]) || *w == all[i].w {
					continue
				}
				if _, old := seen[*w]; !old {
					seen[*w] = struct{}{}
					all = append(all, reached{*w, int32(i), uint8(e), n})
				}
			}
		}
	}
	return violation, trace, len(all)
}

func TestNoFenceAgentCausesSplitBrain(t *testing.T) {
	for name, m := range map[string]fenceModel{
		"an agent that works, fails or hangs": {agent: honest, late: true},
		"off without effect":                  {agent: careless},
		"a false status":                      {agent: lying},
	} {
		t.Run(name, func(t *testing.T) {
			m.epochs, m.starts, m.requests = 3, 1, 1
			if bound(1) > 1 {
				m.epochs, m.starts, m.requests = 4, 2, 2
			}
			violation, trace, states := m.explore(m.broken)
			t.Logf("%d states", states)
			if violation != "" {
				t.Errorf("%s after: %s", violation, strings.Join(trace, "; "))
			}
		})
	}
}

// The model must be able to show what fencing achieves, and what a false status costs.
func TestTheFenceModelReachesTakeovers(t *testing.T) {
	for name, x := range map[string]struct {
		agent agentKind
		goal  func(*fenceWorld) bool
	}{
		"after a fence":       {honest, func(w *fenceWorld) bool { return w.node[2].mounted && w.node[1].off && w.node[2].attempt != 0 }},
		"after a cleanup":     {honest, func(w *fenceWorld) bool { return w.node[2].mounted && !w.node[1].crashed }},
		"with a false status": {lying, func(w *fenceWorld) bool { return w.node[2].mounted && w.node[1].mounted }},
	} {
		m := fenceModel{agent: x.agent, epochs: 2, requests: 1}
		if got, _, _ := m.explore(func(w *fenceWorld) string { return map[bool]string{true: name}[x.goal(w)] }); got == "" {
			t.Errorf("no takeover %s", name)
		}
	}
}

func TestTheFenceModelFindsPlantedMistakes(t *testing.T) {
	for _, x := range []struct {
		fenceModel
		want string
	}{
		{fenceModel{bug: "a Grant does not wait"}, mountedTwice},
		{fenceModel{bug: "force does not wait"}, mountedTwice},
		{fenceModel{bug: "a running holder is not marked", late: true}, mountedTwice},
		{fenceModel{bug: "Cleaned does not wait for the runner"}, mountedTwice},
		{fenceModel{bug: "Cleaned is valid in any epoch"}, mountedTwice},
		{fenceModel{bug: "a new run does not look for leftovers", starts: 1}, mountedTwice},
		{fenceModel{bug: "a confirmation is valid for later runs", starts: 1}, mountedTwice},
		{fenceModel{bug: "no status query", agent: careless, requests: 1}, mountedTwice},
		{fenceModel{bug: "a confirmation replaces the promises", agent: lying, requests: 1}, splitBrain},
		{fenceModel{bug: "a request needs no promises", requests: 1}, shotServing},
		{fenceModel{bug: "a target may be granted", requests: 1}, shotServing},
		{fenceModel{bug: "a new leader closes running attempts", requests: 1}, shotServing},
		{fenceModel{bug: "a target may fence", requests: 2}, mutualFence},
	} {
		t.Run(x.bug, func(t *testing.T) {
			x.epochs = 3
			got, trace, _ := x.explore(x.broken)
			t.Log(strings.Join(trace, "; "))
			if got != x.want {
				t.Errorf("the model found %q, want %q", got, x.want)
			}
		})
	}
}
