package sim

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
)

// shared is the service that the two sites have.
const shared = "db"

// One seed in fineEvery has the leases and timers of a real site. The others are coarse: leases of
// seconds, a slow log, and timers that fire only every coarseTick. That makes a simulated day cheap,
// and lets a lease outlast the ticket's time.
const fineEvery = 500

// maxLoss is the max_loss of the service.
const maxLoss = 10 * time.Second

var siteNames = [2]string{"paris", "lyon"}

// SitesResult is what came of a run of two sites.
type SitesResult struct {
	Err          error
	Events       uint64
	Faults       int
	Accepted     [ticket.Retire + 1]int // commands, by their Op
	VotesRefused int                    // by the arbiter, to automatic takeovers
	TooOld       int                    // replicas that were offered for a takeover although they exceed max_loss
	Moves        MoveCounts
	Hash         uint64
	Simulated    time.Duration
	Transcript   []string
}

// pair is two sites, each a whole simulated cluster, and their arbiter.
type pair struct {
	sites   [2]*world
	third   *world // has no members: it keeps the events of the arbiter, the lines and the operators
	arbiter arbiter
	lines   [parties][parties]link
	res     SitesResult
	tasks   []*task // all that were made
	idle    []*task

	timeout    time.Duration // site_timeout
	lease      time.Duration
	coarse     bool
	patience   int // an operator declares a dead site off at one look in so many
	data       bool
	automatic  bool
	restless   bool // the service has data, operators move it often, and faults are rarer
	unattended bool // the test runs the commands about sites

	onSearch func() // runs while a node looks for a replica to take over with; may be nil
}

// place is what a world has as one of a pair.
type place struct {
	*pair
	w         *world
	side      int
	keptOff   int // operators who have declared it off, and whose commands are not proposed yet
	lastWrite int64
	released  release // the last one of this site
}

// RunSites simulates two sites and an arbiter for one seed. Each site fails as in Run. Whole sites,
// the arbiter and the lines between all of them fail too, and operators move the service. Their
// declarations are true. No two gates of the service may ever be open at once.
func RunSites(o Options) SitesResult {
	o.Faults, o.Calm = cmp.Or(o.Faults, 8*time.Minute), cmp.Or(o.Calm, 2*time.Minute)
	return playSites(o, (*pair).failAndHeal)
}

func (p *pair) failAndHeal(all [3]*world) {
	o := p.third.o
	p.build()
	runTogether(all, int64(o.Faults))
	p.heal()
	runTogether(all, int64(o.Faults+o.Calm))
	p.alive()
}

// playSites runs a script on two empty sites, and returns the first violation.
func playSites(o Options, script func(*pair, [3]*world)) (res SitesResult) {
	o.Drift = cmp.Or(o.Drift, 10_000)
	p := new(pair)
	rng := rand.New(rand.NewPCG(o.Seed, 0x7369746573))
	all := [3]*world{}
	for i := range all {
		all[i] = newWorld(o, rng)
		all[i].site = &place{pair: p, side: i, w: all[i]}
	}
	p.sites, p.third = [2]*world(all[:2]), all[2]
	defer p.endTasks()
	defer func() {
		res = p.res
		res.Simulated, res.Transcript = time.Duration(p.third.t), p.third.trace
		for _, w := range all {
			res.Events, res.Faults = res.Events+w.res.Events, res.Faults+w.res.Faults
			res.Hash = res.Hash*31 + w.res.Hash
		}
		switch r := recover().(type) {
		case nil:
		case violation:
			res.Err = fmt.Errorf("at %v: %s", res.Simulated, r.text)
		default:
			res.Err = fmt.Errorf("at %v: panic: %v\n%s", res.Simulated, r, debug.Stack())
		}
	}()
	script(p, all)
	return res
}

// runTogether processes the events of several worlds in the order of their times.
func runTogether(all [3]*world, until int64) {
	for {
		var next *world
		at := until
		for _, w := range all {
			if len(w.queue) > 0 && w.queue[0].at <= at {
				next, at = w, w.queue[0].at
			}
		}
		for _, w := range all {
			w.t = at
		}
		if next == nil {
			return
		}
		next.run(at)
	}
}

func (p *pair) build() {
	x := p.third
	p.timeout = []time.Duration{5, 5, 5, 8, 30}[x.rng.IntN(5)] * time.Second
	p.lease = 600 * time.Millisecond
	if p.coarse = x.o.Seed%fineEvery != 50 || p.restless; p.coarse {
		p.lease = x.between(5*time.Second, 10*time.Second).Round(time.Millisecond)
	}
	p.patience = []int{4, 20, 100}[x.rng.IntN(3)]
	p.data, p.automatic = x.chance(20) || p.restless, !x.chance(8)
	p.arbiter.host = x.newHost("x", cluster.RoleWitness)
	if p.automatic || x.chance(2) {
		p.newArbiter()
	}
	p.calmLines()
	for _, w := range p.sites {
		w.build()
	}
	x.after(5*time.Second, p.nemesis)
	x.after(time.Second, p.operator)
	if p.data {
		x.after(time.Second, p.replicate)
	}
}

// siteSpec makes the spec of a world that of one of two sites.
func (w *world) siteSpec() {
	p, s := w.place(), &w.specs.spec
	s.Profile, s.Lease, s.MaxFailovers, s.Services = "wan", p.lease, 1000, s.Services[:1]
	v := &s.Services[0]
	v.Name, v.Volumes, v.SiteTimeout = shared, nil, p.timeout
	v.Remotes = []cluster.RemoteSpec{{Site: siteNames[1-p.side]}}
	if p.side == 1 {
		v.Home = siteNames[0]
	}
	if p.data {
		v.Volumes = []cluster.VolumeSpec{{Name: "data"}}
	}
	if p.automatic {
		v.SiteFailover, v.MaxLoss = "automatic", maxLoss
	}
	if p.grouped() {
		addFrontEnd(s)
	}
	w.addRemoteNodes()
}

// addRemoteNodes registers the nodes that the other site can have. One that it does not have is never reachable.
func (w *world) addRemoteNodes() {
	other, first := w.otherSite().place().names()
	for node := first; node < first+perSite; node++ {
		hash, guest := []byte{0xff, byte(node)}, state.Guest{ID: cluster.NodeID{byte(node)}, Name: string(node)}
		w.enter(&state.Command{TokenCreate: &state.Token{Hash: hash, Role: cluster.RoleGuest, Site: other, Until: 1 << 60}})
		w.enter(&state.Command{GuestSet: &state.GuestSet{TokenHash: hash, Guest: guest}})
	}
}

func (w *world) otherSite() *world { return w.place().sites[1-w.place().side] }

// acting is the host at which something of the service may act now.
func (w *world) acting() *host {
	for _, h := range w.hosts {
		if slices.ContainsFunc(h.gates, func(g *gate) bool { return g.until > w.t }) {
			return h
		}
	}
	return nil
}

// checkOneSite is I6, asked whenever a gate opens or stays open.
func (w *world) checkOneSite(h *host) {
	if o := w.otherSite().acting(); o != nil {
		w.fail("I6: %s serves at %s while %s serves at the other site", h.name, siteNames[w.place().side], o.name)
	}
}

func (p *pair) heal() {
	p.third.healed = true
	p.calmLines()
	p.startArbiter()
	for _, w := range p.sites {
		w.heal()
	}
}

// alive wants one site to serve after everything has healed, in the mode of its spec.
func (p *pair) alive() {
	for _, w := range p.sites {
		w.alive()
	}
	for _, spec := range p.sites[0].specs.spec.Services {
		p.settled(spec.Name)
	}
}

func (p *pair) settled(service string) {
	var at [2]*state.Service
	stopped, mayTakeOver := false, false
	for i, w := range p.sites {
		st := w.leader().core.State()
		stopped = stopped || anyService(st, func(s *state.Service) bool { return s.Stopped }) // at either site
		// A site takes over once a day, by the clock of any of its nodes (T15).
		if at[i] = st.ServiceByName(service); !at[i].Lock.Ticket.Holds() {
			seized := at[i].SiteMove.SeizedAt
			mayTakeOver = seized == 0 || slices.ContainsFunc(w.hosts, func(h *host) bool {
				return h.up && h.role == cluster.RoleNode && h.wall()-seized >= ticket.SeizeOnceIn.Milliseconds()
			})
		}
	}
	if at[1].Lock.Ticket.Holds() {
		at[0], at[1] = at[1], at[0]
	}
	here, away := at[0].Lock.Ticket, at[1].Lock.Ticket
	if mayTakeOver && at[1].SiteMove.SeizedAt != 0 { // the clocks of its nodes may disagree, so either mode is possible
		mayTakeOver = here.Word().Automatic
	}
	if here.Phase != ticket.Here || away.Phase != ticket.Away || here.Word() != away.Word() || at[1].Lock.Holder.Node != 0 ||
		here.Word().Automatic != (p.automatic && !stopped && mayTakeOver) {
		p.third.fail("liveness: the sites have not settled: %+v and %+v; the arbiter has %+v", here, away, p.arbiter.register)
	}
}

func (w *world) place() *place { return w.site.(*place) }

func (p *place) isCoarse() bool    { return p.coarse }
func (p *place) hasData() bool     { return p.data }
func (p *place) declaredOff() bool { return p.keptOff != 0 }
func (p *place) wrote()            { p.lastWrite = p.w.t }
func (p *place) adjustSpec()       { p.w.siteSpec() }
func (p *place) respec(h *host)    { p.w.respecSite(h) }
func (p *place) started(h *host)   { h.startDaemon() }
func (p *place) serves(h *host)    { p.w.checkOneSite(h) }

func (p *place) names() (string, rune) { return siteNames[p.side], 'a' + rune(p.side*perSite) }

func (p *place) transcript(who string) (*world, string) {
	if p.w == p.third {
		return p.w, who
	}
	return p.third, siteNames[p.side] + " " + who
}
