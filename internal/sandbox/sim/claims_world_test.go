package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/daemon/preflight"
)

// A deployment is the ground truth of the claims test: one or two sites, their machines and their faults.
type deployment struct {
	rng      *rand.Rand
	sites    []*datacenter
	machines []*machine
	profile  string
	services []serviceConfig
	text     string // the newest spec

	wanDown, arbiterDown bool
	registers            map[string]*ticket.Register // by service; nil without an arbiter

	session *session
}

// datacenter is one site of a deployment.
type datacenter struct {
	site // the methods that only random runs call
	*world
	d        *deployment
	name     string
	machines []*machine
	nextSpec *state.SpecApply // after a change with two sites
}

// machine models the runner and the volume servers of a member.
type machine struct {
	*host
	at       *datacenter
	broken   map[string]bool  // services that cannot run here
	slowDisk bool             // its replicas do not catch up
	async    map[string]bool  // the mode with which each tenure began
	fedAt    map[string]int64 // when each replica last matched the other site's
	heard    map[string]int64 // when each remote node was last connected
	heldFar  map[string]bool  // the services that the other site last said it owns
	finished []decide.OrderDone

	unverified bool // its verification as a standby has not finished
}

type serviceConfig struct {
	name, kind, mode string
	nodes            []string
	options          string
}

var (
	topologies   = []string{"a b w", "a b w", "a b w", "a b w", "a b w", "a b w", "a b c", "a b c", "a b c w", "a b c w w2", "a b"}
	serviceKinds = []string{"cold", "volume", "volume", "async", "memory", "hot", "fenced", "everywhere", "exclusive"}
)

const (
	withRemote       = "remote \"lyon\" {}\n"
	withSiteFailover = "site_failover = \"automatic\"\nmax_loss = \"30s\"\nsite_timeout = \"5s\"\n"
	withFailback     = "failback = \"automatic\"\nfailback_after = \"1s\"\n"
)

func anyOf[T any](r *rand.Rand, all ...T) T { return all[r.IntN(len(all))] }

// twoSitesEvery is the share of seeds with a second site, whose states cost several times as much.
const twoSitesEvery = 12

func newDeployment(seed uint64) *deployment {
	d := &deployment{rng: rand.New(rand.NewPCG(seed, 0x636c61696d)), profile: "wan"}
	if seed%twoSitesEvery == 0 {
		d.addSite("paris", "a b w")
		d.addSite("lyon", anyOf(d.rng, "x", "x y wl"))
		if d.rng.IntN(2) == 0 {
			d.registers = map[string]*ticket.Register{}
		}
	} else if d.addSite("paris", anyOf(d.rng, topologies...)); d.rng.IntN(16) == 0 {
		d.profile = "normal"
	}
	for d.chooseServices(); !d.accepts(d.render(d.services)); {
		d.chooseServices()
	}
	return d
}

func (d *deployment) accepts(text string) bool {
	return !slices.ContainsFunc(d.sites, func(c *datacenter) bool { return c.compile(text) == nil })
}

func (d *deployment) addSite(name, members string) {
	w := newWorld(Options{Drift: 100, Trace: *claimsTrace}, d.rng)
	c := &datacenter{world: w, d: d, name: name}
	w.site, w.wallBase, w.minTimer = c, bubbleEpoch.UnixMilli(), 50*time.Millisecond
	w.lastOp = uint64(len(d.sites)) << 32
	newScript(context.Background(), w, nil)
	for _, name := range strings.Fields(members) {
		h := w.newHost(name, cluster.RoleNode)
		if h.wallOff = 0; name[0] == 'w' {
			h.role = cluster.RoleWitness
		}
		m := &machine{host: h, at: c, broken: map[string]bool{}, async: map[string]bool{}, fedAt: map[string]int64{}, heard: map[string]int64{}, heldFar: map[string]bool{}}
		h.daemon = m
		w.hosts, c.machines, d.machines = append(w.hosts, h), append(c.machines, m), append(d.machines, m)
	}
	d.sites = append(d.sites, c)
}

func (d *deployment) chooseServices() {
	d.services = nil
	for i, name := range []string{"db", "web", "app"}[:anyOf(d.rng, 1, 2, 2, 3)] {
		s := serviceConfig{name: name, kind: anyOf(d.rng, serviceKinds...), mode: anyOf(d.rng, "sync", "sync-on-fsync"), nodes: d.chooseNodes()}
		if s.kind == "async" {
			s.mode = "async"
		}
		if s.kind != "everywhere" && s.kind != "exclusive" {
			s.options = anyOf(d.rng, "", "", "", "", "", `failover = "manual"`, `approvers = ["operator"]`, `witness_lost = "hold"`, withFailback) + "\n"
			s.options += anyOf(d.rng, "", "", "", "", "load = 60", "load = 60\npriority = 90") + "\n"
			if i > 0 {
				s.options += anyOf(d.rng, "", "", "", `requires = ["db"]`, `apart = ["db"]`, `after = ["db"]`) + "\n"
			}
		}
		if len(d.sites) > 1 && (i == 0 || d.rng.IntN(3) > 0) {
			s.options += withRemote
			if d.registers != nil {
				s.options += withSiteFailover
			}
		}
		d.services = append(d.services, s)
	}
}

func (d *deployment) chooseNodes() (names []string) {
	for _, m := range d.sites[0].machines {
		if m.isNode() {
			names = append(names, m.name)
		}
	}
	d.rng.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	return names[:len(names)-d.rng.IntN(8)/7]
}

func (d *deployment) render(services []serviceConfig) string {
	list := func(names []string) string { return `["` + strings.Join(names, `", "`) + `"]` }
	text, fenced := fmt.Sprintf("cluster {\nprofile = %q\n}\n", d.profile), []string{}
	for _, s := range services {
		body, process := s.options, ""
		switch s.kind {
		case "volume", "async":
			body += fmt.Sprintf("volume \"data\" {\npath = \"/srv/%s\"\nmode = %q\n}\n", s.name, s.mode)
		case "memory":
			body += "memory \"m\" {\nsize = \"4KiB\"\n}\n"
		case "hot":
			process = "standby = \"hot\"\npromote = [\"/bin/true\"]\n"
		case "fenced":
			body, fenced = body+"fence = \"required\"\n", append(fenced, s.nodes...)
		case "everywhere":
			body += "run = \"everywhere\"\n"
		case "exclusive":
			body += "run = \"everywhere\"\non_partition = \"stop\"\n"
		}
		text += fmt.Sprintf("service %q {\nnodes = %s\n%sprocess \"p\" {\nstart = [\"/bin/true\"]\n%s}\n}\n", s.name, list(s.nodes), body, process)
	}
	for _, node := range slices.Compact(slices.Sorted(slices.Values(fenced))) {
		text += fmt.Sprintf("fence_device \"pdu-%s\" {\nagent = \"fence_dummy\"\nnodes = [%[1]q]\n}\n", node)
	}
	return text
}

// compile returns the command that applies a spec at this site, or nil if the spec is invalid.
func (c *datacenter) compile(text string) *state.SpecApply {
	var members []spec.Member
	for _, m := range c.d.machines {
		if m.at == c {
			members = append(members, spec.Member{Name: m.name, Role: m.role, Site: c.name})
		} else if m.isNode() {
			members = append(members, spec.Member{Name: m.name, Role: cluster.RoleGuest, Site: m.at.name})
		}
	}
	source := []byte(text)
	if c != c.d.sites[0] {
		source = fmt.Appendf(nil, "cluster {\nprofile = %q\n}\n", c.d.profile)
		for _, s := range c.d.services {
			if strings.Contains(s.options, "remote") {
				source = append(append(source, spec.Blocks(text)[s.name]...), '\n')
			}
		}
	}
	parsed, problems := spec.Parse("test.hcl", source, spec.WithMembers(members...), spec.AtSite(c.name), spec.WithArbiter(c.d.registers != nil))
	if len(problems) > 0 {
		return nil
	}
	if refused, _ := spec.CheckScopes(parsed); len(refused) > 0 {
		return nil
	}
	return &state.SpecApply{Source: source, Compiled: must(parsed.Encode())}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// found writes the first log of a site, and starts its members.
func (c *datacenter) found() {
	enter := func(cmd state.Command) {
		cmd.At, cmd.Who = c.wallBase, "operator"
		c.raft.log = append(c.raft.log, entry{data: cmd.Encode()})
	}
	enter(state.Command{Init: &state.Init{ClusterID: c.name, Name: c.name, Level: state.FeatureLevel}})
	var voters entry
	for i, m := range c.machines {
		add := state.MemberAdd{Member: m.member()}
		if i > 0 {
			add.TokenHash = []byte(m.name)
			enter(state.Command{TokenCreate: &state.Token{Hash: add.TokenHash, Role: m.role, Until: 1 << 60}})
		}
		enter(state.Command{MemberAdd: &add})
		if i < (len(c.machines)-1)|1 && (i == 0 || len(c.machines) > 2) {
			voters.voters, voters.hosts = append(voters.voters, m.serverID()), append(voters.hosts, i)
		}
	}
	c.raft.log, c.raft.voters = append(c.raft.log, voters), voters.hosts
	for _, m := range c.remoteNodes() {
		enter(state.Command{TokenCreate: &state.Token{Hash: []byte(m.name), Role: cluster.RoleGuest, Site: m.at.name, Until: 1 << 60}})
		enter(state.Command{GuestSet: &state.GuestSet{TokenHash: []byte(m.name), Guest: state.Guest{ID: m.id, Name: m.name}}})
		enter(state.Command{GuestSet: &state.GuestSet{Guest: state.Guest{ID: m.id, Inc: 1, Level: state.FeatureLevel, Version: "sim"}}})
	}
	if c.d.registers != nil {
		enter(state.Command{ArbiterSet: &state.Arbiter{ID: "arbiter"}})
	}
	c.growLinks()
	for i, h := range c.hosts {
		for j := range c.hosts {
			c.link(i, j).loss, c.link(i, j).dup = 0, 0
		}
		h.raft.stored = len(c.raft.log)
		h.start()
	}
	c.after(0, c.raftLoop)
	c.after(0, c.machineLoop)
}

func (c *datacenter) remoteNodes() []*machine {
	return where(c.d.machines, func(m *machine) bool { return m.at != c && m.isNode() })
}

func where[T any](all []T, keep func(T) bool) (out []T) {
	for _, x := range all {
		if keep(x) {
			out = append(out, x)
		}
	}
	return out
}

func (d *deployment) named(name string) *machine {
	return d.machines[slices.IndexFunc(d.machines, func(m *machine) bool { return m.name == name })]
}

func (m *machine) isNode() bool       { return m.role == cluster.RoleNode }
func (m *machine) isUp() bool         { return m.up }
func (m *machine) isLiveNode() bool   { return m.up && m.isNode() }
func (m *machine) powerOff()          { m.w.script.apply(step{verb: dies, member: m.i}) }
func (m *machine) stop()              { clear(m.heard); clear(m.heldFar) }
func (m *machine) noteChanges()       {}
func (*datacenter) isCoarse() bool    { return false }
func (*datacenter) declaredOff() bool { return false }
func (*datacenter) started(*host)     {}
func (*datacenter) wrote()            {}
func (*datacenter) serves(*host)      {}
func (*datacenter) respec(*host)      {}

func (c *datacenter) transcript(who string) (*world, string) { return c.d.sites[0].world, who }

// ticketChanged restarts the site's own record of acknowledged writes. The judge follows them across sites.
func (c *datacenter) ticketChanged(s *state.Service, cmd *state.Command) {
	if c.top[s.No].Ticket.Elsewhere() && s.Lock.Ticket.Holds() {
		c.acked(s.No).ops = nil
		for _, member := range cmd.Ticket.With {
			c.acked(c.script.newest().ServiceByName(member.Service).No).ops = nil
		}
	}
}

func (m *machine) reaches(o *machine) bool {
	return m.up && o.up && (m.at == o.at && m.w.conn(m.i, o.i) || m.at != o.at && !m.at.d.wanDown)
}

const machineTick = 400 * time.Millisecond

func (c *datacenter) machineLoop() {
	c.after(machineTick, c.machineLoop)
	for _, m := range c.machines {
		if !m.isLiveNode() {
			continue
		}
		for i := 0; m.up && i < len(m.core.State().Services); i++ {
			m.tend(&m.core.State().Services[i])
		}
		for _, far := range where(c.remoteNodes(), m.reaches) {
			m.heard[far.name] = c.t
			for _, s := range far.core.State().Services {
				m.heldFar[s.Name] = far.w.top[s.No].Ticket.Holds()
			}
		}
	}
	c.replicateOnce(6)
	if c.lacksSpec() && !c.d.wanDown && slices.ContainsFunc(c.remoteNodes(), (*machine).isUp) {
		c.copySpec()
	}
}

// tend does for one service what the runner and the volume server do continuously.
func (m *machine) tend(s *state.Service) {
	sv := m.core.State().Compiled().Service(s.Name)
	v := m.volume(s.No)
	if v.disk = len(v.ops); v.leads != 0 && s.Lock.Data {
		m.holdBack(s)
		m.feedRemotes(s)
		for _, n := range (s.Lock.InSync &^ s.Lock.Eligible).Without(no(m.i)).List() { // the spec has removed it
			v.tell(cluster.Run{Member: n}, &stream{dead: true})
		}
	} else if v.fs.remounted {
		v.reportOwn()
	}
	now := decide.Health{Service: s.No, Unverified: m.unverified, Unhealthy: m.broken[s.Name], Ready: !m.broken[s.Name] && !(s.Stopped && sv.Run == "everywhere")}
	if was := m.w.script.health[onHost{m.i, s.No}]; now != was || now.Unhealthy {
		m.w.script.health[onHost{m.i, s.No}] = now
		if now.Unhealthy && m.gate(s.No).open {
			now.GaveUp, now.Then = "the program exited", "failover"
		}
		m.recordReady(s)
		m.step(now)
	}
}

// holdBack selects the standbys that cannot catch up with this active node.
func (m *machine) holdBack(s *state.Service) {
	var behind cluster.MemberSet
	for _, o := range m.at.machines {
		if o.slowDisk || m.async[s.Name] {
			behind = behind.With(no(o.i))
		}
	}
	m.w.script.behind[s.No] = behind
}

func (m *machine) feedRemotes(s *state.Service) {
	for _, far := range where(m.at.remoteNodes(), m.reaches) {
		there := far.core.State().ServiceByName(s.Name)
		if there == nil || !there.Lock.Ticket.Elsewhere() || far.slowDisk {
			continue
		}
		if v := far.volume(there.No); v.live() {
			v.ops = slices.Clip(m.volume(s.No).ops)
			v.disk, far.fedAt[s.Name] = len(v.ops), m.w.t
			v.verified()
		}
	}
}

func (m *machine) drain(n cluster.ServiceNo, done func()) {
	m.volume(n).drained = true
	m.feedRemotes(m.core.State().Service(n))
	done()
}

func (m *machine) observe(a decide.Action) {
	switch a := a.(type) {
	case decide.OrderDone:
		m.finished = append(m.finished, a)
	case decide.Restore:
		m.volume(a.Service).drained = false
	case decide.Restart: // it does not repair a broken service
		m.later(0, func() { m.tend(m.core.State().Service(a.Service)) })
	case decide.Extend:
		if a.First {
			m.later(100*time.Millisecond, func() { m.recordReady(m.core.State().Service(a.Service)) })
		}
	case decide.Begin:
		s := m.core.State().Service(a.Service)
		m.async[s.Name] = plan.NeverInSync(m.core.State().Compiled().Service(s.Name))
		m.holdBack(s)
	}
}

// recordReady adds to the decision of the last move that the service has started.
func (m *machine) recordReady(s *state.Service) {
	if d := m.core.State().Decision(s.LastMove); d != nil && d.ReadyMs == 0 && m.runs(s.Name) {
		took := max(m.wall()-d.At, 1)
		m.w.order(m.host, &state.Command{Who: "policy", Decision: &state.Decision{ID: d.ID, OutageMs: took, ReadyMs: took, Outcome: "done"}})
	}
}

// testFences records a result for every fence device. The simulated agents behave accordingly.
func (c *datacenter) testFences(failure string) {
	if h := c.leader(); h != nil {
		for _, k := range preflight.FenceChecks(h.core.State().Compiled()) {
			f := &state.Fence{Op: state.FenceTested, Device: k.Device.Name, Digest: k.Device.Digest(k.Target), Text: failure}
			f.Target.Node, f.By.Node = no(c.d.named(k.Target).i), no(c.d.named(k.By).i)
			c.order(h, &state.Command{Who: "policy", Fence: f})
		}
	}
}

// storedState replays the log on this member's disk.
func (m *machine) storedState() *state.State {
	st := new(state.State)
	for i, e := range m.w.raft.log[:m.raft.stored] {
		if e.voters != nil {
			st.VotersChanged(e.voters)
		} else {
			must(st.Apply(uint64(i+1), must(state.Decode(e.data))))
		}
	}
	return st
}

// recoverAlone restarts the daemon as the only member of a new cluster.
func (m *machine) recoverAlone() {
	w, n := m.w, m.raft.stored
	m.crash()
	fork := state.Command{At: m.wall(), Who: "operator", Fork: &state.Fork{ClusterID: "recovered", Keep: m.id}}
	w.raft = raft{log: append(w.raft.log[:n:n], entry{data: fork.Encode()}), voters: []int{m.i}, term: w.raft.term}
	w.digests, w.acks, m.raft.stored = slices.Clone(w.digests[:n]), nil, n+1
	clear(w.top)
	m.start()
}

// runs reports whether clients of a service are served by this machine.
func (m *machine) runs(service string) bool {
	if !m.isLiveNode() || m.broken[service] {
		return false
	}
	s := m.core.State().ServiceByName(service)
	switch {
	case s == nil:
		return false
	case m.core.State().Compiled().Service(service).Run == "everywhere":
		return !s.Stopped && s.Lock.Eligible.Has(no(m.i)) && m.core.Barred(s.No) == ""
	case s.Lock.Data:
		return m.volume(s.No).open()
	}
	return m.gate(s.No).open && m.gate(s.No).until > m.w.t
}

// servedBy names the machines that serve a service.
func (d *deployment) servedBy(service string) (names []string) {
	for _, m := range d.machines {
		if m.runs(service) {
			names = append(names, m.name)
		}
	}
	return names
}

// replica returns this machine's replica of a service, also while it is off. It is nil if the site has none.
func (m *machine) replica(service string) *volume {
	if s := m.w.script.newest().ServiceByName(service); s != nil && s.Lock.Data && m.isNode() {
		return m.volume(s.No)
	}
	return nil
}

func (v *volume) has(o op) bool {
	return v != nil && int(o.pos.Seq) <= len(v.ops) && v.ops[o.pos.Seq-1].id == o.id
}

// lastAcknowledged returns the newest acknowledged write of a service that some replica still has. A replica is a
// sequence of writes, so one that has this write has all earlier ones.
func (d *deployment) lastAcknowledged(service string) (last op) {
	for _, c := range d.sites {
		v := c.machines[0].replica(service)
		if v == nil {
			continue
		}
		if t := c.top[v.no].Ticket; t.Elsewhere() {
			continue
		}
		st := c.script.newest()
		onlySynced := st.Service(v.no).Lock.AllRebooted(&st.Group) // I3
		for _, o := range slices.Backward(c.acked(v.no).ops) {
			if (o.sync || !onlySynced) && o.pos.Compare(last.pos) > 0 && slices.ContainsFunc(c.machines, func(m *machine) bool { return m.replica(service).has(o) }) {
				last = o
			}
		}
	}
	return last
}

func (c *datacenter) fenceInDoubt() bool {
	st := c.script.newest()
	return slices.ContainsFunc(preflight.FenceChecks(st.Compiled()), func(k preflight.FenceCheck) bool {
		readiness, _ := st.FenceReadiness(k.Target, k.By)
		return readiness != state.FenceWorks
	})
}
