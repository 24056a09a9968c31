package bubble_test

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

// startSelfReplicating starts db with a standby whose check fails while the link is broken or db runs nowhere.
func startSelfReplicating(w *bubble.World, keys ...string) (nodes []*bubble.Machine, broken *atomic.Bool) {
	broken = new(atomic.Bool)
	w.OnProgram("replicating", func(bubble.Call) (int, string) {
		if broken.Load() || w.RunsOn("db") == "" {
			return 1, "link down"
		}
		return 0, ""
	})
	nodes = w.Site("paris", "a", "b", "w")
	nodes[0].Apply(`cluster { profile = "normal" }
service "db" {
  nodes = ["a", "b"]
  process "main" {
    start   = ["/bin/true"]
    standby = "hot"
    promote = ["/bin/true"]
  }
  check "replica" {
    exec     = ["/bin/true", "replicating"]
    from     = ["standby"]
    every    = "100ms"
    timeout  = "100ms"
  }
` + strings.Join(keys, "\n") + "\n}")
	awaitActive(w, "a")
	awaitProtected(w, nodes[0])
	time.Sleep(time.Second)
	return nodes, broken
}

func TestAStaleStandbyWaitsForAnOperator(t *testing.T) {
	for _, then := range []string{"confirm", "restart the standby", "return"} {
		t.Run(then, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				nodes, broken := startSelfReplicating(w)
				a, b := nodes[0], nodes[1]
				broken.Store(true)
				w.Until("the forecast is a manual failover", func() bool { return b.Service("db").Outlook == api.OutlookManual })
				a.PowerOff()
				if then == "restart the standby" {
					w.Kill(b)
					b.Start()
				}
				time.Sleep(8 * time.Second)
				if r := b.Service("db").Remedy; w.RunsOn("db") != "" || r == nil || strings.Join(r.Command, " ") != "hanode failover db" {
					w.Fatalf("db runs on %q, and the remedy is %+v", w.RunsOn("db"), r)
				}
				if then == "return" {
					a.Start()
					awaitActive(w, "a")
					return
				}
				if risk := bubble.Do(b, api.OpFailover, api.MoveRequest{Service: "db", Order: api.Order{Plan: true}}).Plan.Risk; risk.None() {
					w.Errorf("at risk: %+v", risk)
				}
				bubble.Do(b, api.OpFailover, api.MoveRequest{Service: "db"})
				awaitActive(w, "b")
			})
		})
	}
}

func TestACheckThatFailsWithTheActiveNodeDoesNotBlockTheFailover(t *testing.T) {
	for name, fail := range map[string]func(*bubble.Machine){
		"power": (*bubble.Machine).PowerOff,
		"crash": func(m *bubble.Machine) { m.Break("db") },
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				nodes, _ := startSelfReplicating(w)
				fail(nodes[0])
				awaitActive(w, "b")
			})
		})
	}
}

func TestACrashSoonAfterTheStandbyFellBehindDoesNotPromoteIt(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		nodes, broken := startSelfReplicating(w, `check "port" { exec = ["/bin/true"] }`, "on_failure { restarts = 0 }")
		broken.Store(true)
		w.Until("the forecast is a manual failover", func() bool { return nodes[1].Service("db").Outlook == api.OutlookManual })
		time.Sleep(500 * time.Millisecond) // failures between two heartbeats count as simultaneous
		nodes[0].Break("db")
		if time.Sleep(8 * time.Second); w.RunsOn("db") == "b" {
			w.Error("the stale standby was promoted")
		}
	})
}

func TestAHungPrimaryCanBeFailedOver(t *testing.T) {
	for _, c := range []struct {
		then     string
		stale    bool
		restarts int
	}{{"failover", false, 0}, {"failover", false, 1}, {"failover", true, 0}, {"ignore", true, 0}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				var hung atomic.Bool
				w.OnProgram("answers", func(bubble.Call) (int, string) {
					if hung.Load() && w.RunsOn("db") != "b" {
						return 1, "no answer"
					}
					return 0, ""
				})
				nodes, broken := startSelfReplicating(w, `check "port" { exec = ["/bin/true", "answers"] }`, fmt.Sprintf("on_failure {\nrestarts = %d\nthen = %q\n}", c.restarts, c.then))
				b := nodes[1]
				if broken.Store(true); c.stale {
					time.Sleep(10 * time.Second)
				}
				if hung.Store(true); c.stale {
					time.Sleep(10 * time.Second)
					if r := b.Service("db").Remedy; r == nil || strings.Join(r.Command, " ") != "hanode failover db" {
						w.Fatalf("the remedy is %+v", r)
					}
					bubble.Do(b, api.OpFailover, api.MoveRequest{Service: "db"})
				}
				awaitActive(w, "b")
			})
		})
	}
}

func TestAServiceThatWillNotMoveDoesNotBlockATakeover(t *testing.T) {
	const automatic = "load = 60\nsite_failover = \"automatic\"\nmax_loss = \"1m\""
	for name, keys := range map[string]string{"manual": "load = 60", "stopped": automatic} {
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				a := startTwoSites(w, "c").on["a"]
				_, token := w.Arbiter("arbiter")
				bubble.Do(a, api.OpArbiterJoin, api.SiteRequest{Token: token})
				time.Sleep(5 * time.Second)
				if a.Apply(twoSiteSpec(w, keys, automatic)); name == "stopped" {
					time.Sleep(30 * time.Second)
					bubble.Do(a, api.OpService, api.ServiceRequest{Service: "db", Action: api.ActionStop})
				}
				time.Sleep(30 * time.Second)
				a.PowerOff()
				w.Until("web is taken over", func() bool { return w.RunsOn("web") == "c" })
			})
		})
	}
}

// twoSiteSpec has the services db and web on a, each with some further keys.
func twoSiteSpec(w *bubble.World, db, web string) string {
	const block = "service %q {\nnodes = [\"a\"]\nprocess \"main\" { start = [\"/bin/true\"] }\nremote \"lyon\" {}\n%s\n}\n"
	return w.Spec("cluster { profile = \"normal\" }\nnode \"a\" { capacity = 200 }\n" + fmt.Sprintf(block+block, "db", db, "web", web))
}

func applyAndSettle(m *bubble.Machine, text string) {
	m.Apply(text)
	time.Sleep(6 * time.Second)
}

func loseParis(s *movingSites, r api.SiteMoveRequest) (*api.Outcome, error) {
	s.on["a"].PowerOff()
	s.Heal()
	time.Sleep(6 * time.Second)
	r.VerifiedOff = []string{"paris"}
	return bubble.Try(s.on["c"], api.OpSiteFailover, r)
}

func TestServicesThatDoNotFitAtTheSecondSiteAreNotProtected(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		s := startTwoSites(w, "c")
		a, text := s.on["a"], twoSiteSpec(w, "load = 60", "load = 60")
		if p := bubble.Do(a, api.OpApply, api.ApplyRequest{Text: text, Order: api.Order{Plan: true}}).Plan; !strings.Contains(fmt.Sprint(p.Warnings), "web could not start at lyon") {
			w.Errorf("apply warns: %q", p.Warnings)
		}
		applyAndSettle(a, text)
		for _, m := range s.on {
			w.Until(m.Name+" shows that only db fits", func() bool {
				return m.Service("db").Remote.State == api.RemoteInSync && m.Service("web").Remote.State == api.ReasonRemoteUnable
			})
		}
		_, err := bubble.Try(a, api.OpSiteSwitchover, api.SiteMoveRequest{All: true, To: "lyon"})
		if wantRefusal(w.T, err, api.CodeRefused, "no spare capacity"); len(w.Calls("stop")) > 0 {
			w.Error("a refused move has stopped a service")
		}
		bubble.Do(a, api.OpSiteSwitchover, api.SiteMoveRequest{Service: "web"}) // it fits alone
		_, err = bubble.Try(a, api.OpSiteSwitchover, api.SiteMoveRequest{Service: "db"})
		wantRefusal(w.T, err, api.CodeRefused, "no spare capacity")
		bubble.Do(a, api.OpSiteFailback, api.SiteMoveRequest{All: true})
		if _, err := loseParis(s, api.SiteMoveRequest{All: true}); err == nil || w.RunsOn("db") != "c" {
			w.Errorf("db runs on %q: %v", w.RunsOn("db"), err)
		}
	})
}

func TestServicesAreSpreadOverTheSecondSite(t *testing.T) {
	for _, planned := range []bool{true, false} {
		bubble.Run(t, func(w *bubble.World) {
			s := startTwoSites(w, "c d w")
			const keys = "load = 60\nvolume \"data\" { path = \"$DIR/%s\" }"
			applyAndSettle(s.on["a"], twoSiteSpec(w, fmt.Sprintf(keys, "db"), fmt.Sprintf(keys, "web")))
			if planned {
				bubble.Do(s.on["a"], api.OpSiteSwitchover, api.SiteMoveRequest{All: true, To: "lyon"})
			} else if _, err := loseParis(s, api.SiteMoveRequest{All: true}); err != nil {
				w.Fatal(err)
			}
			if got := w.RunsOn("db") + w.RunsOn("web"); got != "cd" && got != "dc" {
				w.Errorf("the services run on %q", got)
			}
		})
	}
}

func TestAServiceThatDoesNotFitKeepsRunningAtAnIsolatedSite(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		s := startTwoSites(w, "c")
		a := s.on["a"]
		_, token := w.Arbiter("arbiter")
		bubble.Do(a, api.OpArbiterJoin, api.SiteRequest{Token: token})
		time.Sleep(5 * time.Second)
		const keys = "load = 60\nsite_failover = \"automatic\"\nmax_loss = \"1m\""
		a.Apply(twoSiteSpec(w, keys, keys))
		time.Sleep(40 * time.Second)
		w.Isolate(a)
		awaitActive(w, "c")
		if time.Sleep(5 * time.Second); w.RunsOn("web") != "a" {
			w.Errorf("web runs on %q", w.RunsOn("web"))
		}
	})
}

func TestTheLossOfAVolumeThatTheSecondSiteNeverSawIsUnknown(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		s := startTwoSites(w, "c")
		a, c := s.on["a"], s.on["c"]
		applyAndSettle(a, twoSiteSpec(w, "", ""))
		w.Isolate(a)
		applyAndSettle(a, twoSiteSpec(w, `volume "data" { path = "$DIR/db" }`, ""))
		if db := bubble.Do(c, api.OpSiteStatus, api.SiteQuery{}).Services[0]; db.LossMs >= 0 {
			w.Errorf("site status: %+v", db)
		}
		out, err := loseParis(s, api.SiteMoveRequest{Service: "db"})
		if w.Must(err); out.Lost.None() {
			w.Errorf("the command reports %+v", out.Lost)
		}
		for _, d := range c.State().Decisions {
			if d.Service == "db" && d.To != "" && !strings.HasPrefix(d.Lost, "unknown") {
				w.Errorf("the %s lost %q", d.Kind, d.Lost)
			}
		}
	})
}

func TestTheRemedyReunitesAGroupThatOnlyOneSiteKnows(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		s := startTwoSites(w, "c")
		const shop = `group = "shop"`
		a := s.on["a"]
		applyAndSettle(a, twoSiteSpec(w, shop, ""))
		w.Isolate(a)
		a.Apply(twoSiteSpec(w, shop, shop))
		_, err := loseParis(s, api.SiteMoveRequest{Service: "shop"})
		w.Must(err)
		a.Start()
		time.Sleep(10 * time.Second)
		for _, m := range s.on {
			web := m.Service("web")
			if r := web.Remedy; r == nil || r.Node != "a" || strings.Join(r.Command, " ") != "hanode site switchover shop --to paris" || strings.Contains(web.Note, "arbiter") {
				w.Fatalf("%s shows %q and the remedy %+v", m.Name, web.Note, r)
			}
		}
		bubble.Do(a, api.OpSiteSwitchover, api.SiteMoveRequest{Service: "shop", To: "paris"})
		w.Until("the group runs", func() bool { return w.RunsOn("db")+w.RunsOn("web") == "aa" })
	})
}

func TestALostChangeIsReportedEvenIfItRestoredAnEarlierText(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		s := startTwoSites(w, "c")
		a, c := s.on["a"], s.on["c"]
		reverted := func() bool {
			return slices.ContainsFunc(bubble.Do(a, api.OpAlarms, api.None{}), func(x api.Alarm) bool { return x.Code == "spec-reverted" })
		}
		first := twoSiteSpec(w, "priority = 1", "")
		applyAndSettle(a, first)
		bubble.Do(a, api.OpSiteSwitchover, api.SiteMoveRequest{Service: "db"})
		applyAndSettle(c, strings.Replace(string(c.State().Spec.Source), "priority = 1", "priority = 2", 1))
		bubble.Do(a, api.OpSiteFailback, api.SiteMoveRequest{Service: "db"})
		if reverted() {
			w.Error("an ordinary change raised the alarm")
		}
		w.Isolate(a)
		a.Apply(first)
		_, err := loseParis(s, api.SiteMoveRequest{Service: "db"})
		w.Must(err)
		a.Start()
		w.Until("the alarm is raised", reverted)
		c.Apply(strings.Replace(string(c.State().Spec.Source), "priority = 2", "priority = 3", 1))
		if time.Sleep(10 * time.Second); !reverted() {
			w.Error("a different change cleared the alarm")
		}
		c.Apply(strings.Replace(string(c.State().Spec.Source), "priority = 3", "priority = 1", 1))
		w.Until("the alarm is cleared", func() bool { return !reverted() })
	})
}
