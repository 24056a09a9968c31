package bubble_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/notify"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

const (
	scriptAlert = `alert "script" { exec = ["/bin/true", "script"] }` + "\n"
	pingCheck   = `check "ping" { exec = ["/bin/true", "ping"] }` + "\n"
)

// notifications lists what an alert's program has received, as in "raised down db", sorted and separated by commas.
func notifications(w *bubble.World, program string) string {
	var all []string
	for _, c := range w.Calls(program) {
		var m notify.Message
		if w.Must(json.Unmarshal([]byte(c.Input), &m)); alarm.PartOf(m.Code) != alarm.Unrelated {
			all = append(all, m.State+" "+m.Code+" "+m.Object)
		}
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
}

// mentions checks the printed form of a value. A part that begins with "!" must be absent.
func mentions(w *bubble.World, value any, parts ...string) {
	w.Helper()
	text := fmt.Sprintf("%+v", value)
	for _, part := range parts {
		if wanted, absent := strings.CutPrefix(part, "!"); strings.Contains(text, wanted) == absent {
			w.Errorf("%q does not match %s", part, text)
		}
	}
}

// switchablePing makes pingCheck exit with the returned status.
func switchablePing(w *bubble.World) *atomic.Int32 {
	status := new(atomic.Int32)
	w.OnProgram("ping", func(bubble.Call) (int, string) { return int(status.Load()), "" })
	return status
}

func TestAScriptGetsEachFailoverUnlessItAsksForOneNotification(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b, _ := startDB(w, "", scriptAlert+"service \"web\" {\n nodes = [\"a\", \"b\"]\n}\nalert \"pager\" {\n exec = [\"/bin/true\", \"page\"]\n combine = true\n}")
		time.Sleep(5 * time.Second)
		wantMetrics(w, b, `service_moves_total{kind="failover",service="db"} 0`)
		w.Kill(a)
		awaitActive(w, "b")
		time.Sleep(2100 * time.Millisecond)
		mentions(w, notifications(w, "script"), "raised failed-over db, raised failed-over web")
		time.Sleep(20 * time.Second)
		mentions(w, notifications(w, "page"), "raised node-silent a", "!failed-over")
	})
}

func TestAnAlarmIsReportedAsOverAfterARestart(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b, witness := startDB(w, "", scriptAlert)
		w.Kill(b, witness)
		time.Sleep(15 * time.Second)
		mentions(w, a.Status(), "node-silent", "!member replace")
		w.Kill(a)
		a.Start()
		time.Sleep(40 * time.Second)
		mentions(w, notifications(w, "script"), "raised no-quorum", "!over ")
		witness.Start()
		time.Sleep(45 * time.Second)
		mentions(w, notifications(w, "script"), "over no-quorum", "over witness-lost", "!over node-silent")
	})
}

func TestTheRebootOfADrainedNodeIsNoFailure(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b, _ := startDB(w, withVolume, scriptAlert)
		time.Sleep(15 * time.Second)
		before := notifications(w, "script")
		bubble.Do(a, api.OpDrain, api.MemberRequest{Name: "b"})
		time.Sleep(2 * time.Second)
		b.Stop()
		w.Must(a.WriteFile("$DIR/db/file", "1"))
		time.Sleep(20 * time.Second)
		mentions(w, a.Status().Headline, "b is drained and offline.", "undrain b")
		b.Start()
		time.Sleep(10 * time.Second)
		if sent, incidents := notifications(w, "script"), a.Status().Incidents; sent != before || len(incidents) > 0 {
			w.Errorf("sent %q after %q, and recorded %+v", sent, before, incidents)
		}
		w.Kill(b)
		time.Sleep(10 * time.Second)
		bubble.Do(a, api.OpUndrain, api.MemberRequest{Name: "b"})
		time.Sleep(10 * time.Second)
		mentions(w, notifications(w, "script"), "raised node-silent b", "raised standby-behind db")
	})
}

func TestTheAlarmTheIncidentAndTheAvailabilityAgreeOnAnOutage(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		ping := switchablePing(w)
		a, b, _ := startDB(w, pingCheck, "")
		time.Sleep(10 * time.Second)
		ping.Store(1)
		w.Until("the check fails", func() bool { return a.Service("db").State != api.StateActive })
		time.Sleep(15 * time.Second)
		mentions(w, b.Status().Alarms, "db is down. It is running on a, but is unhealthy", "if it does not recover once that is fixed")
		mentions(w, b.Status().Headline, "Level:crit", "db is down.")
		time.Sleep(20 * time.Second)
		ping.Store(0)
		time.Sleep(20 * time.Second) // without requests for the status, which would date the recovery for the incident
		in := bubble.Do(a, api.OpIncident, "")
		down := bubble.Do(a, api.OpAvailability, api.AvailabilityQuery{}).Services[0].DownMs
		if in.Active() || down.D() < 35*time.Second || (in.LongestOutageMs-down).D().Abs() > 10*time.Millisecond {
			w.Errorf("the availability history has %v, and the incident is %+v", down.D(), in)
		}
		mentions(w, a.Status().Alarms, "!Code:down")
	})
}

func TestAServiceThatKeepsStartingAfterAFailoverIsDown(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		ping := switchablePing(w)
		a, b, _ := startDB(w, pingCheck, "")
		time.Sleep(10 * time.Second)
		w.Kill(a)
		ping.Store(1)
		awaitActive(w, "b")
		time.Sleep(8 * time.Second)
		mentions(w, b.Status().Headline, "Level:warn", "not serving clients yet")
		time.Sleep(5 * time.Second)
		mentions(w, b.Status().Headline, "Level:crit", "db is not ready on b.")
		mentions(w, b.Status().Alarms, "Code:down")
		wantMetrics(w, b, "service_protected{service=\"db\"} 0\n")
	})
}

func TestADrainWhoseServiceDoesNotGetReadyBecomesAnIncident(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		w.OnProgram("ping", func(c bubble.Call) (int, string) { return strings.Count(c.Node, "b"), "404" })
		a, b, _ := startDB(w, pingCheck, "")
		time.Sleep(10 * time.Second)
		go func() { _, _ = bubble.Try(a, api.OpDrain, api.MemberRequest{Name: "a"}) }() // its result does not matter here
		awaitActive(w, "b")
		time.Sleep(20 * time.Second)
		mentions(w, b.Status().Alarms, "!Code:down")
		time.Sleep(15 * time.Second)
		mentions(w, b.Status().Alarms, "db is down. It has not been ready since")
		mentions(w, bubble.Do(b, api.OpIncident, ""), "db was not ready on b.", "after a was drained by root.", "Text:a was drained")
	})
}

func TestAnIncidentNamesTheSpecChangeBeforeIt(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		ping := switchablePing(w)
		a, _, _ := startDB(w, "", "")
		a.Apply(dbSpec(pingCheck, ""))
		time.Sleep(7 * time.Second)
		ping.Store(1)
		w.Until("db is down", func() bool { return strings.Contains(fmt.Sprint(a.Status().Alarms), "hanode spec revert 1;") })
		mentions(w, bubble.Do(a, api.OpIncident, ""), "after root applied spec version 2.", "Actions:[If spec version 2 is the cause")
		mentions(w, a.Status().Headline, "hanode spec revert 1")
	})
}

func TestASpecThatWasRolledBackIsNotOfferedAgain(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		ping := switchablePing(w)
		w.OnProgram("typo", func(bubble.Call) (int, string) { return 1, "" })
		a, _, _ := startDB(w, pingCheck, "")
		_, err := bubble.Try(a, api.OpApply, api.ApplyRequest{Text: dbSpec(`check "typo" { exec = ["/bin/true", "typo"] }`, "")})
		mentions(w, err, "rolled back")
		time.Sleep(7 * time.Second)
		ping.Store(1)
		awaitAlarm(w, a, alarm.Down, "db")
		time.Sleep(2 * time.Second)
		mentions(w, a.Status().Alarms, "!hanode spec revert")
	})
}

func TestAServiceThatIsPinnedToAnUnreachableNodeIsNotCalledDown(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b, witness := startDB(w, "", "")
		w.Kill(witness)
		w.Until("db is pinned", func() bool { return b.Service("db").PinnedTo == "a" })
		w.Isolate(a)
		witness.Start()
		time.Sleep(20 * time.Second)
		mentions(w, w.RunsOn("db"), "a")
		mentions(w, b.Status().Headline, "Level:crit", "Title:a is unreachable.", "unknown whether db is serving")
		mentions(w, b.Status().Alarms, "db may be down", "!member replace")
	})
}

func TestARelapseAfterASpecChangeOffersTheRevert(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		ping := switchablePing(w)
		a, _, _ := startDB(w, pingCheck, "")
		time.Sleep(10 * time.Second)
		ping.Store(1)
		time.Sleep(20 * time.Second)
		ping.Store(0)
		time.Sleep(10 * time.Second)
		a.Apply(dbSpec(strings.Replace(pingCheck, `check "`, `check "new-`, 1), ""))
		time.Sleep(7 * time.Second)
		ping.Store(1)
		w.Until("the revert is offered", func() bool { return strings.Contains(fmt.Sprint(a.Status().Alarms), "hanode spec revert 1;") })
		mentions(w, bubble.Do(a, api.OpIncident, ""), "The latest outage began", "after root applied spec version 2.")
	})
}

func TestTheIncidentOfALostNodeNamesAServiceThatWasAlreadyDown(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		ping := switchablePing(w)
		a, b, _ := startDB(w, pingCheck+`on_failure { then = "ignore" }`, "")
		ping.Store(1)
		time.Sleep(time.Minute)
		w.Kill(a)
		ping.Store(0)
		awaitActive(w, "b")
		time.Sleep(15 * time.Second)
		mentions(w, bubble.Do(b, api.OpIncidents, api.IncidentQuery{}), "db was already down, and failed over. No other service was moved", "!No service was moved")
	})
}
