package bubble

import (
	"testing"

	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
)

func startService(w *World, blocks string) (a, b *Machine) {
	all := w.Site("paris", "a", "b", "w")
	all[0].Apply(`cluster { profile = "normal" }
service "db" {
  nodes = ["a", "b"]
  vip "192.0.2.1/32" { interface = "lo" }
  process "main" { start = ["/bin/true"] }
` + blocks + "\n}")
	w.Until("db is protected", func() bool { return all[0].Service("db").Protection == api.Protected })
	return all[0], all[1]
}

func TestAnIsolatedNodeLosesItsService(t *testing.T) {
	Run(t, func(w *World) {
		a, b := startService(w, "")
		w.Isolate(a)
		w.Until("db runs on b", func() bool { return w.RunsOn("db") == "b" })
		if a.Answers("192.0.2.1") || !b.Answers("192.0.2.1") {
			w.Error("the virtual IP has not moved to b")
		}
		w.Heal()
		w.Until("a is the standby", func() bool { return b.Service("db").Standby == "a" })
	})
}

func TestFilesSurviveTheLossOfTheActiveNode(t *testing.T) {
	Run(t, func(w *World) {
		a, b := startService(w, `volume "data" { path = "$DIR/db" }`+"\n rewind {}")
		w.Must(a.WriteFile("$DIR/db/file", "one"))
		w.Kill(a)
		w.Until("db runs on b", func() bool { return w.RunsOn("db") == "b" })
		if got, err := b.ReadFile("$DIR/db/file"); got != "one" {
			w.Fatalf("b has %q (%v)", got, err)
		}
		w.Must(b.WriteFile("$DIR/db/file", "two"))
		a.Start()
		w.Until("a has caught up", func() bool {
			got, _ := a.ReadFile("$DIR/db/file")
			return got == "two"
		})
	})
}

// The first heartbeat of a daemon says that it has not reached any member yet.
func TestOrdersWaitForAStandbyThatHasJustBeenStarted(t *testing.T) {
	Run(t, func(w *World) {
		a, b := startService(w, "")
		firstHeartbeat := func() {
			w.Must(a.member.On(func(c *decide.Core) {
				a.member.StepNow(decide.Received{From: c.State().MemberByName("b").No, Frame: &decide.Beat{Inc: b.member.Dir().Inc + 1}})
			}))
		}
		firstHeartbeat()
		if plan := Do(a, api.OpDrain, api.MemberRequest{Order: api.Order{Plan: true}, Name: "a"}).Plan; len(plan.Warnings) > 0 {
			w.Errorf("the plan of a drain: %+v", plan)
		}
		firstHeartbeat()
		Do(b, api.OpSwitchover, api.MoveRequest{Service: "db"})
	})
}
