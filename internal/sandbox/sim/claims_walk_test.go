package sim

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"hash/fnv"
	"maps"
	"reflect"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
)

// The files claims_*_test.go are described in docs/internals/claims-test.md.

var (
	claimsSeed   = flag.Uint64("claims.seed", 1, "the first seed of TestEveryClaimComesTrue")
	claimsStates = flag.Int("claims.states", 250, "it runs seeds until it has visited this many distinct states")
	claimsTrace  = flag.Bool("claims.trace", false, "print the simulator's transcript with each contradiction")
)

const (
	stepsPerSeed = 30
	// settleFor exceeds the slowest reactions to a fault: to the loss of the witness, and to isolation.
	settleFor = 8 * time.Second
	// returnWithin is how long a service may take to return.
	returnWithin = 20 * time.Second
	// coldStart exceeds cold_start_wait.
	coldStart = 3 * time.Minute
)

// A tally counts what the walks have visited and acted on.
type tally struct {
	counts         map[string]int
	distinct       map[uint64]bool
	contradictions map[string][]uint64 // the seeds, by kind
}

func newTally() *tally {
	return &tally{counts: map[string]int{}, distinct: map[uint64]bool{}, contradictions: map[string][]uint64{}}
}

func TestEveryClaimComesTrue(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(1000))
	sum, seed := newTally(), *claimsSeed
	for ; len(sum.distinct) < *claimsStates; seed++ {
		newWalk(t, seed, sum).run()
		if seed%100 == 0 {
			t.Logf("seed %d: %d distinct states", seed, len(sum.distinct))
		}
	}
	t.Logf("seeds %d to %d: %d states, of which %d are distinct", *claimsSeed, seed-1, sum.counts["states"], len(sum.distinct))
	for _, name := range slices.Sorted(maps.Keys(sum.counts)) {
		t.Logf("%8d %s", sum.counts[name], name)
	}
	for _, kind := range slices.Sorted(maps.Keys(sum.contradictions)) {
		t.Errorf("these seeds contradict %q: %v", kind, sum.contradictions[kind])
	}
}

// A fork must leave no trace, and a seed must always take the same path.
func TestAForkOfAClaimsWalkLeavesNoTrace(t *testing.T) {
	for _, seed := range []uint64{1, 2, twoSitesEvery} {
		var ends [2]string
		for i := range ends {
			k := newWalk(t, seed, newTally())
			k.d.inSession(t, k.start)
			for range 6 {
				if k.base = takeCheckpoint(k.d); i == 1 {
					k.fork(func(s *session) { k.step(s); k.step(s) })
				}
				k.d.inSession(t, k.step)
			}
			ends[i] = fmt.Sprint(k.history, k.d.sites[0].res.Hash)
		}
		if ends[0] != ends[1] {
			t.Errorf("seed %d:\nwithout forks: %s\nwith forks:    %s", seed, ends[0], ends[1])
		}
	}
}

// A walk takes one deployment through random faults, repairs and commands.
type walk struct {
	*tally
	t        *testing.T
	seed     uint64
	d        *deployment
	history  []string
	base     *checkpoint // of the state that is being judged
	shown    []*api.Status
	ask      *machine // for the full status; nil: a random node
	reported map[string]bool
}

func newWalk(t *testing.T, seed uint64, sum *tally) *walk {
	return &walk{tally: sum, t: t, seed: seed, d: newDeployment(seed), reported: map[string]bool{}}
}

func (k *walk) run() {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case violation:
			k.expect("the protocol", false, r.text)
		default:
			panic(r)
		}
	}()
	next := k.start
	for range stepsPerSeed {
		var claims *claims
		k.d.inSession(k.t, func(s *session) {
			next(s)
			claims = k.collect(s)
		})
		if next = k.step; claims != nil && k.countState() {
			k.judge(claims)
		}
		k.d.rng.Uint64() // so that the next step is not the command of the last fork
	}
}

func (k *walk) start(s *session) {
	k.d.text = k.d.render(k.d.services)
	for _, c := range k.d.sites {
		c.found()
	}
	s.runUntil(returnWithin, func() bool {
		return !slices.ContainsFunc(k.d.machines, func(m *machine) bool { return !m.core.Joined() })
	})
	for _, c := range k.d.sites {
		c.order(c.leader(), &state.Command{Who: "operator", SpecApply: c.compile(k.d.text)})
	}
	s.runFor(time.Second)
	k.d.sites[0].testFences("")
	for _, m := range k.d.machines { // like a member that has run for a while, it knows the others after a restart
		m.snap, m.snapAt = m.core.State().Snapshot(), m.raft.applied
	}
	k.settle(s)
}

// settle waits until the cluster has reacted, and its log has been quiet for a moment.
func (k *walk) settle(s *session) {
	entries := func() (n int) {
		for _, c := range k.d.sites {
			n += int(c.script.newest().LastDecision)
		}
		return n
	}
	s.runFor(time.Duration(len(k.d.sites))*settleFor - 2*time.Second)
	for before, rounds := -1, 0; before != entries() && rounds < 10; rounds++ {
		before = entries()
		s.runFor(2 * time.Second)
	}
}

// fork runs f on the state that is being judged, and then restores that state.
func (k *walk) fork(f func(*session)) {
	steps := len(k.history)
	k.note("FORK")
	k.d.inSession(k.t, f)
	k.base.restore()
	k.history = k.history[:steps]
	k.counts["forks"]++
}

func (k *walk) note(words ...any) {
	k.history = append(k.history, strings.TrimSpace(fmt.Sprintln(words...)))
	k.d.sites[0].log(nil, "==== %v", words)
}

// expect counts a claim that was acted on, and records a contradiction.
func (k *walk) expect(claim string, holds bool, details ...any) bool {
	if k.counts["claim: "+claim]++; holds || k.reported[claim] {
		return holds
	}
	k.reported[claim] = true
	text := fmt.Sprintf("-claims.seed %d -claims.states 1: %s  spec: %q\n  faults: %s\n  steps: %s", k.seed, fmt.Sprintln(details...), k.d.services, k.d.faults(), strings.Join(k.history, "; "))
	for _, st := range k.shown {
		text += "\n  " + describe(st)
	}
	if trace := k.d.sites[0].trace; *claimsTrace {
		text += "\n" + strings.Join(trace[max(0, len(trace)-400):], "\n")
	}
	k.t.Logf("%q is contradicted: %s", claim, text)
	k.contradictions[claim] = append(k.contradictions[claim], k.seed)
	return false
}

// describe is a status without times, epochs and positions.
func describe(st *api.Status) string {
	text := fmt.Sprintf("status on %s (leader %s):", st.Node, st.Cluster.Leader)
	for _, v := range st.Services {
		text += fmt.Sprintf(" {%s %s %s%v %s%v %q}", v.Name, v.State, v.Active, v.InSync, v.Protection, v.ProtectionReasons, v.IfActiveFails)
	}
	return text
}

// countState identifies a state by its members, its spec, its faults and the placement in its log. It reports whether the state is new.
func (k *walk) countState() bool {
	id := fnv.New64a()
	fmt.Fprint(id, k.d.text, k.d.faults())
	for _, c := range k.d.sites {
		st := c.script.newest()
		for i, m := range st.Members {
			fmt.Fprint(id, m.Name, m.Drained, c.hosts[i] == c.leader())
		}
		for _, s := range st.Services {
			l := &s.Lock
			fmt.Fprint(id, k.d.servedBy(s.Name), l.Holder.Node, l.InSync, l.Sticky, l.Held, l.Ticket.Phase, s.Side.Excluded, s.Stopped, s.PausedUntil != 0, len(s.Avoids), len(s.Moves))
		}
	}
	isNew := !k.distinct[id.Sum64()]
	k.distinct[id.Sum64()] = true
	if k.counts["states"]++; !isNew {
		return false
	}
	k.counts[fmt.Sprint("states with sites: ", len(k.d.sites))]++
	kinds := map[string]bool{}
	for _, s := range k.d.services {
		kinds["a service of kind "+s.kind] = true
	}
	for _, f := range k.d.faults() {
		kinds["the fault "+f.kind] = true
	}
	for kind := range kinds {
		k.counts["states with "+kind]++
	}
	return true
}

// A fault is something that is wrong with a deployment.
type fault struct {
	kind, where string
	repair      happening
}

func (f fault) String() string { return f.kind + ":" + f.where }

// A happening changes the machines. Its text is in the language of hanode simulate, or "" if that has no words for it.
type happening struct {
	text  string
	apply func()
}

func (d *deployment) faults() (all []fault) {
	add := func(present bool, kind, where, text string, repair func()) {
		if present {
			all = append(all, fault{kind, where, happening{text, repair}})
		}
	}
	for _, m := range d.machines {
		add(!m.up, "off", m.name, m.name+" returns", m.start)
		add(m.slowDisk, "slow-disk", m.name, "", func() { m.slowDisk = false })
		for _, o := range m.at.machines[m.i:] {
			add(!m.w.conn(m.i, o.i), "partition", m.name+"-"+o.name, "heal", func() { m.w.script.apply(step{verb: heals}) })
		}
		for _, s := range d.services {
			add(m.broken[s.name], "broken", s.name+"@"+m.name, "", func() { delete(m.broken, s.name) })
			v := m.replica(s.name)
			add(v != nil && v.fs.failed, "failed-disk", s.name+"@"+m.name, "", func() { v.fs.failed = false })
			add(m.runs(s.name) && m.async[s.name] != (s.mode == "async"), "pending-mode", s.name, "", func() {
				m.step(decide.Lapsed{Service: v.no, Epoch: v.leads})
			})
		}
	}
	add(d.wanDown, "wan", "", "", func() { d.wanDown = false })
	add(d.arbiterDown, "arbiter", "", "", func() { d.arbiterDown = false })
	add(d.sites[0].fenceInDoubt(), "fence-device", "", "", func() { d.sites[0].testFences("") })
	for _, c := range d.sites {
		add(c.lacksSpec(), "pending-spec", c.name, "", c.copySpec)
	}
	return all
}

func (c *datacenter) lacksSpec() bool {
	return c.nextSpec != nil && !bytes.Equal(c.script.newest().Spec.Source, c.nextSpec.Source)
}

// copySpec brings the newest spec to a site.
func (c *datacenter) copySpec() {
	if h, apply := c.leader(), *c.nextSpec; h != nil {
		apply.Base = h.core.State().Spec.N
		c.order(h, &state.Command{Who: "operator", SpecApply: &apply})
	}
}

// step makes one random change. The more faults there are, the likelier it is a repair.
func (k *walk) step(s *session) {
	d := k.d
	switch faults := d.faults(); {
	case d.rng.IntN(4) < len(faults):
		f := anyOf(d.rng, faults...)
		k.note("repair", f)
		at := d.sites[0]
		if name, _, _ := strings.Cut(f.where, "-"); f.repair.text != "" {
			at = d.named(name).at
		}
		k.suffer(s, at, f.repair)
	case d.rng.IntN(4) == 0 && slices.ContainsFunc(d.machines, (*machine).isLiveNode):
		c := k.randomCommand()
		_, err := k.runCommand(s, c, false)
		k.note(c.text, "on", c.on.name, "ok:", err == nil)
		k.settle(s)
	default:
		m := anyOf(d.rng, d.machines...)
		k.suffer(s, m.at, k.randomFault(s, m))
	}
}

func (k *walk) randomFault(s *session, m *machine) happening {
	d, script := k.d, m.w.script
	for {
		other, service := anyOf(d.rng, m.at.machines...), anyOf(d.rng, d.services...).name
		var e happening
		kind := anyOf(d.rng, "kill", "kill", "kill", "cut", "cut", "isolate", "break", "break", "slow disk", "fail disk", "restart daemon", "power cycle", "fence", "wan", "arbiter", "kill site", "wait")
		switch v := m.replica(service); {
		case kind == "kill" && m.up:
			e = happening{m.name + " dies", m.powerOff}
		case kind == "cut" && other != m:
			e = happening{"cut " + m.name + " " + other.name, func() { script.cut(m.i, other.i) }}
		case kind == "isolate":
			e = happening{"isolate " + m.name, func() { script.apply(step{verb: isolates, member: m.i}) }}
		case kind == "break" && m.isNode():
			e.apply = func() { m.broken[service] = true }
		case kind == "slow disk" && v != nil:
			e.apply = func() { m.slowDisk = true }
		case kind == "fail disk" && v != nil && !v.fs.failed && len(script.newest().Compiled().Service(service).Volumes) > 0:
			e.apply = func() { v.failFileSystem(24 * time.Hour) }
		case kind == "restart daemon" && m.isLiveNode():
			e.apply = func() { m.crash(); m.start() }
		case kind == "power cycle" && d.rng.IntN(3) == 0:
			e = m.at.powerCycle(s)
		case kind == "fence" && strings.Contains(d.text, "fence_device"):
			e.apply = func() { d.sites[0].testFences("no response") }
		case kind == "wan" && len(d.sites) > 1:
			e.apply = func() { d.wanDown = true }
		case kind == "arbiter" && d.registers != nil:
			e.apply = func() { d.arbiterDown = true }
		case kind == "kill site" && len(d.sites) > 1:
			e = happening{"all die", func() { m.at.each((*machine).powerOff) }}
		case kind == "wait" && m.at.leader() == nil: // until recover is offered
			e.apply = func() { s.runFor(time.Minute) }
		default:
			continue
		}
		if e.text != "" {
			k.note(e.text)
		} else {
			k.note(kind, m.name, service)
		}
		return e
	}
}

func (c *datacenter) powerCycle(s *session) happening {
	return happening{"all die 1s all return", func() {
		c.each((*machine).powerOff)
		s.runFor(time.Second)
		c.each((*machine).start)
	}}
}

func (c *datacenter) each(f func(*machine)) {
	for _, m := range c.machines {
		f(m)
	}
}

// An operatorCommand is a request and the node that receives it.
type operatorCommand struct {
	api.Command
	on       *machine
	text     string
	services []serviceConfig // after an apply
}

func (k *walk) randomCommand() operatorCommand {
	d := k.d
	on := anyOf(d.rng, where(d.machines, (*machine).isLiveNode)...)
	node, service := anyOf(d.rng, where(on.at.machines, (*machine).isNode)...).name, anyOf(d.rng, d.services...).name
	move := api.MoveRequest{Service: service}
	all := []api.Command{api.OpSwitchover.Command(move), api.OpSwitchover.Command(move), api.OpFailover.Command(move), api.OpFailback.Command(move),
		api.OpDrain.Command(api.MemberRequest{Name: node}), api.OpPause.Command(api.PauseRequest{Service: service}),
		api.OpService.Command(anyOf(d.rng, api.ServiceRequest{Service: service, Action: "stop"}, api.ServiceRequest{Service: service, Action: "avoid", Node: node})),
		api.OpApply.Command(api.ApplyRequest{}), api.OpApply.Command(api.ApplyRequest{})}
	if d.servedBy(service) == nil {
		force := api.ForceRequest{Service: service, To: node, AcceptLoss: true}
		for _, m := range where(on.at.machines, func(m *machine) bool { return !m.up }) {
			force.VerifiedOff = append(force.VerifiedOff, m.name)
		}
		all = append(all, api.OpForce.Command(force), api.OpForce.Command(force))
	}
	if len(d.sites) > 1 {
		all = append(all, slices.Repeat([]api.Command{api.OpSiteSwitchover.Command(api.SiteMoveRequest{Service: service})}, 4)...)
	}
	all = append(all, slices.Repeat(undoCommands(on.core.State(), on.wall()), 6)...)
	c := operatorCommand{Command: anyOf(d.rng, all...), on: on}
	if c.Op != api.OpApply.Operation {
		c.text = fmt.Sprint(c.Op.Name, strings.Fields(strings.NewReplacer(time.Time{}.String(), "", "0", "", "false", "", "[]", "", "{", "", "}", "").Replace(fmt.Sprint(c.Request))))
		return c
	}
	c.services = slices.Clone(d.services)
	sv := &c.services[0]
	if len(d.sites) == 1 {
		sv = &c.services[d.rng.IntN(len(c.services))]
	}
	if (sv.kind == "volume" || sv.kind == "async") && d.rng.IntN(2) == 0 {
		sv.mode = anyOf(d.rng, "sync", "async")
	} else if nodes := d.chooseNodes(); len(d.sites) == 1 || len(nodes) >= len(sv.nodes) {
		sv.nodes = nodes
	}
	c.Request, c.text = api.ApplyRequest{Text: d.render(c.services)}, fmt.Sprint("apply ", sv.name, sv.nodes, sv.mode)
	return c
}

// undoCommands end the restrictions that operators and the failover limit have set.
func undoCommands(st *state.State, now int64) (all []api.Command) {
	add := func(applies bool, c api.Command) {
		if applies {
			all = append(all, c)
		}
	}
	for _, m := range st.Members {
		add(m.Drained, api.OpUndrain.Command(api.MemberRequest{Name: m.Name}))
	}
	for _, s := range st.Services {
		add(s.PausedUntil > now, api.OpResume.Command(api.PauseRequest{Service: s.Name}))
		add(s.Stopped, api.OpService.Command(api.ServiceRequest{Service: s.Name, Action: api.ActionStart}))
		add(len(s.Avoids) > 0, api.OpService.Command(api.ServiceRequest{Service: s.Name, Action: api.ActionAllow}))
		add(len(s.Moves) >= st.Compiled().MaxFailovers || s.Lock.Held, api.OpService.Command(api.ServiceRequest{Service: s.Name, Action: api.ActionClear}))
	}
	return all
}

func (k *walk) runCommand(s *session, c operatorCommand, plan bool) (*api.Outcome, error) {
	d := k.d
	if c.services != nil && len(d.sites) > 1 { // the copying of specs between sites is a model
		if text := d.render(c.services); !plan && d.accepts(text) && c.on.at.leader() != nil {
			d.services, d.text = c.services, text
			for _, site := range d.sites {
				site.nextSpec = site.compile(text)
			}
			c.on.at.copySpec()
		}
		return new(api.Outcome), nil
	}
	r := addressable(reflect.ValueOf(c.Request))
	r.FieldByName("Who").SetString("operator")
	r.FieldByName("Plan").SetBool(plan)
	answer, err := request(s, c.on, func(ctx context.Context, n *apiNode) (any, error) { return c.Op.Invoke(ctx, n, r.Interface(), nil) })
	if text := string(c.on.w.script.newest().Spec.Source); c.services != nil && text == d.render(c.services) {
		d.services, d.text = c.services, text
	}
	out, _ := answer.(*api.Outcome)
	return out, err
}
