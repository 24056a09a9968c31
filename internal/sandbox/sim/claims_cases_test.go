package sim

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
)

// These states are too rare for a short random walk. Each gets the same judge, and want must appear in its description.
func TestClaimsInRareStates(t *testing.T) {
	service := func(name, kind, nodes, options string) serviceConfig {
		return serviceConfig{name, kind, cmp.Or(map[string]string{"async": "async"}[kind], "sync"), strings.Fields(nodes), options + "\n"}
	}
	db := func(kind, nodes, options string, others ...serviceConfig) []serviceConfig {
		return append([]serviceConfig{service("db", kind, nodes, options)}, others...)
	}
	const requires, manual = `requires = ["db"]`, `failover = "manual"`
	for _, x := range []struct {
		name, members string
		services      []serviceConfig
		steps, want   string
	}{
		{"the nodes are partitioned", "a b w", db("cold", "a b", ""), "cut a b", "unknown: a cannot reach b"},
		{"the leader cannot reach the standby", "a b c w w2", db("volume", "a b", ""), "lead c, cut b c, kill a", "db active b"},
		{"the active node leads and cannot reach the standby", "a b w", db("cold", "a b", ""), "lead a, cut a b", "(leader w)"},
		{"force would lose writes", "a b w", db("volume", "a b", ""), "kill b, lead w, kill a, start b, force b a", "hanode force db --to b"},
		{"the first standby would have no quorum", "a b c w w2", db("cold", "c a b", ""), "kill w2, cut a w", "unknown"},
		{"the active node has no vote", "a b", db("cold", "b a", `witness_lost = "hold"`), "lead a", "automatic failover to a"},
		{"a pair pins a service", "a b", db("volume", "b a", ""), "lead a", "DOWN until b returns"},
		{"a pair loses its voter", "a b", db("volume", "b a", ""), "kill a", "db active b"},
		{"a pair loses its active node", "a b", db("volume", "b a", ""), "kill b", "hanode force db --to a"},
		{"a pair is partitioned", "a b", db("volume", "b a", "", service("web", "volume", "a b", "")), "cut a b", "db active b"},
		{"a required service cannot be fenced", "a b w", db("fenced", "a b", "", service("web", "cold", "a b", requires)), "fence a", "web active a[] degraded"},
		{"an earlier service cannot start", "a b w", db("cold", "a b", "", service("web", "cold", "a b", `after = ["db"]`)), "break b db", "tries b, if db starts"},
		{"an exclusion would end", "a b c", db("exclusive", "a b c", "", service("web", "cold", "a b", requires)), "lead c, cut a b", "unknown"},
		{"a failback would strand a service", "a b w", db("cold", "a b", withFailback, service("web", "volume", "a b", requires)), "kill a, slow a, start a", "web active b"},
		{"a waiting service would take the capacity", "a b w", db("cold", "a b", "", service("web", "cold", "b", "load = 60\n"+requires), service("app", "cold", "a b", "load = 60\n"+requires)), "lead w", "app active a[] degraded"},
		{"a pause suspends on_partition", "a b w", db("exclusive", "a b", ""), "pause a, kill w", "other nodes keep serving"},
		{"a pinned service fails", "a b w", db("cold", "a b", manual), "kill w, break a db", "hanode failover db"},
		{"force has an unhealthy target", "a b w", db("async", "a b", ""), "break b db, kill a", "b reports a problem"},
		{"an asynchronous replica returns", "a b w", db("async", "a b", ""), "kill b, break a db, start b", "DOWN: failed on a"},
		{"the other site takes over", "a b w/x", db("volume", "a b", withRemote+withSiteFailover), "kill b, kill a", "db active x"},
		{"a ticket delays one of two competing services", "a b w/x", db("cold", "b", withRemote+"load = 60", service("web", "cold", "b", "load = 60")), "kill b, start b, cycle a", "web runs on [b]"},
		{"a failback follows the failover", "a b c", db("volume", "c b a", withFailback), "kill c, cut b c, start c", "automatic failover to a"},
		{"a slow replica reconnects", "a b w", db("volume", "a b", withFailback), "kill a, slow a, kill b, start a, start b", "db active b"},
		{"remedies at a partitioned site come in turn", "a b w/x y wl", db("volume", "b a", withRemote+"priority = 90", service("web", "volume", "a b", withRemote+`apart = ["db"]`)), "cut x y", "web runs on [a]"},
		{"an isolated node reports an outdated ticket", "a b w/x", db("volume", "a b", withRemote+withSiteFailover), "wan a, isolate a, wan a, ask x", "status on x"},
		{"an isolated node forecasts from an outdated ticket", "a b w/x", db("volume", "a b", withRemote+withSiteFailover), "wan a, isolate a, wan a, ask a", "status on a"},
		{"a pinned service is displaced", "a b w", db("volume", "a b", "priority = 90", service("web", "cold", "b a", `apart = ["db"]`)), "pause a, switchover a web, kill w, lapse a, start w, resume a", "db active b"},
		{"a failover would displace a forced service", "a b w", db("volume", "a b", "priority = 90", service("web", "cold", "b a", `apart = ["db"]`)), "pause a, switchover a web, kill w, restart a, start w, resume a", "web runs on [a]"},
		{"a service would displace one that it requires", "a b w", db("volume", "a b", "load = 60\npriority = 90", service("web", "cold", "a", "load = 60\n"+requires)), "lead a", "db active a"},
		{"a confirmed failover would displace a required service", "a b w", db("cold", "a b", "load = 60\npriority = 90", service("web", "volume", "a b", "load = 60\n"+requires+"\n"+manual)), "lead a", "db active a"},
		{"a required service moves before a replica has caught up", "a b w", db("cold", "a b", "", service("web", "volume", "a b", requires)), "kill b, break a db, resync b", "web runs on [b]"},
		{"a replica does not catch up with a required service", "a b w", db("cold", "a b", "", service("web", "volume", "a b", requires)), "kill b, break a db, slow b, start b", "web runs on []"},
		{"a power loss takes the only write of a generation", "a b w", db("volume", "b a", manual), "kill w, unsynced b, start b, keep b", "db failed"},
		{"a node returns just before the leader's cold start ends", "a b w", db("fenced", "a b", ""), "lead b, fence a, kill a, uptime b 49s, start a", "db active a"},
		{"an unreachable node has the only recent remote replica", "a b w/x y wl", db("volume", "a b", withRemote+withSiteFailover), "lead wl, slow y, cut x y, ask y", "status on y"},
		{"a group does not fit at the other site", "a b w/x", db("async", "a b", withRemote+"load = 60", service("web", "cold", "b a", withRemote+"load = 60\n"+`after = ["db"]`)), "isolate a, ask x", "status on x"},
		{"an undrained node would go to another service", "a b w", db("cold", "b", "priority = 90", service("web", "fenced", "a b", `apart = ["db"]`)), "fence a, kill b, drain a b, start b, kill a", "db failed"},
		{"a broken service would displace an earlier one", "a b w", db("cold", "a b", "load = 60\npriority = 90\n"+manual, service("web", "cold", "b", "load = 60\n"+`after = ["db"]`)), "kill b, break b web, kill a, start b", "b reports a problem with web"},
		{"no member of a group fits at the other site", "a b w/x", db("volume", "b a", withRemote, service("web", "cold", "b a", withRemote+requires), service("app", "cold", "a", `apart = ["db"]`)), "move b, kill b, kill x", "web runs on []"},
		{"a failback would displace a service that has no other node", "a b w", db("cold", "b", "load = 60\npriority = 90", service("web", "cold", "b a", withFailback+"load = 60")), "kill b, start b", "db active b"},
		{"the other site would force a service next to a competitor", "a b w/x", db("cold", "a", "", service("web", "async", "b a", withRemote+`apart = ["db"]`)), "slow x, kill b, ask x", "web runs on []"},
		{"a failback displaces a group that can move", "a b w", db("cold", "b a", "load = 40\npriority = 90", service("web", "cold", "b a", withFailback+"load = 100"), service("app", "cold", "b a", "load = 40\npriority = 90\n"+requires)), "kill b, start b", "web runs on [b]"},
		{"a pinned service fails after it has written alone", "a b w", db("volume", "a b", manual), "kill w, cut a b, heal a, break a db", "hanode failover db"},
		{"repeated failovers change the choice of a standby", "a b c", db("cold", "a b c", ""), "break a db, fix a db, break b db, fix b db, kill c", "db active a"},
		{"a restarted node has not seen an earlier service ready", "a b w", db("cold", "a b", manual, service("web", "cold", "a b", `after = ["db"]`)), "break a db, restart b", "DOWN until db is ready"},
		{"a pinned node returns after it has written alone", "a b w", db("memory", "a b", ""), "kill w, cut a b, kill a, heal b, start w, start a", "db active a"},
		{"a pinned and drained node has rebooted with its standby", "a b", db("volume", "b a", ""), "cut a b, kill b, drain a b, kill a, heal a, start a, start b, kill a", "db failed"},
		{"a service fails on a node that it may no longer use", "a b w", db("cold", "b a", ""), "drain b a, keep a, break b db, kill w", "db failed b"},
		{"a service that cannot be fenced does not reserve a standby", "a b c w w2", db("volume", "a b", "", service("web", "fenced", "c b", `apart = ["db"]`)), "fence a, isolate c, lead b", "automatic failover to b"},
		{"a failover would displace an earlier service", "a b c", db("cold", "b", "load = 60\npriority = 90", service("web", "fenced", "c b", `after = ["db"]`), service("app", "cold", "c b", "load = 60")), "lead a", "tries b, if db starts"},
		{"a pinned and displaced service has not written alone", "a b w", db("volume", "a b", "priority = 90", service("web", "volume", "b a", `apart = ["db"]`)), "pause a, switchover a web, kill w, restart a, resume a, cycle a", "db active"},
		{"the standby has no vote, and the voters are partitioned", "a b w c", db("cold", "b c", ""), "lead b, cut a w", "DOWN until b returns"},
		{"a displacing failover waits for fencing", "a b w", db("fenced", "a b", "", service("web", "cold", "b", "priority = 90\n"+`apart = ["db"]`)), "lead b, fence a, kill a", "web runs on [b]"},
		{"a fenced service would displace its earlier service", "a b w", db("cold", "a", "load = 60\npriority = 90", service("web", "fenced", "b a", "load = 60\n"+`after = ["db"]`)), "lead w", "automatic failover to a"},
		{"the other site avoids a node", "a b w/x y wl", db("volume", "a b", withRemote+withSiteFailover), "avoid x", "protected"},
	} {
		t.Run(x.name, func(t *testing.T) {
			k := newWalk(t, 1, newTally())
			k.d = &deployment{rng: k.d.rng, profile: "wan", services: x.services}
			for i, members := range strings.Split(x.members, "/") {
				if k.d.addSite(siteNames[i], members); i > 0 {
					k.d.registers = map[string]*ticket.Register{}
				}
			}
			var c *claims
			got := ""
			k.d.inSession(t, func(s *session) {
				k.start(s)
				for step := range strings.SplitSeq(x.steps, ", ") {
					k.perform(s, strings.Split(step, " "))
				}
				if c = k.collect(s); k.nextRemedy(s, "db") != nil {
					got = k.nextRemedy(s, "db").Sentence()
				}
			})
			k.judge(c)
			got += fmt.Sprint("\nweb runs on ", k.d.servedBy("web"))
			for _, st := range k.shown {
				got += "\n" + describe(st)
			}
			if !strings.Contains(got, x.want) || len(k.contradictions) > 0 {
				t.Errorf("want %q and no contradiction, got %s\n%v", x.want, got, k.contradictions)
			}
		})
	}
}

func TestAServiceThatIsAboutToStartCountsInForecasts(t *testing.T) {
	services := []serviceConfig{{"db", "cold", "sync", []string{"b", "a"}, ""}, {"web", "cold", "sync", []string{"a"}, `apart = ["db"]` + "\n"}}
	withServices(t, "a b w", services, func(d *deployment, s *session) {
		b := d.named("b")
		view := b.core.View(b.now(), b.wall())
		db, web := &view.Others[0], &view.Others[1]
		web.Active, web.Facts.Released = 0, true
		report := web.Facts.Reports[web.Facts.Lock.Holder.Node]
		report.Serving = false
		web.Facts.Reports[web.Facts.Lock.Holder.Node] = report
		if o := view.Outlook(db.Facts); db.Active == 0 || o.Protected {
			t.Errorf("db runs on member %d, and its forecast is %q", db.Active, o.Text)
		}
	})
}

func TestAnActiveActiveServiceCannotBeForced(t *testing.T) {
	withServices(t, "a b w", []serviceConfig{{name: "db", kind: "exclusive", nodes: []string{"a", "b"}}}, func(d *deployment, s *session) {
		a, force := d.named("a"), api.OpForce.Command(api.ForceRequest{Service: "db", To: "a", AcceptLoss: true})
		_, err := (&walk{d: d}).runCommand(s, operatorCommand{on: a, Command: force}, false)
		if l := a.core.State().ServiceByName("db").Lock; err == nil || l.Holder.Node != 0 {
			t.Errorf("the holder is %v, and the error %v", l.Holder, err)
		}
	})
}

// perform takes one step, which is a verb, a member and further arguments.
func (k *walk) perform(s *session, words []string) {
	m, e := k.d.named(words[1]), happening{apply: func() {}}
	switch words[0] {
	case "kill":
		e = happening{m.name + " dies", m.powerOff}
	case "start":
		e = happening{m.name + " returns", m.start}
	case "cycle":
		e = m.at.powerCycle(s)
	case "cut":
		e = happening{strings.Join(words, " "), func() { m.w.script.cut(m.i, k.d.named(words[2]).i) }}
	case "heal":
		e = happening{"heal", func() { m.w.script.apply(step{verb: heals}) }}
	case "lead":
		m.w.candidate(m.host, true)
	case "break":
		m.broken[words[2]] = true
	case "fix":
		delete(m.broken, words[2])
	case "wan":
		k.d.wanDown = !k.d.wanDown
		s.runFor(settleFor * 2)
	case "ask":
		k.ask = m
	case "isolate":
		e.apply = func() { m.w.script.apply(step{verb: isolates, member: m.i}) }
	case "lapse":
		n := m.core.State().ServiceByName("db").No
		m.step(decide.Lapsed{Service: n, Epoch: m.gate(n).epoch})
	case "restart":
		m.crash()
		m.start()
	case "switchover":
		must(k.runCommand(s, operatorCommand{on: m, Command: api.OpSwitchover.Command(api.MoveRequest{Service: words[2], To: m.name})}, false))
	case "move":
		must(k.runCommand(s, operatorCommand{on: m, Command: api.OpSiteSwitchover.Command(api.SiteMoveRequest{Service: "db"})}, false))
	case "drain":
		must(k.runCommand(s, operatorCommand{on: m, Command: api.OpDrain.Command(api.MemberRequest{Name: words[2], AllowDown: true})}, false))
		m.w.order(m.host, &state.Command{Who: "operator", Desired: &state.Desired{Service: "db", Want: "run"}}) // the drain has stopped it
	case "resume":
		must(k.runCommand(s, operatorCommand{on: m, Command: api.OpResume.Command(api.PauseRequest{Service: "db"})}, false))
	case "slow":
		m.slowDisk = true
	case "resync": // it returns, and its replicas need a few seconds
		m.slowDisk = true
		m.start()
		m.w.after(3*time.Second, func() { m.slowDisk = false })
	case "uptime":
		s.runFor(must(time.ParseDuration(words[2])) - m.core.View(m.now(), m.wall()).Up)
	case "unsynced":
		m.loseFirstWrite(s)
	case "keep":
		next := slices.Clone(k.d.services)
		next[0].nodes = words[1:]
		k.judgePlan(s, operatorCommand{on: m, services: next, Command: api.OpApply.Command(api.ApplyRequest{Text: k.d.render(next)})})
	case "fence":
		m.at.testFences("no response")
	case "force":
		k.judgePlan(s, operatorCommand{on: m, Command: api.OpForce.Command(api.ForceRequest{Service: "db", To: m.name, AcceptLoss: true, VerifiedOff: words[2:]})})
	case "pause":
		must(k.runCommand(s, operatorCommand{on: m, Command: api.OpPause.Command(api.PauseRequest{Service: "db"})}, false))
	case "avoid":
		must(k.runCommand(s, operatorCommand{on: m, Command: api.OpService.Command(api.ServiceRequest{Service: "db", Action: api.ActionAvoid, Node: m.name})}, false))
	}
	k.suffer(s, m.at, e)
}

// loseFirstWrite powers the active node of db off, as if the first write of its generation had been the last, and had reached only the standbys.
func (m *machine) loseFirstWrite(s *session) {
	v, first := m.replica("db"), -1
	s.runUntil(coldStart, func() bool {
		first = slices.IndexFunc(v.ops[:v.acked], func(o op) bool { return o.pos.Gen == v.facts.Gen })
		return first >= 0
	})
	acked := m.w.acked(v.no)
	acked.ops = where(acked.ops, func(o op) bool { return int(o.pos.Seq) <= first+1 })
	m.powerOff()
	s.runFor(time.Second)
	for _, o := range where(m.at.machines, (*machine).isNode) {
		r := o.replica("db")
		r.disk = first + int(bit(o != m))
		r.lostPower()
	}
}
