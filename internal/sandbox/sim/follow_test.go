package sim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/decide"
)

// withServices runs f on a site in which these services have started.
func withServices(t *testing.T, members string, services []serviceConfig, f func(*deployment, *session)) {
	defer func() {
		if r := recover(); r != nil {
			t.Error(r)
		}
	}()
	k := newWalk(t, 1, newTally())
	k.d = &deployment{rng: k.d.rng, profile: "wan", services: services}
	k.d.addSite(siteNames[0], members)
	k.d.inSession(t, func(s *session) {
		k.start(s)
		f(k.d, s)
	})
}

// withReports returns a copy of a heartbeat with altered reports. Other frames are returned unchanged.
func withReports(f decide.Frame, alter func(*decide.Report)) decide.Frame {
	sent, ok := f.(*decide.Beat)
	if !ok {
		return f
	}
	b := *sent
	b.Reports = slices.Clone(b.Reports)
	for i := range b.Reports {
		alter(&b.Reports[i])
	}
	return &b
}

// followNetworks tamper with the frames from which the leader learns why a service has moved.
var followNetworks = map[string]func(*world, event) decide.Frame{
	"intact": func(_ *world, e event) decide.Frame { return e.frame },
	"lost releases": func(w *world, e event) decide.Frame {
		if _, ok := e.frame.(*decide.Release); ok && !w.chance(4) {
			return nil
		}
		return e.frame
	},
	"replayed releases": func(w *world, e event) decide.Frame {
		if _, ok := e.frame.(*decide.Release); ok {
			e.at = w.t + int64(w.between(0, time.Second))
			w.push(e)
		}
		return e.frame
	},
	"false health": func(_ *world, e event) decide.Frame {
		return withReports(e.frame, func(r *decide.Report) { r.Unhealthy = r.Unhealthy && !r.Serving })
	},
}

// app requires web, which requires db. Every sequence of up to two events happens to db, each as soon as db is served again,
// which races with the moves of the others. They must end up with db, and count a failover if and only if db has failed.
func TestDependentsCountAFailoverOnlyAfterAFailure(t *testing.T) {
	nodes := []string{"a", "b", "c"}
	services := []serviceConfig{{"db", "cold", "sync", nodes, ""}, {"web", "volume", "sync", nodes, "requires = [\"db\"]\n"}, {"app", "cold", "sync", nodes, "requires = [\"web\"]\n"}}
	for network, tamper := range followNetworks {
		for _, first := range []string{"switchover", "drain", "failback", "failure"} {
			for _, second := range []string{"nothing", "switchover", "failure", "restart", "election"} {
				t.Run(strings.Join([]string{network, first, second}, "/"), func(t *testing.T) {
					withServices(t, "a b c", services, func(d *deployment, s *session) {
						w := d.sites[0].world
						w.o.tamper = func(e event) decide.Frame { return tamper(w, e) }
						d.happenToDB(s, first, "b")
						d.happenToDB(s, second, "c")
						s.runFor(returnWithin)
						st, failed := w.script.newest(), first == "failure" || second == "failure"
						for _, name := range []string{"web", "app"} {
							v := st.ServiceByName(name)
							if on := d.servedBy(name); on == nil || on[0] == "a" || !slices.Equal(on, d.servedBy("db")) {
								t.Errorf("%s runs on %v, and db on %v", name, on, d.servedBy("db"))
							} else if failed != (len(v.Moves) > 0) {
								t.Errorf("%s has %d failovers: %s", name, len(v.Moves), st.Decision(v.LastMove).Sentence)
							}
						}
					})
				})
			}
		}
	}
}

// happenToDB applies an event to the service db, and waits until it is served in a new epoch.
func (d *deployment) happenToDB(s *session, what, to string) {
	m := d.named(d.servedBy("db")[0])
	db := *m.core.State().ServiceByName("db")
	epoch := m.gate(db.No).epoch
	switch what {
	case "nothing":
		return
	case "election":
		m.w.candidate(m.w.hosts[(m.w.leader().i+1)%len(m.w.hosts)], true)
		return
	case "failure":
		d.named("a").broken["db"], m.broken["db"] = true, true // so that it does not return to a
		d.named("a").tend(&db)
		s.runFor(m.core.State().Timing().Renew)
	case "restart":
		g := m.gate(db.No)
		g.open, g.deadline, g.until = false, 0, m.w.t
		m.step(decide.MadeAnew{Service: db.No, Since: m.now()})
	default:
		m.step(&decide.Order{ID: 1, Service: db.No, To: to, What: what, By: "operator"})
	}
	moved := func(o *machine) bool { return o.runs("db") && o.gate(db.No).epoch > epoch }
	for began := time.Now(); !slices.ContainsFunc(d.machines, moved); s.runFor(quantum) {
		if time.Since(began) > returnWithin {
			m.w.fail("db is not served after a %s", what)
		}
	}
}
