package bubble_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

// A pingCase is one history of a service with a ping check, which runs on a at first.
type pingCase struct {
	members string // a, b and w, or a, b and c
	noPing  string // the nodes that lose the gateway
	broken  string // the nodes on which the program fails
	first   string // the failure that happens first, by 20 s: "ping", "program", or "" if both happen at once
	limited bool   // max_failovers is 1
	fault   string // a member that loses power for a while, "network", or "" for none
}

// subsets returns all subsets of the letters of a string.
func subsets(letters string) []string {
	all := []string{""}
	for _, l := range letters {
		for _, s := range all {
			all = append(all, s+string(l))
		}
	}
	return all
}

// pingCases returns a selection, or all cases with HANODE_MODEL=deep.
func pingCases() (cases []pingCase) {
	if os.Getenv("HANODE_MODEL") != "deep" {
		return []pingCase{
			{members: "abw", noPing: "a"}, {members: "abw", noPing: "ab"},
			{members: "abw", noPing: "b", broken: "a", first: "ping"}, {members: "abw", noPing: "ab", broken: "a", first: "ping"},
			{members: "abw", noPing: "a", broken: "b", fault: "a"}, {members: "abw", noPing: "a", broken: "b", limited: true},
			{members: "abc", noPing: "b", broken: "a", first: "ping"}, {members: "abc", noPing: "b", broken: "ac", first: "ping"},
		}
	}
	for _, members := range []string{"abw", "abc"} {
		c, nodes := pingCase{members: members}, strings.TrimSuffix(members, "w")
		for _, c.noPing = range subsets(nodes)[1:] {
			for _, c.broken = range subsets(nodes) {
				for _, c.first = range []string{"", "ping", "program"} {
					for _, c.fault = range []string{"", "a", "b", "w", "network"} {
						ordered := c.first == "" || strings.Contains(c.broken, "a") // the failure of a standby's program has no effect until a start
						if ordered && c.broken != nodes && (c.fault == "" || members == "abw") {
							cases = append(cases, c)
						}
						if limited := c; c.first == "" && c.broken != "" && c.broken != nodes && c.fault == "" {
							limited.limited = true
							cases = append(cases, limited)
						}
					}
				}
			}
		}
	}
	return cases
}

// The model runs whole daemons, because the result of a ping passes through the runner, the heartbeats and the planners of two members.
// The bubble itself fails a test on a split brain.
func TestModelOfAFailedPing(t *testing.T) {
	for _, c := range pingCases() {
		name := fmt.Sprintf("%s,noPing=%s,broken=%s,first=%s,fault=%s,limited=%t", c.members, c.noPing, c.broken, c.first, c.fault, c.limited)
		t.Run(name, func(t *testing.T) { bubble.Run(t, c.play) })
	}
}

// eachOf calls f for the machines whose names are letters of a string.
func eachOf(w *bubble.World, names string, f func(*bubble.Machine)) {
	for _, m := range w.Machines() {
		if strings.Contains(names, m.Name) {
			f(m)
		}
	}
}

// restingPlaces returns the nodes on which the service may come to rest. "" stands for a service that is down.
func (c pingCase) restingPlaces() []string {
	var working, reachable []string
	for _, n := range strings.Split(strings.TrimSuffix(c.members, "w"), "") {
		if !strings.Contains(c.broken, n) {
			if working = append(working, n); !strings.Contains(c.noPing, n) {
				reachable = append(reachable, n)
			}
		}
	}
	switch {
	case slices.Contains(reachable, "a") && c.fault == "":
		return []string{"a"}
	case len(reachable) > 0:
		return reachable
	case slices.Contains(working, "a"):
	case c.members == "abw" && c.first == "ping" && c.noPing == "b" && c.fault == "":
		return []string{""} // it is restarted in place, as on a single server
	case c.members == "abc" && c.first == "ping" && len(c.noPing) == 1 && !strings.Contains(c.noPing, "a"): // the third node is tried first
	default:
		return append(working, "") // it may have failed where it had worked, or because of the network
	}
	return working
}

// mostStarts returns how often the program may be started successfully.
func (c pingCase) mostStarts() int {
	switch {
	case c.fault != "" || c.broken != "":
		return 3 // a node that lacks a failed start is tried again
	case strings.Contains(c.noPing, "a") && c.noPing != strings.TrimSuffix(c.members, "w"):
		return 1
	}
	return 0
}

func (c pingCase) play(w *bubble.World) {
	all := w.Site("paris", strings.Split(c.members, "")...)
	spec := dbSpec(fmt.Sprintf(`check "gateway" { ping = %q }`, bubble.Gateway), "")
	if c.members == "abc" {
		spec = strings.Replace(spec, `"b"]`, `"b", "c"]`, 1)
	}
	if c.limited {
		spec = strings.Replace(spec, `profile = "normal"`, "\nprofile = \"normal\"\nmax_failovers = 1\n", 1)
	}
	all[0].Apply(spec)
	awaitProtected(w, all[0])
	starts := func() int { return len(w.Calls("start")) - 1 }

	failures := []func(){
		func() { eachOf(w, c.noPing, func(m *bubble.Machine) { m.SetGateway(false) }) },
		func() { eachOf(w, c.broken, func(m *bubble.Machine) { m.Break("db") }) },
	}
	if c.first == "program" {
		slices.Reverse(failures)
	}
	if failures[0](); c.first != "" {
		time.Sleep(20 * time.Second)
	}
	failures[1]()
	if c.fault != "" {
		time.Sleep(100 * time.Millisecond)
		injectFault(w, c.fault)
	}

	var down time.Duration
	for range 150 {
		if time.Sleep(time.Second); w.RunsOn("db") == "" {
			down += time.Second
		}
	}
	settled, on := starts(), w.RunsOn("db")
	if want := c.restingPlaces(); !slices.Contains(want, on) {
		w.Fatalf("db runs on %q after %d starts, want one of %q", on, settled, want)
	}
	if on != "" && down > 30*time.Second {
		w.Errorf("db was down for %s, although it can run on %s", down, on)
	}
	if settled > c.mostStarts() {
		w.Errorf("db was started %d times, want at most %d", settled, c.mostStarts())
	}
	if time.Sleep(time.Minute); starts() != settled || w.RunsOn("db") != on {
		w.Fatalf("db did not stay on %q: it runs on %q after %d more starts", on, w.RunsOn("db"), starts()-settled)
	}

	eachOf(w, c.members, func(m *bubble.Machine) { m.SetGateway(true) })
	if time.Sleep(time.Minute); w.RunsOn("db") == "" || on != "" && starts() != settled {
		w.Errorf("db was on %q when the gateway returned, and runs on %q after %d more starts", on, w.RunsOn("db"), starts()-settled)
	}
	if db := all[0].Service("db"); db.State != api.StateActive {
		w.Errorf("the gateway is back, but db has not recovered: %+v", db)
	}
}
