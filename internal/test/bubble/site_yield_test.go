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

// siteTimeout is the default of site_timeout.
const siteTimeout = 30 * time.Second

// A yieldCase is one history of a group with automatic site failover, whose site cannot elect a leader because all of its logs are stalled.
// In paris, db runs on a with a standby on b, and web runs on b. The other site has the node c.
type yieldCase struct {
	failure string        // "db", "web" (their programs fail), "b" (it loses power), or "" for none
	event   string        // "repair" of the failure, the end of the "stall", the power loss of "c" or the "arbiter", "wan", or "" for none
	after   time.Duration // from the failure to the event
}

// yieldCases returns a selection, or all cases with HANODE_MODEL=deep. Their times lie before, around and after the expiry of the ticket.
func yieldCases() (cases []yieldCase) {
	if os.Getenv("HANODE_MODEL") != "deep" {
		return []yieldCase{{failure: "web"}, {failure: "b"}, {"db", "repair", 15 * time.Second}, {"db", "c", time.Second}}
	}
	for _, failure := range []string{"", "db", "web", "b"} {
		cases = append(cases, yieldCase{failure: failure})
		for _, event := range []string{"repair", "stall", "c", "arbiter", "wan"} {
			for _, seconds := range []time.Duration{1, 15, 29, 32, 59, 63} {
				if failure != "" || seconds == 1 && event != "repair" {
					cases = append(cases, yieldCase{failure, event, seconds * time.Second})
				}
			}
		}
	}
	return cases
}

// The model runs whole daemons, because the decision depends on Raft, the heartbeats and the runners as well as on the ticket.
// The bubble itself fails a test if a service runs twice.
func TestModelOfAYieldedTicket(t *testing.T) {
	for _, c := range yieldCases() {
		t.Run(fmt.Sprintf("failure=%s,event=%s,after=%s", c.failure, c.event, c.after), func(t *testing.T) { bubble.Run(t, c.play) })
	}
}

// startAutomaticGroup returns the members of paris, the node of lyon and the arbiter.
func startAutomaticGroup(w *bubble.World) (paris []*bubble.Machine, c, arbiter *bubble.Machine) {
	paris, c = w.Site("paris", "a", "b", "w"), w.Site("lyon", "c")[0]
	a := paris[0]
	const header = "cluster { profile = \"normal\" }\n"
	c.Apply(header)
	bubble.Do(c, api.OpSiteJoin, api.SiteRequest{Token: bubble.Do(a, api.OpSiteInvite, api.SiteRequest{Site: "lyon", TTLMs: api.Ms(time.Hour)}).Token})
	time.Sleep(3 * time.Second)
	arbiter, token := w.Arbiter("arbiter")
	bubble.Do(a, api.OpArbiterJoin, api.SiteRequest{Token: token})
	time.Sleep(5 * time.Second)
	const block = "service %q {\nnodes = [%s]\ngroup = \"shop\"\nprocess \"main\" { start = [\"/bin/true\"] }\nremote \"lyon\" {}\n" + automaticSites + "%s\n}\n"
	a.Apply(header + fmt.Sprintf(block+block, "db", `"a", "b"`, withVolume, "web", `"b"`, ""))
	w.Until("the group runs", func() bool { return placement(w) == "a,b" })
	w.Must(a.WriteFile("$DIR/db/last", "paris"))
	time.Sleep(20 * time.Second)
	return paris, c, arbiter
}

// placement returns the nodes of db and web.
func placement(w *bubble.World) string { return w.RunsOn("db") + "," + w.RunsOn("web") }

// placements returns the permitted results of placement, or nil if only safety is required. A node that serves another member of the group
// yields only after the failed service has been fenced, so a site failover can take twice the site_timeout.
func (c yieldCase) placements() []string {
	early := c.after <= siteTimeout/2
	unchanged := map[string]string{"": "a,b", "db": ",b", "web": "a,", "b": "a,"}[c.failure]
	switch {
	case c.event == "arbiter": // no ticket is extended, and the change to manual mode needs the log
		return nil
	case c.failure == "":
		return []string{"a,b"}
	case c.event == "", c.event == "repair" && c.failure == "b": // b cannot be admitted without the log
		return []string{"c,c"}
	case c.event == "repair" && early:
		return []string{"a,b"}
	case c.event == "repair":
		return []string{"a,b", "c,c"}
	case c.event == "stall":
		local := []string{strings.Replace(unchanged, ",b", "b,b", 1)}
		if early {
			return local
		}
		// If the ticket of db expires just before a leader is elected, db fails over within the site.
		return append(local, strings.Replace(unchanged, "a,", "b,", 1), "c,c")
	case early: // the other site is gone, so the ticket is kept
		return []string{unchanged}
	}
	return nil
}

func (c yieldCase) play(w *bubble.World) {
	paris, remote, arbiter := startAutomaticGroup(w)
	a, b := paris[0], paris[1]
	stall := func(d time.Duration) {
		for _, m := range paris {
			m.DelayLog(d)
		}
	}
	repair := func() {
		a.Repair("db")
		if b.Repair("web"); !b.Up() {
			b.Start()
		}
	}
	// watch lets time pass, during which the group must never run at both sites.
	watch := func(d time.Duration) {
		for began := time.Now(); time.Since(began) < d; time.Sleep(100 * time.Millisecond) {
			if on := placement(w); strings.Contains(on, "c") && strings.ContainsAny(on, "ab") {
				w.Fatalf("the group runs at both sites: %s", on)
			}
		}
	}

	stall(time.Second)
	watch(20 * time.Second)
	map[string]func(){"": func() {}, "db": func() { a.Break("db") }, "web": func() { b.Break("web") }, "b": func() { w.Kill(b) }}[c.failure]()
	watch(c.after)
	map[string]func(){"": func() {}, "repair": repair, "stall": func() { stall(0) }, "c": func() { w.Kill(remote) },
		"arbiter": func() { w.Kill(arbiter) }, "wan": func() { w.Partition(paris, []*bubble.Machine{remote}) }}[c.event]()
	watch(2*siteTimeout + 20*time.Second - c.after)
	if on, want := placement(w), c.placements(); want != nil && !slices.Contains(want, on) {
		w.Errorf("db and web run on %q, want one of %q", on, want)
	}
	if starts := len(w.Calls("start")) - 2; c.failure == "" && c.event != "arbiter" && starts != 0 {
		w.Errorf("healthy services were started %d more times", starts)
	}

	stall(0)
	repair()
	w.Heal()
	for _, m := range w.Machines() {
		if !m.Up() {
			m.Start()
		}
	}
	watch(siteTimeout + 10*time.Second)
	if on := placement(w); !slices.Contains([]string{"a,b", "b,b", "c,c"}, on) {
		w.Fatalf("after all repairs, db and web run on %q", on)
	}
	eachOf(w, w.RunsOn("db"), func(m *bubble.Machine) {
		if got, err := m.ReadFile("$DIR/db/last"); got != "paris" {
			w.Errorf("the volume on %s contains %q: %v", m.Name, got, err)
		}
	})
}
