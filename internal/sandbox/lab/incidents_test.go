package lab

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/notify"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/browser"
)

const incidentWait = 90 * time.Second

// forEachSize runs a test with each number of services in HANODE_INCIDENTS.
func forEachSize(t *testing.T, test func(t *testing.T, n int)) {
	sizes := os.Getenv("HANODE_INCIDENTS")
	if sizes == "" {
		t.Skip("takes several minutes; run make test-incidents")
	}
	for size := range strings.SplitSeq(sizes, ",") {
		n, err := strconv.Atoi(size)
		must(t, err)
		t.Run(size, func(t *testing.T) { test(t, n) })
	}
}

// firstLineCheck compares the first line of the status and of both consoles of one node with a regular expression.
type firstLineCheck struct {
	browser *browser.Browser
	socket  string
	status  func() string
}

func (c firstLineCheck) expect(t *testing.T, want string) {
	t.Helper()
	await := func(what, pattern string, read func() string) string {
		t.Helper()
		re := regexp.MustCompile(pattern)
		for end := time.Now().Add(incidentWait); ; time.Sleep(250 * time.Millisecond) {
			text := read()
			if re.MatchString(text) {
				return text
			}
			if time.Now().After(end) {
				t.Fatalf("%s does not begin with %s:\n%s", what, want, text)
			}
			c.status() // acknowledges new alarms about the machine, which would take the first line
		}
	}
	screen := await("the status", "^"+want+"\n", func() string {
		screen := c.status()
		if lines := strings.Count(screen, "\n"); lines > 40 {
			t.Fatalf("the status has %d lines:\n%s", lines, screen)
		}
		return screen
	})
	t.Logf("%d lines:\n%s", strings.Count(screen, "\n"), screen)
	t.Run("consoles", func(t *testing.T) {
		page := startConsole(t, c.socket).logIn(t, c.browser)
		await("the web console", "^"+want+"$", func() string { return page.JS(`document.getElementById("headline")?.textContent ?? ""`) })
		terminal := openPane(t)
		terminal.press("hanode console --socket "+c.socket, "Enter")
		await("the terminal console", "^"+want, func() string { return strings.Join(strings.Fields(terminal.text()), " ") })
	})
}

func allServed(one string, n int) string {
	if n == 1 {
		return one + ` is serving clients\.`
	}
	return fmt.Sprintf(`All %d services are serving clients\.`, n)
}

// incidentLab is the demo's cluster with n services in all, and an alert that writes to a file on each node.
type incidentLab struct {
	*play
	n       int
	browser *browser.Browser
}

func openIncidentLab(t *testing.T, n int) *incidentLab {
	browser.Need(t)
	needsTmux(t)
	p := openCluster(t, 30*time.Minute, func(p *product) {
		p.profile, p.bed.every = "wan", 100*time.Millisecond
		p.more = "alert \"page\" {\n  exec = [\"/bin/sh\", \"-c\", \"cat >> /run/pages\"]\n  combine = true\n}\n"
		for i := range n - 1 {
			p.more += fmt.Sprintf("service %q {\n  nodes = [%q, %q]\n  process \"p\" {\n    start = [\"/bin/sleep\", \"infinity\"]\n    ready = \"started\"\n  }\n}\n",
				scaleName(i), nodeA, nodeB)
		}
	})
	return &incidentLab{play: p, n: n, browser: browser.Start(t)}
}

func (l *incidentLab) read(host string, into any, args ...string) {
	l.Helper()
	out, err := l.command(l.ctx, host, append(args, "--json")...)
	if parseErr := json.Unmarshal(out, into); parseErr != nil { // status exits with 4 without a quorum
		l.Fatal(errors.Join(err, parseErr))
	}
}

func (l *incidentLab) incidents(host string) []api.Incident {
	l.Helper()
	var out struct{ Incidents []api.Incident }
	l.read(host, &out, "incident", "list")
	return out.Incidents
}

// pages are the notifications that a node has sent since reset, without those about the machine that runs the lab.
func (l *incidentLab) pages(host string) (out []notify.Message) {
	b, _ := os.ReadFile(filepath.Join(l.host(host).Dir(), "run", "pages")) // it does not exist before the first one
	for line := range strings.Lines(string(b)) {
		var m notify.Message
		if json.Unmarshal([]byte(line), &m) == nil && m.State == notify.Raised && alarm.PartOf(m.Code) != alarm.Unrelated {
			out = append(out, m)
		}
	}
	return out
}

// reset returns to a protected cluster with all services on a, and no incident in the status.
func (l *incidentLab) reset() {
	l.Helper()
	l.until("all services are protected on a, and all incidents are acknowledged", 3*incidentWait, func() bool {
		var st api.Status
		l.read(nodeB, &st, "status")
		switch {
		case st.Cluster.Protection != api.Protected:
		case slices.ContainsFunc(st.Services, func(v api.Service) bool { return v.Active != nodeA }):
			// A drain is much faster than failback --all, which moves one service at a time. The next round checks the result.
			_, _ = l.command(l.ctx, nodeB, "member", "drain", nodeB, "--yes")
			_, err := l.command(l.ctx, nodeB, "member", "undrain", nodeB, "--yes")
			l.must(err)
		case len(st.Incidents) > 0:
			_, _ = l.command(l.ctx, nodeB, "incident", "ack", st.Incidents[0].ID)
		default:
			return true
		}
		l.wait(500 * time.Millisecond)
		return false
	})
	for _, host := range []string{nodeA, nodeB} {
		l.must(os.RemoveAll(filepath.Join(l.host(host).Dir(), "run", "pages")))
	}
}

func (l *incidentLab) expect(host, want string) {
	l.Helper()
	firstLineCheck{l.browser, filepath.Join(l.dataDir(host), "hanode.sock"), func() string {
		l.ackMachineAlarms(host)
		out, _ := l.command(l.ctx, host, "status")
		return string(out)
	}}.expect(l.T, want)
}

func (l *incidentLab) run(t *testing.T, name string, test func()) {
	t.Run(name, func(sub *testing.T) {
		l.T = sub
		defer func() {
			if sub.Failed() {
				for _, host := range []string{nodeA, nodeB} {
					for _, args := range [][]string{{"status"}, {"incident", "list"}, {"events"}} {
						out, _ := l.command(l.ctx, host, args...)
						sub.Logf("%s# hanode %s\n%s", host, strings.Join(args, " "), out)
					}
				}
			}
			l.T = t
		}()
		l.reset()
		test()
	})
	if t.Failed() {
		t.FailNow()
	}
}

func TestIncidentsOfTheDemo(t *testing.T) {
	causes := map[string]string{
		"app-killed": `echo failed on a\.`, "nodes-cut": `a and b cannot reach each other\.`, "witness-dead": `Witness w is unreachable\.`,
		"switchover": `Planned switchover of echo from a to b(, \d+ (s|min) ago)?\.`, "node-back": `b restarted and has rejoined the cluster\.`,
	}
	forEachSize(t, func(t *testing.T, n int) {
		l := openIncidentLab(t, n)
		for _, f := range Faults()[:demoFaults] {
			l.run(t, f.Name, func() {
				s, before, on := &scene{product: l.product, active: nodeA, standby: nodeB}, len(l.incidents(nodeB)), map[bool]string{true: nodeB, false: nodeA}[f.Moves]
				if f.prepare != nil {
					l.must(f.prepare(l.ctx, s))
				}
				l.must(f.inject(l.ctx, s))
				cause, named := causes[f.Name]
				if !named {
					cause = `a is unreachable\.`
				}
				l.expect(on, cause+" "+allServed(serviceName, n))
				if !named {
					l.oneIncident(before)
				}
				if f.Name == "nodes-cut" {
					l.until("the partition is announced", incidentWait, func() bool {
						return slices.ContainsFunc(l.pages(nodeA), func(m notify.Message) bool { return strings.HasPrefix(m.Text, "a and b cannot reach each other.") })
					})
				}
				if f.heal != nil {
					l.must(f.heal(l.ctx, s))
				}
				if !named {
					l.staysOneIncident(before)
				}
			})
		}
		l.run(t, "no-quorum", l.losesQuorum)
	})
}

// oneIncident checks what the loss of a must cause on b: one incident, one notification and one acknowledgment.
func (l *incidentLab) oneIncident(before int) {
	l.Helper()
	l.until("the notification", incidentWait, func() bool { return len(l.pages(nodeB)) >= len(l.pagesOfADeadNode()) })
	var in api.Incident
	l.until("all outages are measured", incidentWait, func() bool {
		in = api.Incident{}
		l.read(nodeB, &in, "incident", "show")
		return len(in.Services) == l.n && !slices.ContainsFunc(in.Services, func(v api.IncidentService) bool { return !v.Measured })
	})
	l.Logf("%+v", l.pages(nodeB))
	l.check(in.Cause == api.CauseNode && in.Object == nodeA && len(l.incidents(nodeB)) == before+1, "incidents: %+v", l.incidents(nodeB))
	l.check(in.LongestOutageMs.D() > time.Second && in.LongestOutageMs.D() < time.Since(in.Began.Time), "the longest outage is %v", in.LongestOutageMs.D())
	report, err := l.command(l.ctx, nodeB, "incident", "export", in.ID)
	l.must(err)
	l.check(strings.Count(string(report), "| a | b |") == l.n, "the report does not list each service:\n%.2000s", report)

	_, err = l.command(l.ctx, nodeB, "incident", "ack")
	l.must(err)
	var st api.Status
	l.read(nodeB, &st, "status")
	for _, a := range st.Alarms {
		l.check(a.AckedBy != "" || alarm.PartOf(a.Code) == alarm.Unrelated, "the alarm %s of %s is not acknowledged", a.Code, a.Object)
	}
	for _, m := range l.pages(nodeB) {
		l.check(m.Incident == in.ID, "a notification of another incident: %+v", m)
	}
}

// pagesOfADeadNode are the codes that b must send. Only the alarms about several services are combined.
func (l *incidentLab) pagesOfADeadNode() []string {
	if l.n == 1 {
		return []string{"failed-over", "node-silent"}
	}
	return []string{"node-silent"}
}

// codesOf returns the sorted codes of some notifications.
func codesOf(pages []notify.Message) (codes []string) {
	for _, m := range pages {
		codes = append(codes, m.Code)
	}
	slices.Sort(codes)
	return codes
}

// staysOneIncident checks that the return of a adds no incident and no notification, whichever node is asked.
func (l *incidentLab) staysOneIncident(before int) {
	l.Helper()
	l.until("the incident has ended and left the status", incidentWait, func() bool {
		var st api.Status
		l.read(nodeA, &st, "status")
		return st.Cluster.Protection == api.Protected && len(st.Incidents) == 0
	})
	for _, host := range []string{nodeA, nodeB} {
		l.check(len(l.incidents(host)) == before+1, "%s lists %+v", host, l.incidents(host))
	}
	l.check(slices.Equal(codesOf(l.pages(nodeB)), l.pagesOfADeadNode()), "notifications from b: %+v", l.pages(nodeB))
	fromA := codesOf(l.pages(nodeA)) // an isolated a reports its lost quorum and its own outage
	l.check(len(slices.Compact(slices.Clone(fromA))) == len(fromA), "a has sent a code more than once: %q", fromA)
}

func (l *incidentLab) losesQuorum() {
	l.must(l.host(nodeA).Die(l.ctx))
	l.must(l.host(witnessHost).Die(l.ctx))
	down := "echo is down"
	if l.n > 1 {
		down = fmt.Sprintf("All %d services are down", l.n)
	}
	l.expect(nodeB, `No quorum: a and w are unreachable\. `+down+` here\. Whether clients are served elsewhere is unknown\.`)
	l.until("a notification", incidentWait, func() bool { return len(l.pages(nodeB)) > 0 })
	l.wait(10 * time.Second) // for the alarms that follow
	l.expect(nodeB, `No quorum: .*`)
	pages := l.pages(nodeB)
	want := []string{"down", "no-quorum", "witness-lost"} // one for each critical code
	if l.n == 1 {
		want = []string{"down", "no-quorum", "node-silent", "witness-lost"}
	}
	l.check(slices.Equal(codesOf(pages), want) && pages[0].Code == "no-quorum", "notifications: %+v", pages)

	// The record of the outage must survive a restart of the only node that saw it.
	l.killDaemon(nodeB)
	l.must(errors.Join(l.startDaemon(l.ctx, nodeB), l.revive(l.ctx, witnessHost), l.revive(l.ctx, nodeA)))
	var events string
	l.until("the log has the outage", 2*incidentWait, func() bool {
		out, _ := l.command(l.ctx, nodeB, "events", "--json")
		events = string(out)
		return strings.Contains(events, pages[0].Incident+" ended: b had no quorum")
	})
	shown, err := l.command(l.ctx, nodeA, "incident", "show", pages[0].Incident)
	l.must(err)
	l.Log(string(shown))
	if l.n < 100 { // the log keeps 500 events, and each start is one
		l.check(strings.Contains(events, "alarm no-quorum on b raised") && strings.Contains(events, "began: No quorum"), "events:\n%s", events)
	}
}

func TestIncidentOfALostSite(t *testing.T) {
	forEachSize(t, func(t *testing.T, n int) {
		browser.Need(t)
		needsTmux(t)
		o := twoOffices(t)
		o.opens("Link two sites").rest()
		spec := "cluster {\n  profile = \"wan\"\n}\n"
		for i := range n {
			spec += fmt.Sprintf("service %q {\n  nodes = [\"a\", \"b\"]\n  remote \"lyon\" {}\n  process \"p\" {\n    start = [\"/bin/sleep\", \"infinity\"]\n    ready = \"started\"\n  }\n}\n", scaleName(i))
		}
		must(t, os.WriteFile(o.at(nodeA, "/root/many.hcl"), []byte(spec), 0o644))
		o.types(nodeA, "hanode apply many.hcl --yes")
		headlineAtLyon := func() (h api.Headline) {
			var st api.Status
			if out, _ := o.sh(lyon, "hanode status --json"); json.Unmarshal([]byte(out), &st) == nil && len(st.Services) == n && st.Headline != nil {
				h = *st.Headline
			}
			return h
		}
		var last api.Headline
		o.until("lyon knows that paris serves all services", 3*incidentWait, func() bool {
			if h := headlineAtLyon(); h != last {
				t.Log(h.Line(), h.Detail)
				last = h
			}
			return last.Clients == api.ClientsServed
		})
		check := firstLineCheck{browser.Start(t), o.at(lyon, api.DefaultSocket), func() string {
			out, _ := o.sh(lyon, "hanode status")
			return out
		}}
		o.switchesOff(nodeA, nodeB, witnessHost)
		unknown := `Site paris is unreachable\. It is unknown whether (s1 is|\d+ services are) serving clients\.`
		check.expect(t, unknown)
		o.sees(lyon, "hanode alarm list", "site-lost", siteWait)
		check.expect(t, unknown)
		o.until("lyon has taken over all services", 3*incidentWait, func() bool { // if its disk stalls, the command asks to be run again
			out, exit := o.sh(lyon, "hanode site failover --all --i-have-verified-off=paris --yes")
			if exit != 0 {
				t.Logf("site failover exited with status %d: %s", exit, out[max(0, len(out)-300):])
			}
			return exit == 0 || headlineAtLyon().Clients == api.ClientsServed
		})
		check.expect(t, `Site paris is unreachable\. `+allServed("s1", n))
		var list struct{ Incidents []api.Incident }
		must(t, json.Unmarshal([]byte(o.types(lyon, "hanode incident list --json")), &list))
		if all := list.Incidents; len(all) != 1 || all[0].Cause != api.CauseSite || all[0].Affected != n || all[0].Down != 0 {
			t.Errorf("incidents: %+v", all)
		}
		t.Log(o.types(lyon, "hanode incident show"))
	})
}
