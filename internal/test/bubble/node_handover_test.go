package bubble_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

func TestADaemonThatEndsHandsOverWhatRequiresOneAnother(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b, _ := startDB(w, "", `service "web" {
  nodes    = ["a", "b"]
  requires = ["db"]
  process "main" { start = ["/bin/true"] }
}`)
		w.Until("web runs", func() bool { return w.RunsOn("web") == "a" })
		a.Stop()
		w.Until("both run on b", func() bool { return w.RunsOn("web") == "b" && w.RunsOn("db") == "b" })
		if hasAlarm(b, alarm.FailedOver, "") {
			w.Error("a service was not handed over")
		}
	})
}

func TestADaemonDoesNotWaitLongForATakeoverAfterTheQuorumIsLost(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, _, _ := startDB(w, "hook \"h\" {\n at = \"before-stop\"\n exec = [\"/bin/true\", \"stopping\"]\n}", "")
		w.OnProgram("stopping", func(bubble.Call) (int, string) { w.Isolate(a); return 0, "" })
		began := time.Now()
		if a.Stop(); time.Since(began) > 10*time.Second {
			w.Errorf("the shutdown took %v", time.Since(began))
		}
	})
}

func TestANodeThatLeavesGivesItsServicesAwayFirst(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b, _ := startDB(w, "", "")
		plan := bubble.Do(a, api.OpLeave, api.LeaveRequest{Order: api.Order{Plan: true}}).Plan
		if len(plan.Steps) != 2 || w.RunsOn("db") != "a" {
			w.Errorf("the plan: %+v", plan)
		}
		bubble.Do(a, api.OpLeave, api.LeaveRequest{})
		w.Until("b serves, and is the only node", func() bool { return w.RunsOn("db") == "b" && b.Status().Member("a") == nil })
		w.Must(a.AwaitExit())
	})
}

func TestANodeThatMissesTimersHandsOverOnlyOnceAndOnlyToAHealthierNode(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b, _ := startDB(w, "", "")
		after := func(d time.Duration, node, why string) {
			w.Helper()
			if time.Sleep(d); w.RunsOn("db") != node {
				w.Fatalf("db runs on %q, but %s", w.RunsOn("db"), why)
			}
		}
		keepMissing := func(m *bubble.Machine) {
			for range 12 {
				m.MissTimer(30)
				time.Sleep(500 * time.Millisecond)
			}
		}
		a.MissTimer(60)
		awaitAlarm(w, a, alarm.Late, "missed a timer by")
		after(5*time.Second, "a", "the move should wait until a has been on time for a while")
		awaitActive(w, "b")
		awaitProtected(w, b)
		if text := bubble.Do(b, api.OpExplain, "db").Sentence; !strings.Contains(text, "a reported itself unhealthy: the daemon missed a timer") {
			w.Errorf("explain says %q", text)
		}

		b.MissTimer(60)
		after(13*time.Second, "b", "a is no healthier")
		keepMissing(b)
		after(10*time.Second, "a", "b kept missing its timers")
		keepMissing(a)
		after(10*time.Second, "a", "a has recently handed it over")
		bubble.Do(a, api.OpSwitchover, api.MoveRequest{Service: "db"})
		keepMissing(b)
		after(time.Second, "b", "b has recently handed it over")
	})
}

func TestADaemonWithTheLastReplicaWaitsForAResync(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		text := w.Spec(dbSpec("volume \"data\" {\n path = \"$DIR/db\"\n resync_rate = \"128KiB\"\n}", ""))
		a := w.Site("paris", "a", "b", "w")[0]
		a.Apply(strings.Replace(text, `, "b"`, "", 1))
		awaitActive(w, "a")
		for i := range 20 {
			w.Must(a.WriteFile(fmt.Sprint("$DIR/db/", i), strings.Repeat("x", 128<<10)))
		}
		a.Apply(text)
		time.Sleep(2 * time.Second)
		var stopping sync.WaitGroup
		defer stopping.Wait()
		stopping.Go(a.Stop)
		awaitAlarm(w, a, alarm.LastCopy, "db")
		awaitActive(w, "b")
	})
}

func TestAFloodOfEventsDoesNotDelayTheRenewalOfALease(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, _, _ := startDB(w, "", "")
		epoch := a.Service("db").Epoch
		for range 3000 {
			a.Samples()
			time.Sleep(900 * time.Microsecond)
		}
		if time.Sleep(time.Second); a.Service("db").Epoch != epoch {
			w.Error("the lease has expired")
		}
	})
}
