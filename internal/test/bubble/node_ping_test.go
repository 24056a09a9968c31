package bubble_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

const (
	gatewayPing = `check "gateway" { ping = "` + bubble.Gateway + `" }` + "\n"
	ignoredPage = "check \"page\" {\nexec = [\"/bin/true\", \"page\"]\non_failure {\nrestarts = 0\nthen = \"ignore\"\n}\n}\n"
)

// startWithPing runs db on a. members is "abw" or "abc".
func startWithPing(w *bubble.World, members, inside string) []*bubble.Machine {
	all, spec := w.Site("paris", strings.Split(members, "")...), checkedDB(gatewayPing+inside)
	if members == "abc" {
		spec = strings.Replace(spec, `"b"]`, `"b", "c"]`, 1)
	}
	all[0].Apply(spec)
	awaitActive(w, "a")
	time.Sleep(10 * time.Second)
	return all
}

// failStartOn breaks the program on a standby, and has a switchover record the failed start.
func failStartOn(w *bubble.World, a, standby *bubble.Machine) {
	standby.Break("db")
	if _, err := bubble.Try(a, api.OpSwitchover, api.MoveRequest{Service: "db", To: standby.Name}); err == nil {
		w.Fatal("the switchover succeeded")
	}
	awaitActive(w, "a")
	time.Sleep(20 * time.Second)
}

func movesOf(m *bubble.Machine) (moves []string) {
	for _, d := range m.State().Decisions {
		if d.Kind != "start" && d.From != "" && d.To != "" && d.From != d.To {
			moves = append(moves, fmt.Sprintf("%s %s>%s", d.Kind, d.From, d.To))
		}
	}
	return moves
}

func TestARepairedServiceDoesNotStayOnANodeWithoutItsGateway(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		all := startWithPing(w, "abw", "")
		all[1].SetGateway(false)
		time.Sleep(20 * time.Second)
		all[0].Break("db")
		time.Sleep(30 * time.Second)
		all[0].Repair("db")
		if time.Sleep(time.Minute); w.RunsOn("db") != "a" {
			db := all[0].Service("db")
			w.Errorf("a minute after the repair of a, db runs on %q: %q; %s: %s", w.RunsOn("db"), movesOf(all[0]), db.State, db.Note)
		}
	})
}

func TestAStandbyWithItsGatewayIsTriedDespiteAnOldFailedStart(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		all := startWithPing(w, "abc", "")
		a, b, c := all[0], all[1], all[2]
		failStartOn(w, a, c)
		c.Repair("db")
		b.SetGateway(false)
		time.Sleep(20 * time.Second)
		forecast := a.Service("db").IfActiveFails
		a.Break("db")
		if time.Sleep(time.Minute); w.RunsOn("db") != "c" {
			w.Errorf("the forecast was %q, and db runs on %q: %q", forecast, w.RunsOn("db"), movesOf(a))
		}
	})
}

func TestAnIgnoredCheckDoesNotSendAServiceToANodeThatCannotStartIt(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		all := startWithPing(w, "abw", ignoredPage)
		a, b := all[0], all[1]
		failStartOn(w, a, b)
		failWhen(w, "page", func(bubble.Call) bool { return true })
		time.Sleep(30 * time.Second)
		before := len(movesOf(a))
		a.SetGateway(false)
		if time.Sleep(time.Minute); len(movesOf(a)) != before {
			w.Errorf("db moved: %q, and runs on %q", movesOf(a)[before:], w.RunsOn("db"))
		}
	})
}

func TestAStandbyWithoutItsGatewayIsNotPromotedWhileStale(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		nodes, broken := startSelfReplicating(w, gatewayPing, "on_failure { restarts = 0 }")
		nodes[1].SetGateway(false)
		time.Sleep(20 * time.Second)
		broken.Store(true)
		time.Sleep(2 * time.Second)
		nodes[0].Break("db")
		if time.Sleep(30 * time.Second); w.RunsOn("db") == "b" {
			w.Error("the stale standby was promoted")
		}
	})
}
