package lab

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/sandbox/lab/probe"
)

// terminalOn starts hanode console for a node's daemon.
func (p *play) terminalOn(node string) *pane {
	c := openPane(p.T)
	c.press(fmt.Sprintf("hanode console --socket %s --data %s", filepath.Join(p.dataDir(node), "hanode.sock"), p.dataDir(node)), "Enter")
	c.sees("1:Services")
	return c
}

func (p *play) fullStatus(node string) (st api.Status) {
	p.Helper()
	out, _ := p.command(p.ctx, node, "status", "--json") // it exits with 4 without a quorum
	p.must(json.Unmarshal(out, &st))
	return st
}

// headlinesAgree waits until the console begins with the headline of hanode status.
func (p *play) headlinesAgree(c *pane, node string) {
	p.Helper()
	c.await("the headline of hanode status", time.Minute, func(screen string) bool { return strings.HasPrefix(screen, p.fullStatus(node).Headline.Line()) })
}

func TestTerminalConsoleRunsActions(t *testing.T) {
	needsTmux(t)
	p := openCluster(t, 10*time.Minute, func(p *product) { p.profile, p.volume, p.bed.every = "wan", true, 100*time.Millisecond })
	p.start()
	c := p.terminalOn(nodeB)
	c.shows("echo served active a b protected")
	p.headlinesAgree(c, nodeB)
	c.cost("idle, one service", 10*time.Second, 1000)

	c.press("S")
	c.sees("[ Switch over ]")
	c.press("Enter") // Cancel is selected
	c.sees("1:Services")
	p.undisturbed(p.begin)
	c.press("S")
	c.sees("[ Switch over ]")
	c.press("BTab", "kernel upgrade", "Tab")
	c.confirm("Switch over")
	p.servedBy(nodeB, p.begin, time.Minute)
	c.shows("echo served active b a")
	c.press("x")
	c.shows("switchover of echo, a to b", "requested by root", "kernel upgrade")

	p.start()
	c.press("2", "j")
	c.shows("If b fails, 1 service will fail over automatically.")
	c.press("D")
	c.confirm("Drain")
	p.servedBy(nodeA, p.begin, time.Minute)
	saw := p.view(p.begin, probe.Now())
	p.check(saw.Dual == 0 && saw.Stale == 0, "clients saw %+v", saw)
	c.sees("drained")
	c.press("U")
	c.confirm("Undrain")
	p.start()

	for _, page := range []struct{ keys, shows string }{
		{"1 Enter", "address"}, {"c", "OUTPUT"}, {"Escape d", "in sync"}, {"1 o", "following"}, {"1 a", "AVAILABLE"}, {"1 M", "Schedule switchover"}, {"1 ?", "Everywhere"},
		{"2 Enter", "voter"}, {"2 c", "Certificates"}, {"5", "EVENT"}, {"d", "DECISION"}, {"6", "DOWNTIME"}, {"7", "No service has a second site"}, {"8", "CHANGE"}, {"Enter", "-- Spec version 1"},
	} {
		c.press(strings.Fields(page.keys)...)
		c.shows(page.shows)
	}

	c.press("1", "d")
	c.sees("in sync", "Data of echo")
	c.press("M", "Enter")
	c.confirm("Verify")

	c.press("1", ":", "paus", "Tab")
	c.sees("hanode pause")
	c.press("ec", "Tab")
	c.sees("hanode pause echo")
	c.press("--for 1h", "Enter")
	c.shows("Press Enter to return")
	c.press("Enter")
	c.shows("1:Services", "P resume")
	c.press(":", "events -f", "Enter")
	c.await("the events", time.Minute, func(screen string) bool {
		last := screen[strings.LastIndex(screen, "$ hanode")+1:]
		return strings.Contains(last, "paus") && !strings.Contains(last, "Press Enter")
	})
	c.press("C-c") // it stops the command, and not the console
	c.await("the end of the command", time.Minute, func(screen string) bool { return strings.HasSuffix(screen, "Press Enter to return to the console.") })
	c.press("Enter")
	c.sees("P resume")
	c.press("P")
	c.confirm("Resume")

	c.tmux("resize-window", "-x", "140", "-y", "30")
	c.shows("IF THE ACTIVE FAILS")
	c.tmux("resize-window", "-x", "40", "-y", "10")
	c.sees("Enlarge the terminal")
	c.tmux("resize-window", "-x", "80", "-y", "24")
	c.sees("1:Services")
	c.press("q")
	c.await("the shell", time.Minute, func(screen string) bool { return strings.HasSuffix(screen, "shell$") })

	c.press(fmt.Sprintf(`clear; EDITOR="sed -i s/1000/999/" hanode console --socket %s`, filepath.Join(p.dataDir(nodeB), "hanode.sock")), "Enter")
	c.sees("echo served")
	c.press("8")
	c.sees("E edit")
	c.press("E")
	c.shows("max_failovers", "[y/N]")
	c.press("y", "Enter")
	c.sees("Press Enter to return")
	c.press("Enter")
	c.shows("999", "d diff")
	c.press("d")
	c.shows("+ max_failovers = 999")
	c.press("8", "j", "M", "Enter")
	c.confirm("Revert to version")
	spec, err := p.command(p.ctx, nodeA, "spec", "show")
	p.check(err == nil && strings.Contains(string(spec), "max_failovers = 1000"), "the spec was not reverted: %v\n%s", err, spec)
}

func TestTerminalConsoleDuringFaults(t *testing.T) {
	needsTmux(t)
	p := openCluster(t, 10*time.Minute, func(p *product) { p.profile, p.bed.every = "wan", 100*time.Millisecond })
	p.start()
	c := p.terminalOn(nodeB)
	c.sees("echo served active a b protected")

	credential := p.file("alice.credential")
	_, err := p.command(p.ctx, nodeA, "operator", "create", "alice", "--role", "read", "-o", credential)
	p.must(err)
	remote := openPane(t)
	remote.press(fmt.Sprintf("nsenter --net --target %d hanode console --credential %s", p.host(client).PID(), credential), "Enter")
	remote.shows("echo served", "read-only")
	remote.press("S")
	remote.sees("requires the role operate")

	p.must(p.host(nodeA).Die(p.ctx))
	p.Logf("the remote console has the headline from b after %v", remote.sees("a is unreachable.", "via b"))
	c.shows("a is unreachable.", "echo served active b", "1 unacknowledged", "A acknowledge")
	p.headlinesAgree(c, nodeB)
	c.press("3")
	c.shows("1 of 1", "node-silent", "failed-over")
	c.press("A")
	c.confirm("Acknowledge")
	c.sees("yes a is unreachable.")
	st := p.fullStatus(nodeB)
	for _, a := range st.Alarms {
		p.check(a.AckedBy != "" || a.Incident == "", "%s was not acknowledged with its incident", a.Code)
	}
	id := st.Incidents[0].ID
	c.press("4")
	c.shows("BEGAN", "active")
	c.press("Enter")
	c.shows("Incident "+id, "s 1 affected service", "e export")
	c.press("e")
	c.sees("Saved the report")
	report, err := os.ReadFile(filepath.Join(c.dir, id+".md"))
	p.check(err == nil && strings.Contains(string(report), "unreachable"), "the report is %q: %v", report, err)
	c.press("1", "x")
	c.shows("failover of echo, a to b", "Time until each step")

	p.must(p.host(witnessHost).Die(p.ctx))
	c.press("1")
	c.shows("No quorum", "NO QUORUM 1/3", "echo unknown failed")
	p.headlinesAgree(c, nodeB)
	p.check(!c.hasGreen(), "something is green without a quorum")
	c.press("S")
	c.sees("Actions are disabled without a quorum")
	for _, page := range [][2]string{{"2", "witness unreachable"}, {"4", "BEGAN"}, {"5", "EVENT"}, {"6", "DOWNTIME"}, {"8", "CHANGE"}} {
		c.press(page[0])
		c.shows(page[1])
	}
	c.press("1", ":", "recover --keep b --i-have-verified-off=a,w --plan", "Enter")
	c.shows("recover refused", "in case a member returns", "Press Enter to return") // the quorum was lost only seconds ago
	c.press("Enter")
	p.must(p.heal())
	c.sees("quorum 3/3", "echo served")

	p.must(p.signalDaemon(p.ctx, nodeB, syscall.SIGSTOP))
	p.Logf("a hung daemon is reported after %v", c.sees("The daemon on b is not responding.", "LAST KNOWN STATE"))
	c.press("2")
	c.shows("was up")
	c.press("1")
	p.must(p.heal())
	c.sees("quorum 3/3", "echo served")

	p.killDaemon(nodeB)
	p.Logf("a killed daemon is reported after %v", c.sees("The daemon on b is not responding.", "LAST KNOWN STATE", "echo unknown"))
	p.check(!c.hasGreen(), "something is green without the daemon")
	c.shows()
	c.cost("idle, without the daemon", 5*time.Second, 500)
	c.press("5")
	c.shows("This page was last updated at", "EVENT")
	late := p.terminalOn(nodeB)
	late.shows("LAST KNOWN STATE", "echo unknown")
	late.press("x")
	late.shows("comes from the last known state")
	p.must(p.startDaemon(p.ctx, nodeB))
	c.press("1")
	c.sees("quorum 3/3", "echo served")
}

func TestTerminalConsoleWithFiveHundredServices(t *testing.T) {
	needsTmux(t)
	alongside(t)
	names := map[string]string{nodeA: "fra-prod-database-01-rack-17", nodeB: "fra-prod-database-02-rack-17", witnessHost: "ams-management-witness-01"}
	bed, err := newBed(t.Context(), testSelf(t), "", false, nil)
	must(t, err)
	t.Cleanup(func() { must(t, bed.close()) })
	p := &play{T: t, ctx: t.Context(), product: &product{bed: bed, hanode: filepath.Join(programs(t), "hanode"), witness: filepath.Join(programs(t), "witness"),
		daemons: map[string]int{}, started: map[string]time.Time{}}}
	for _, host := range []string{nodeA, nodeB, witnessHost} {
		args := []string{"init", "--cluster", "customer-platform"}
		if host != nodeA {
			token, err := p.token(p.ctx, map[bool]string{false: "node", true: "witness"}[isWitness(host)])
			p.must(err)
			args = []string{"join", "--token", token}
		}
		_, err := p.command(p.ctx, host, append(append(args, "--name", names[host], "--data", p.dataDir(host)), advertise(host)...)...)
		p.must(err)
		p.must(p.startDaemon(p.ctx, host))
	}
	spec := "cluster {\n  profile = \"wan\"\n}\n"
	for i := range 500 {
		spec += fmt.Sprintf("service \"customer-portal-eu-%03d\" {\n  nodes = [%q, %q]\n  process \"p\" {\n    start = [\"/bin/sleep\", \"infinity\"]\n    ready = \"started\"\n  }\n}\n", i, names[nodeA], names[nodeB])
	}
	p.must(os.WriteFile(p.file("spec.hcl"), []byte(spec), 0o644))
	_, err = p.command(p.ctx, nodeA, "apply", p.file("spec.hcl"), "--yes", "--timeout", "3m")
	p.must(err)
	_, err = p.awaitAll(p.ctx, 500, nodeB)
	p.must(err)

	began := time.Now()
	c := p.terminalOn(nodeB)
	c.shows("All 500 services", "1 of 500")
	p.Logf("the first screen took %v and %d bytes, including the start of tmux", time.Since(began).Round(10*time.Millisecond), c.sent())
	c.cost("idle, 500 services", 20*time.Second, 2000)
	c.cost("next row", time.Second, 400, "j")
	c.cost("next screen", time.Second, 2000, "PageDown")

	c.press("/", "eu-04", "Enter", "*", "S")
	c.confirm("Switch over")
	for _, v := range p.fullStatus(nodeB).Services {
		p.check(v.Active == names[nodeB] == strings.Contains(v.Name, "eu-04"), "%s is active on %s", v.Name, v.Active)
	}
	c.press("Escape")
	c.await("no marks", time.Minute, func(screen string) bool { return !strings.Contains(screen, "marked") })
	c.press("Escape")
	c.sees("of 500 --")
	c.press("2")
	c.shows("490 services will fail over automatically")

	p.must(p.host(nodeA).Die(p.ctx))
	c.press("1", "g")
	c.await("that all services have failed over", 3*time.Minute, func(screen string) bool {
		return strings.HasPrefix(screen, names[nodeA]+" is unreachable. All 500 services are serving clients.")
	})
	p.headlinesAgree(c, nodeB)
	c.shows("1 unacknowledged")
	c.press("i")
	c.shows("e export")
	c.press("s")
	c.shows("1 of 490")
	c.press("3")
	c.shows("1 of 1", "failed-over")
	c.press("A")
	c.confirm("Acknowledge")
	for _, page := range [][2]string{{"5", "EVENT"}, {"6", "DOWNTIME"}} {
		c.press(page[0])
		c.shows(page[1])
	}
	c.press("1", "x")
	c.shows("failover of")
}
