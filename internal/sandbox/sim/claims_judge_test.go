package sim

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
)

// claims is what the product says in one state, in addition to walk.shown.
type claims struct {
	sites   *api.SiteStatus // nil with one site
	written map[string]op   // the newest acknowledged write of each service
	healthy bool
	hurt    map[string]bool // the services that some failure has left down, or without data
}

// collect asks every running node for its status. It returns nil if there is none.
func (k *walk) collect(s *session) *claims {
	d := k.d
	nodes := where(d.machines, (*machine).isLiveNode)
	if k.shown = nil; len(nodes) == 0 {
		return nil
	}
	c := &claims{hurt: map[string]bool{}, healthy: len(d.faults()) == 0}
	for _, m := range nodes {
		c.healthy = c.healthy && len(undoCommands(m.core.State(), m.wall())) == 0
	}
	asked := cmp.Or(k.ask, anyOf(d.rng, nodes...))
	for _, m := range nodes {
		if m == asked || len(d.sites) == 1 { // with two sites, a local status needs the background surveys
			k.shown = append(k.shown, statusOn(s, m, m != asked))
		}
	}
	if len(d.sites) > 1 {
		c.sites = must(request(s, asked, func(ctx context.Context, n *apiNode) (*api.SiteStatus, error) { return n.reporter.WatchSites(ctx), nil }))
	}
	c.written = d.written()
	return c
}

func statusOn(s *session, m *machine, local bool) *api.Status {
	return must(request(s, m, func(ctx context.Context, n *apiNode) (*api.Status, error) {
		return n.Status(ctx, api.StatusQuery{Local: local})
	}))
}

func (d *deployment) written() map[string]op {
	all := map[string]op{}
	for _, sv := range d.services {
		all[sv.name] = d.lastAcknowledged(sv.name)
	}
	return all
}

// servesAll reports whether a service is served, with a write and everything before it.
func (d *deployment) servesAll(service string, write op) bool {
	on := d.servedBy(service)
	return len(on) > 0 && (write.id == 0 || d.named(on[0]).replica(service).has(write))
}

func (k *walk) eachShown(f func(*api.Status, *api.Service)) {
	for _, st := range k.shown {
		for i := range st.Services {
			if v := &st.Services[i]; v.State != api.StateStopped && v.OwnerState != api.StateStopped {
				f(st, v)
			}
		}
	}
}

// judge acts on every claim of a state, each in a fork.
func (k *walk) judge(c *claims) {
	k.base = takeCheckpoint(k.d)
	for _, m := range where(k.d.machines, (*machine).isUp) {
		k.judgeKill(c, m)
	}
	for _, site := range k.d.sites {
		k.judgeSiteLoss(c, site)
	}
	k.judgeNoise(c)
	tried := map[string]bool{}
	k.eachShown(func(_ *api.Status, v *api.Service) {
		if r := v.Remedy; r != nil && !tried[v.Name+r.Sentence()] {
			tried[v.Name+r.Sentence()] = true
			k.fork(func(s *session) { k.followRemedy(s, v.Name, r) })
		}
	})
	k.fork(func(s *session) { k.judgePlan(s, k.randomCommand()) })
}

// A prediction is a claim about the time after a failure.
type prediction struct {
	claim, by, service string
	holds              func() bool
}

func (k *walk) verify(s *session, atLeast time.Duration, all []prediction) {
	s.runFor(atLeast)
	s.runUntil(returnWithin, func() bool { return !slices.ContainsFunc(all, func(p prediction) bool { return !p.holds() }) })
	for _, p := range all {
		k.expect(p.claim, p.holds(), "said by", p.by, "of", p.service, "which is served by", k.d.servedBy(p.service))
	}
}

// judgeKill tests PROTECTED, and the forecast of each service that is active on the victim.
func (k *walk) judgeKill(c *claims, victim *machine) {
	d := k.d
	var all []prediction
	since := victim.w.script.newest().LastDecision
	k.eachShown(func(st *api.Status, v *api.Service) {
		predict := func(claim string, holds func() bool) { all = append(all, prediction{claim, st.Node, v.Name, holds}) }
		returns := func() bool { return d.servesAll(v.Name, c.written[v.Name]) }
		if v.Protection == api.Protected {
			predict("PROTECTED", returns)
		}
		if v.Protection == api.Down || v.Active != victim.name && !slices.Contains(v.ServedBy, victim.name) {
			return
		}
		scope := victim.at.machines
		if v.Run == "everywhere" { // an isolated node may run it, but not for the clients on this side
			scope = where(scope, d.named(st.Node).hearsOf)
		}
		switch claim := "forecast " + string(v.Outlook); {
		case v.Outlook == api.OutlookFailover:
			predict(claim, func() bool { return returns() && d.named(v.Standby).tookOver(v.Name, victim, since) })
		case v.Outlook == api.OutlookOthersContinue:
			predict(claim, returns)
		case v.Outlook == api.OutlookUnknown:
			k.counts["forecasts that are unknown"]++
		case len(v.ServedBy) > 1: // "DOWN if the quorum is lost"
			predict(claim+" without quorum", func() bool { return victim.at.leader() != nil || !returns() })
		default:
			predict(claim, func() bool {
				return !slices.ContainsFunc(scope, func(m *machine) bool { return m.runs(v.Name) })
			})
		}
	})
	if len(all) == 0 && !c.healthy {
		return
	}
	k.fork(func(s *session) {
		k.note("kill", victim.name)
		owners := map[string]*datacenter{}
		for name := range c.written {
			owners[name] = d.siteOf(name)
		}
		victim.powerOff()
		k.verify(s, d.reactionTime(), all)
		for name, write := range c.written {
			c.hurt[name] = c.hurt[name] || !d.servesAll(name, write) || owners[name] != d.siteOf(name)
		}
	})
}

// tookOver reports whether this node runs a service, or has served it after the victim and then passed it on in an automatic failback.
// Only decisions after since count.
func (m *machine) tookOver(service string, victim *machine, since uint64) bool {
	if m.runs(service) {
		return true
	}
	moves := where(m.w.script.newest().Decisions, func(d state.Decision) bool {
		return d.ID > since && d.Service == service && d.EpochTo > d.EpochFrom && d.From != d.To
	})
	return len(moves) == 2 && moves[0].From == victim.name && moves[0].To == m.name && moves[1].Kind == "failback"
}

// reactionTime is how long the consequences of a failure can take to appear.
func (d *deployment) reactionTime() time.Duration {
	if strings.Contains(d.text, "on_partition") || d.registers != nil {
		return settleFor
	}
	return time.Second + 2*d.sites[0].script.newest().Timing().TTL
}

// judgeSiteLoss tests what site status forecasts for the services of a site, and that PROTECTED covers that loss too.
func (k *walk) judgeSiteLoss(c *claims, site *datacenter) {
	if c.sites == nil {
		return
	}
	d := k.d
	owned := where(c.sites.Services, func(v api.SiteService) bool {
		return v.Holder == site.name && v.Active != "" && v.Outlook != api.OutlookUnknown
	})
	if len(owned) == 0 {
		return
	}
	k.fork(func(s *session) {
		k.note("kill", site.name)
		site.each((*machine).powerOff)
		var all []prediction
		for _, v := range owned {
			k.note("forecast for", v.Name, v.IfLost, v.Notes)
			all = append(all, prediction{"site forecast " + string(v.Outlook), c.sites.Node, v.Name, func() bool { return (d.servedBy(v.Name) != nil) == (v.Outlook == api.OutlookFailover) }})
		}
		k.verify(s, settleFor, all)
		// Of services that compete for a node, the status offers the remedy of the more important one first.
		waiting := where(owned, func(v api.SiteService) bool { return v.Outlook == api.OutlookManual })
		for round := range len(owned) + 1 {
			if round == len(owned) && len(waiting) > 0 {
				k.startOthers(s, where(c.sites.Services, func(v api.SiteService) bool { return v.Active != "" }))
			}
			waiting = where(waiting, func(v api.SiteService) bool {
				if d.servedBy(v.Name) != nil {
					return false
				}
				r := k.nextRemedy(s, v.Name)
				if r != nil {
					k.expect("site forecast manual: a remedy follows", true)
					k.followRemedy(s, v.Name, r)
				}
				return r == nil
			})
		}
		for _, v := range waiting {
			k.expect("site forecast manual: a remedy follows", false, v.Name, v.IfLost)
		}
		for _, v := range owned {
			c.hurt[v.Name] = c.hurt[v.Name] || d.servedBy(v.Name) == nil
			if k.shown[0].Service(v.Name).Protection == api.Protected {
				k.expect("PROTECTED against the loss of a site", d.servedBy(v.Name) != nil, v.Name)
			}
		}
	})
}

// startOthers follows the remedies of the services that were already down, because they may come first.
func (k *walk) startOthers(s *session, except []api.SiteService) {
	for _, sv := range k.d.services {
		if k.d.servedBy(sv.name) != nil || slices.ContainsFunc(except, func(v api.SiteService) bool { return v.Name == sv.name }) {
			continue
		}
		if r := k.nextRemedy(s, sv.name); r != nil {
			k.followRemedy(s, sv.name, r)
		}
	}
}

// judgeNoise requires PROTECTED if nothing is wrong and the service has just survived every failure.
func (k *walk) judgeNoise(c *claims) {
	if !c.healthy {
		return
	}
	k.counts["states that are healthy"]++
	k.eachShown(func(st *api.Status, v *api.Service) {
		if strings.HasSuffix(v.IfActiveFails, " starts") && k.d.raceWithFencing(v.Name) {
			return
		}
		k.expect("no unknown while healthy", v.Outlook != api.OutlookUnknown && v.Protection != "unknown" && st.Cluster.Protection != "unknown", st.Node, v.Name)
		if !c.hurt[v.Name] {
			k.expect("no DEGRADED while healthy", v.Protection == api.Protected, st.Node, v.Name, v.Note, v.Remote)
		}
	})
}

// raceWithFencing reports whether a fenced service starts after another, which a third may displace during the fencing.
// The simulator's fence devices are faster than real ones, so the service survives there.
func (d *deployment) raceWithFencing(service string) bool {
	spec := d.sites[0].script.newest().Compiled()
	s := spec.Service(service)
	return s.Fence == cluster.FenceRequired && len(s.After) > 0 && len(spec.Services) > 2
}

// nextRemedy returns the remedy that any running node shows for a service, or nil.
func (k *walk) nextRemedy(s *session, service string) *api.Remedy {
	for _, m := range where(k.d.machines, (*machine).isLiveNode) {
		if v := statusOn(s, m, false).Service(service); v != nil && v.Remedy != nil {
			return v.Remedy
		}
	}
	return nil
}

// followRemedy runs a remedy, and those that follow it. Each must be accepted, and together they must start the service
// or another one, or remove one of its obstacles.
func (k *walk) followRemedy(s *session, service string, r *api.Remedy) {
	d := k.d
	write, claim, obstacles := d.lastAcknowledged(service), "remedy", d.obstacles(service)
	running, served := d.running(), func() bool { return d.servedBy(service) != nil }
	for tried := map[string]bool{}; r != nil && !tried[r.Line()]; r = k.nextRemedy(s, service) {
		if k.repairNamed(service, r) {
			if k.settle(s); k.nextRemedy(s, service) == nil {
				s.runUntil(coldStart, served)
			}
			continue
		}
		tried[r.Line()] = true
		c := operatorCommand{Command: must(r.Operation()), on: d.named(r.Node)}
		k.note(r.Line(), "on", r.Node)
		k.powerOff(s, r.VerifyOff)
		if f, ok := c.Request.(api.FenceRequest); ok {
			k.powerOff(s, []string{f.Node})
		}
		if obstacles = max(obstacles, d.obstacles(service)); r.CanLoseData {
			write = op{}
		}
		running = min(running, d.running())
		_, err := k.runCommand(s, c, false)
		k.note("error:", err)
		// A command that has taken effect still fails if the service needs a further remedy.
		accepted := err == nil || api.AsError(err).Code == api.CodeTimeout || api.AsError(err).Code == api.CodeFailed
		if claim = "remedy " + c.Op.Name; !k.expect(claim+" is accepted", accepted, service, err) {
			return
		}
		if s.runUntil(settleFor, served) || d.obstacles(service) >= obstacles && k.nextRemedy(s, service) == nil && s.runUntil(coldStart, served) {
			break
		}
	}
	if d.servedBy(service) == nil && d.obstacles(service) < obstacles && claim != "remedy site failover" {
		k.expect(claim+" removes an obstacle", true)
		return
	}
	if d.servedBy(service) == nil && d.running() > running {
		k.expect(claim+" starts another service", true)
		return
	}
	k.expect(claim+" starts the service", d.servesAll(service, write), service, "is served by", d.servedBy(service), k.verdict(service))
}

// repairNamed repairs a program about which a remedy warns, and reports whether there was one.
func (k *walk) repairNamed(service string, r *api.Remedy) bool {
	text := strings.ReplaceAll(r.Text, "the service", service)
	for _, m := range k.d.machines {
		for _, sv := range k.d.services {
			if m.broken[sv.name] && strings.Contains(text, " "+m.name+" reports a problem with "+sv.name) {
				k.note("repair", sv.name, "on", m.name, "as the remedy says")
				delete(m.broken, sv.name)
				return true
			}
		}
	}
	return false
}

func (d *deployment) running() int {
	return len(where(d.services, func(s serviceConfig) bool { return d.servedBy(s.name) != nil }))
}

// obstacles counts the conditions under which not even a forced failover is accepted.
func (d *deployment) obstacles(service string) (n int) {
	for _, c := range d.sites {
		switch s := c.script.newest().ServiceByName(service); {
		case s == nil || s.Lock.Ticket.Elsewhere():
		case c.leader() == nil:
			n += 4
		default:
			confirmed := slices.ContainsFunc(c.machines, func(m *machine) bool { return m.isLiveNode() && s.Lock.Ticket.Allows(no(m.i)) })
			n += int(bit(s.Lock.Held) + bit(!confirmed))
		}
	}
	return n
}

func (k *walk) verdict(service string) (text string) {
	for _, c := range k.d.sites {
		if h := c.leader(); h != nil && h.core.State().ServiceByName(service) != nil {
			text += " " + h.core.Verdict(h.core.State().ServiceByName(service).No)
		}
	}
	return text
}

// powerOff does what a remedy demands of the operator first.
func (k *walk) powerOff(s *session, parties []string) {
	running := where(k.d.machines, func(m *machine) bool {
		return m.up && (slices.Contains(parties, m.name) || slices.Contains(parties, m.at.name))
	})
	for _, m := range running {
		m.powerOff()
	}
	if k.d.arbiterDown = k.d.arbiterDown || slices.Contains(parties, "arbiter"); len(running) > 0 {
		s.runFor(settleFor)
	}
}

// judgePlan runs a command if its plan says that nothing is at risk. No service may then be missing a write.
func (k *walk) judgePlan(s *session, c operatorCommand) {
	d := k.d
	out, err := k.runCommand(s, c, true)
	if err != nil || out.Plan == nil || !out.Plan.Risk.None() {
		return
	}
	k.note(c.text, "on", c.on.name)
	written := d.written()
	_, err = k.runCommand(s, c, false)
	atOnce := c.Op != api.OpForce.Operation && len(d.sites) == 1 && d.rng.IntN(3) == 0
	if !atOnce {
		s.runFor(time.Second)
	}
	for _, sv := range d.services {
		write := written[sv.name]
		kept := write.id == 0 || d.servesAll(sv.name, write) || d.servedBy(sv.name) == nil && slices.ContainsFunc(d.machines, func(m *machine) bool {
			return (m.at != d.sites[0] || slices.Contains(sv.nodes, m.name)) && m.replica(sv.name).has(write)
		})
		if write.id != 0 {
			k.expect("nothing at risk in "+c.Op.Name, kept, sv.name, "is served by", d.servedBy(sv.name), err)
		}
	}
	if atOnce && c.on.up {
		k.judgeUnsettled(s, c.on)
	}
}

// judgeUnsettled tests PROTECTED while the consequences of a command are still pending.
func (k *walk) judgeUnsettled(s *session, on *machine) {
	var all []prediction
	st, written := statusOn(s, on, true), k.d.written()
	for _, v := range where(st.Services, func(v api.Service) bool { return v.Protection == api.Protected && v.State != api.StateStopped }) {
		all = append(all, prediction{"PROTECTED right after a command", on.name, v.Name, func() bool { return k.d.servesAll(v.Name, written[v.Name]) }})
	}
	if victim := anyOf(k.d.rng, where(k.d.machines, (*machine).isUp)...); len(all) > 0 {
		k.note(describe(st), "kill", victim.name)
		victim.powerOff()
		k.verify(s, k.d.reactionTime(), all)
	}
}

// suffer applies a fault or a repair. If hanode simulate can express it, the result must be one that it has predicted.
func (k *walk) suffer(s *session, site *datacenter, e happening) {
	var in *api.SimulationInput
	if nodes := where(site.machines, (*machine).isLiveNode); e.text != "" && len(nodes) > 0 {
		in = must(request(s, anyOf(k.d.rng, nodes...), func(ctx context.Context, n *apiNode) (*api.SimulationInput, error) {
			return api.OpSimulationInput.Get(ctx, n, api.SimulationRequest{})
		}))
	}
	before := k.d.faults()
	var unseen []*machine
	if in != nil {
		unseen = k.d.named(in.Node).unseenFaults()
	}
	slow, hidden := site.slowToReconnect(), site.hasStoppedAlone()
	e.apply()
	k.settle(s)
	if in == nil {
		return
	}
	if slices.ContainsFunc(unseen, (*machine).isUp) {
		k.counts["simulations whose stated assumptions were false"]++
		return
	}
	var wrong []api.SimulatedService
	for _, runs := range []int{1, 4, 32, 128, 500} { // more runs only add outcomes
		out, err := Play(context.Background(), in, PlayOptions{Events: e.text, Runs: runs})
		if err != nil {
			k.counts["simulations that were refused"]++
			k.expect("simulate works while healthy", (len(before) > 0 || hidden) && api.AsError(err).Code != api.CodeFailed, err)
			return
		}
		matches := func() bool {
			wrong = where(out.Services, func(v api.SimulatedService) bool { return !k.d.cameTrue(site, &v) })
			return len(wrong) == 0
		}
		if matches() || runs == 4 && s.runUntil(coldStart, matches) {
			if k.expect("simulate", true); runs > 1 {
				k.settle(s)
			}
			return
		}
	}
	excused := !slices.ContainsFunc(wrong, func(v api.SimulatedService) bool { return !slow[v.Name] })
	if excused && (e.text == "heal" || strings.Contains(e.text, "return")) {
		k.counts["simulations whose stated assumptions were false"]++
		return
	}
	v := wrong[0]
	k.expect("simulate "+strings.Join(where(strings.Fields(e.text), func(w string) bool { return len(w) > 2 }), " "), false, "on", in.Node, v.Name, "is served by", k.d.servedBy(v.Name), "predicted:", v.Outcomes[0].Result, v.Outcomes[0].ServedBy, v.Outcomes[0].Why, "really:", k.verdict(v.Name))
}

func (d *deployment) cameTrue(site *datacenter, v *api.SimulatedService) bool {
	on := d.servedBy(v.Name)
	return slices.ContainsFunc(v.Outcomes, func(o api.SimulatedOutcome) bool {
		switch {
		case o.OtherSite != "" && d.siteOf(v.Name) != site:
			return true
		case o.Result == api.SimulatedDown, o.Result == api.SimulatedStopped:
			return on == nil
		case o.Active == "":
			return slices.Equal(on, o.ServedBy)
		}
		return slices.Equal(on, []string{o.Active}) || o.Unhealthy && on == nil
	})
}

// unseenFaults returns the members about which hanode simulate, run on this node, prints an assumption that is false:
// that unreachable members are off, and that those which do not report are undamaged and serving.
func (m *machine) unseenFaults() []*machine {
	faults := m.at.d.faults()
	return where(m.at.machines, func(o *machine) bool {
		excluded := slices.ContainsFunc(m.core.State().Services, func(s state.Service) bool { return s.Side.Excluded.Has(no(o.i)) })
		damaged := o.slowDisk || slices.ContainsFunc(faults, func(f fault) bool { return strings.HasSuffix(f.where, "@"+o.name) })
		damaged = damaged || o.up && slices.ContainsFunc(m.core.State().Services, func(s state.Service) bool { return s.Lock.Holder.Node == no(o.i) && !o.runs(s.Name) })
		cut := slices.ContainsFunc(m.at.machines, func(third *machine) bool {
			return !m.reaches(third) && !m.w.conn(o.i, third.i) || !o.up && !m.w.conn(o.i, third.i)
		})
		return o.up && !m.hearsOf(o) || damaged && (excluded || !m.reaches(o)) || cut && !m.reaches(o)
	})
}

// hasStoppedAlone reports whether a pinned service has stopped in the run of the daemon that wrote alone. Only that daemon's memory
// explains why it stays down, so hanode simulate cannot rebuild the state.
func (c *datacenter) hasStoppedAlone() bool {
	st := c.script.newest()
	return slices.ContainsFunc(st.Services, func(s state.Service) bool {
		h := s.Lock.Holder
		return s.Lock.Sticky && st.Group.Admission(h.Node).Inc == h.Inc && c.d.servedBy(s.Name) == nil && c.hosts[h.Node-1].volume(s.No).flag != 0
	})
}

// slowToReconnect returns the services with a replica on a slow disk that is neither in sync nor connected to an active node, and
// those whose placement depends on them. No member can know that it will stay behind, and hanode simulate prints that it assumes the opposite.
func (c *datacenter) slowToReconnect() map[string]bool {
	slow := map[string]bool{}
	for _, m := range where(c.machines, func(m *machine) bool { return m.slowDisk }) {
		for _, s := range c.script.newest().Services {
			connected := slices.ContainsFunc(c.machines, func(o *machine) bool { return o.runs(s.Name) && o.reaches(m) })
			if s.Lock.Data && (s.Lock.Eligible &^ s.Lock.InSync).Has(no(m.i)) && !connected {
				slow[s.Name] = true
			}
		}
	}
	all := c.script.newest().Compiled().Services
	names := func(a, b cluster.ServiceSpec) bool {
		return slices.Contains(slices.Concat(a.Requires, a.After, a.Apart), b.Name)
	}
	for range all {
		for _, a := range all {
			slow[a.Name] = slow[a.Name] || slices.ContainsFunc(all, func(b cluster.ServiceSpec) bool {
				return slow[b.Name] && (names(a, b) || names(b, a) || a.Load > 0 && b.Load > 0)
			})
		}
	}
	return slow
}

// hearsOf reports whether a member is reachable, directly or according to the heartbeats of another one.
func (m *machine) hearsOf(o *machine) bool {
	return m.core.Age(no(o.i)) < m.core.State().Timing().Kick
}

// siteOf returns the site that serves a service, or nil.
func (d *deployment) siteOf(service string) *datacenter {
	if on := d.servedBy(service); on != nil {
		return d.named(on[0]).at
	}
	return nil
}
