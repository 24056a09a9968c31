package bubble_test

import (
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

// A pageCase is one history of a service whose page disappears while it runs on a.
type pageCase struct {
	members string // a, b and w, or a, b and c
	missing string // the nodes that lose the page
	fault   string // a member that loses power for a while, "network", or "" for none
	step    string // when the fault happens
}

const (
	afterRelease = "release" // a has stopped the service
	afterStart   = "start"   // the next node has started it, and does not know the result yet
	afterVerdict = "verdict"
)

// pageCases returns the cases without a fault, and a few with one. HANODE_MODEL=deep adds the rest.
func pageCases() (cases []pageCase) {
	for _, c := range []pageCase{{members: "abw", missing: "a"}, {members: "abw", missing: "ab"},
		{members: "abc", missing: "a"}, {members: "abc", missing: "ab"}, {members: "abc", missing: "ac"}, {members: "abc", missing: "abc"}} {
		cases = append(cases, c)
		for _, c.fault = range append(strings.Split(c.members, ""), "network") {
			for _, c.step = range []string{afterRelease, afterStart, afterVerdict} {
				if os.Getenv("HANODE_MODEL") == "deep" || c.members == "abw" && (c.fault == "b" || c.missing == "ab" && c.step == afterRelease) {
					cases = append(cases, c)
				}
			}
		}
	}
	return cases
}

// The model runs whole daemons, because the cause passes through the runner, the Release, the leader and the log.
// The bubble itself fails a test on a split brain.
func TestModelOfAMissingPage(t *testing.T) {
	for _, c := range pageCases() {
		t.Run(fmt.Sprintf("%s,missing=%s,fault=%s,after=%s", c.members, c.missing, c.fault, c.step), func(t *testing.T) { bubble.Run(t, c.play) })
	}
}

// startWithPage returns with db on a. Its page is missing on the nodes whose names are stored in missingOn as one string.
func startWithPage(w *bubble.World, members string, missingOn *atomic.Value) (all []*bubble.Machine, spec string) {
	missingOn.Store("")
	url := w.ServeHTTP(func(node string) int {
		if strings.Contains(missingOn.Load().(string), node) {
			return http.StatusNotFound
		}
		return http.StatusOK
	})
	all = w.Site("paris", strings.Split(members, "")...)
	spec = strings.Replace(dbSpec(fmt.Sprintf(`check "page" { http = %q }`, url), ""), `{ start = ["/bin/true"] }`, "{\n start = [\"/bin/true\"]\n start_timeout = \"5s\"\n}", 1)
	if members == "abc" {
		spec = strings.Replace(spec, `"b"]`, `"b", "c"]`, 1)
	}
	all[0].Apply(spec)
	awaitProtected(w, all[0])
	return all, spec
}

func (c pageCase) play(w *bubble.World) {
	var missingOn atomic.Value
	all, _ := startWithPage(w, c.members, &missingOn)
	starts := func() int { return len(w.Calls("start")) - 1 }

	missingOn.Store(c.missing)
	w.Until("a stops db", func() bool { return w.RunsOn("db") != "a" })
	most := 1
	if c.fault != "" {
		if most = 3; c.step != afterRelease { // the fault may cost a start before the next node has a result
			w.Until("db starts again", func() bool { return starts() > 0 })
		}
		if c.step == afterVerdict {
			if strings.Contains(c.missing, w.RunsOn("db")) { // two nodes have had the same result
				most = 2
			}
			time.Sleep(15 * time.Second)
		}
		injectFault(w, c.fault)
	}
	time.Sleep(45 * time.Second)
	settled, on := starts(), w.RunsOn("db")
	if settled > most || on == "" {
		w.Fatalf("db runs on %q after %d starts, want at most %d", on, settled, most)
	}
	if c.missing == "a" && on == "a" {
		w.Error("db stays on the only node without the page")
	}
	time.Sleep(75 * time.Second)
	missingOn.Store("")
	time.Sleep(20 * time.Second)
	db := all[0].Service("db")
	held := c.fault != "" && db.Protection == api.Degraded && slices.Contains(db.ProtectionReasons, api.ReasonHeld)
	if db.Protection != api.Protected && !held {
		w.Errorf("the page is back, but db has not recovered: %+v", db)
	}
	if starts() != settled || w.RunsOn("db") != on {
		w.Errorf("db did not stay on %s: it runs on %q after %d more starts", on, w.RunsOn("db"), starts()-settled)
	}
}

// injectFault interrupts the network, or the power of the member with this name, for 3 s.
func injectFault(w *bubble.World, fault string) {
	if fault == "network" {
		interruptNetwork(w, 3*time.Second)
		return
	}
	all := w.Machines()
	m := all[slices.IndexFunc(all, func(m *bubble.Machine) bool { return m.Name == fault })]
	w.Kill(m)
	time.Sleep(3 * time.Second)
	m.Start()
}

func TestANodeDoesNotTakeItsOwnMissingPageForThatOfAnother(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		var missingOn atomic.Value
		all, _ := startWithPage(w, "abw", &missingOn)
		a, b := all[0], all[1]
		w.Kill(b)
		missingOn.Store("a")
		time.Sleep(15 * time.Second)
		bubble.Do(a, api.OpService, api.ServiceRequest{Service: "db", Action: api.ActionStop})
		_, _ = bubble.Try(a, api.OpService, api.ServiceRequest{Service: "db", Action: api.ActionStart}) // it does not become ready
		time.Sleep(15 * time.Second)
		b.Start()
		awaitActive(w, "b")
	})
}

func TestAMissingPageOfThePreviousNodeNoLongerCountsOnceTheServiceWasReady(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		var missingOn atomic.Value
		all, spec := startWithPage(w, "abw", &missingOn)
		missingOn.Store("a")
		awaitActive(w, "b")
		time.Sleep(15 * time.Second)
		missingOn.Store("b")
		spec = strings.Replace(spec, `check "page"`, withVIP+`check "page"`, 1) // the runner is recreated
		_, _ = bubble.Try(all[0], api.OpApply, api.ApplyRequest{Text: spec})    // it does not become ready
		awaitActive(w, "a")
	})
}

func TestTheOperatorLearnsWhyAServiceStaysWithoutItsPage(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		var missingOn atomic.Value
		all, spec := startWithPage(w, "abw", &missingOn)
		all[0].Apply(strings.Replace(spec, `"5s"`, `"40s"`, 1))
		time.Sleep(10 * time.Second)
		missingOn.Store("ab")
		awaitAlarm(w, all[1], alarm.Down, "not ready on b yet (check page: 404 Not Found)")
		awaitAlarm(w, all[1], alarm.Down, "a had the same result, so the service was neither restarted nor moved")
		awaitEvent(w, all[1], "db is unhealthy on b")
	})
}

func TestEachApprovalMovesAServiceWithoutItsPage(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		var missingOn atomic.Value
		all, spec := startWithPage(w, "abw", &missingOn)
		all[0].Apply(strings.Replace(spec, `check "page"`, "failover = \"manual\"\n"+`check "page"`, 1))
		missingOn.Store("ab")
		for _, to := range []string{"b", "a"} {
			time.Sleep(30 * time.Second)
			_, _ = bubble.Try(all[0], api.OpApprove, api.ApproveRequest{Service: "db", Yes: true}) // it does not become ready
			awaitActive(w, to)
		}
		if time.Sleep(time.Minute); len(w.Calls("start")) != 3 {
			w.Errorf("db was started %d times, want 3", len(w.Calls("start")))
		}
	})
}

func TestAServiceThatHasRecoveredStaysWhenAStandbyReturns(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		var missingOn atomic.Value
		all, _ := startWithPage(w, "abw", &missingOn)
		w.Isolate(all[1])
		time.Sleep(5 * time.Second)
		missingOn.Store("a")
		time.Sleep(40 * time.Second) // the pause between retries has grown to its limit
		for range 8 {                // one of these moments is just after a retry
			missingOn.Store("")
			time.Sleep(2 * time.Second)
			w.Heal()
			time.Sleep(3 * time.Second)
			if on := w.RunsOn("db"); on != "a" || len(w.Calls("start")) != 1 {
				w.Fatalf("db runs on %q after %d starts, want it undisturbed on a", on, len(w.Calls("start")))
			}
			w.Isolate(all[1])
			time.Sleep(3 * time.Second)
			missingOn.Store("a")
			time.Sleep(5 * time.Second)
		}
	})
}
