package lab

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/sandbox/lab/probe"
)

var updateScreens = flag.Bool("update-screens", false, "write the screens of docs/troubleshooting/reading-status.md and testdata/screens.md as they are printed now")

// screensFiles have the screens after each fault: the manual those that a reader needs first, the other file the rest.
var screensFiles = []string{"../../../docs/troubleshooting/reading-status.md", "testdata/screens.md"}

// consoleScreens has the same moments as JSON, from which the tests of the console make its pages.
const consoleScreens = "../../admin/web/testdata/screens"

// factsOf are the answers behind the screens, as one object.
func (p *play) factsOf(host string) []byte {
	p.Helper()
	all := map[string]json.RawMessage{}
	for name, args := range map[string][]string{"status": {"status"}, "explain": {"explain", serviceName}, "events": {"events", "-n", "40"}, "members": {"member", "list"}} {
		out, err := p.command(p.ctx, host, append(args, "--json")...)
		p.must(err)
		if name == "events" { // one object a line
			out = []byte("[" + strings.ReplaceAll(strings.TrimSpace(string(out)), "\n", ",") + "]")
		}
		all[name] = out
	}
	b, err := json.MarshalIndent(all, "", " ")
	p.must(err)
	return append(b, '\n')
}

// TestTheScreensOfTheDocumentAreThosePrinted lets every fault of the demonstration happen and, before it is healed, types on a node that is well what somebody
// types who was paged. What is printed must be what docs/troubleshooting/reading-status.md and testdata/screens.md show, but for the numbers, and must say what the clients and the events say.
func TestTheScreensOfTheDocumentAreThosePrinted(t *testing.T) {
	onlyInLongSuite(t)
	alongside(t)
	s := &stage{t: t, dir: programs(t)}
	defer s.close()
	var docs []string
	for _, f := range screensFiles {
		b, err := os.ReadFile(f)
		must(t, err)
		docs = append(docs, string(b))
	}
	faults := Faults()[:demoFaults]
	slices.SortStableFunc(faults, func(a, b Fault) int { // before the first move there is none on the screen
		return cmp.Compare(fmt.Sprint(a.Moves), fmt.Sprint(b.Moves))
	})
	for _, f := range faults {
		doc := &docs[0]
		if !strings.Contains(*doc, heading(f.Title)) {
			doc = &docs[1]
		}
		s.run(t, situation{name: f.Name, moves: f.Moves, play: func(p *play) {
			shown, facts := p.screens(f)
			if *updateScreens {
				p.must(os.WriteFile(filepath.Join(consoleScreens, f.Name+".json"), facts, 0o644))
				*doc = replaceScreens(p.T, *doc, f.Title, shown)
				return
			}
			want, got := screensOf(p.T, *doc, f.Title), shown
			if plainScreen(want) != plainScreen(got) {
				p.Errorf("the document shows other screens than are printed (go test ./internal/sandbox/lab -run Screens -update-screens). Printed:\n%s\nas compared: %s\nand in the document: %s", got, plainScreen(got), plainScreen(want))
			}
		}})
	}
	if *updateScreens && !t.Failed() {
		for i, f := range screensFiles {
			must(t, os.WriteFile(f, []byte(docs[i]), 0o644))
		}
	}
}

// screens makes a fault, with the service on a and the witness in the lead, and answers with what is typed and printed then, and with the facts behind it.
func (p *play) screens(f Fault) (shown string, facts []byte) {
	p.Helper()
	if p.active != nodeA {
		p.must(p.switchover(p.ctx, serviceName, p.active, nodeA))
		p.must(p.waitProtected(p.ctx, protectedWithin))
		p.now()
		p.wait(500 * time.Millisecond) // ten beats: what the members know at the next decision is of after this move
	}
	if f.Name != "witness-dead" {
		p.lead(witnessHost)
	}
	p.until("all incidents are acknowledged", 30*time.Second, func() bool {
		open := p.fullStatus(p.standby).Incidents
		for _, in := range open {
			_, _ = p.command(p.ctx, p.standby, "incident", "ack", in.ID) // the next round checks the result
		}
		return len(open) == 0
	})
	sc := &scene{product: p.product, active: p.active, standby: p.standby}
	if f.prepare != nil {
		p.must(f.prepare(p.ctx, sc))
	}
	p.begin = probe.Now()
	if f.inject != nil {
		p.must(f.inject(p.ctx, sc))
	}
	on := p.standby
	if !f.Moves {
		on = p.active
	} else {
		p.servedBy(p.standby, p.begin, takeoverTimeout())
	}
	p.wait(f.Watch)
	silent := ""
	switch st := p.ask(on); {
	case st.silent(witnessHost):
		silent = "witness-lost"
	case st.silent(otherNode(on)):
		silent = "node-silent"
	}
	p.until("the alarm "+silent, 30*time.Second, func() bool { return silent == "" || p.ask(on).alarm(silent) != "" })
	if f.Name == "nodes-cut" {
		p.until("the incident", 30*time.Second, func() bool { return p.fullStatus(on).Headline.Incident != "" })
	}
	hideCount := p.ackMachineAlarms(on)
	shown = withoutMachine(p.typed(on, "status"), hideCount) + "\n" + p.typed(on, "explain", serviceName)
	p.agrees(on, f, shown)
	if *updateScreens {
		facts = p.factsOf(on)
	}
	if f.heal != nil {
		p.must(f.heal(p.ctx, sc))
	}
	return shown, facts
}

// typed is a command and what it prints, as a block of the document has it.
func (p *play) typed(host string, args ...string) string {
	p.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, 10*time.Second)
	defer cancel()
	out, err := p.command(ctx, host, args...)
	p.must(err)
	text := fmt.Sprintf("%s# hanode %s\n%s", host, strings.Join(args, " "), out)
	for _, l := range strings.Split(text, "\n") {
		p.check(len([]rune(l)) <= 80, "a line of more than 80 columns: %s", l)
	}
	return text
}

func (s status) silent(name string) bool {
	for _, m := range s.Members {
		if m.Name == name {
			return m.State == "silent"
		}
	}
	return false
}

// ofMachine are alarms about the machine that runs the lab, and about what an earlier fault has done to a daemon.
var ofMachine = []string{"profile-not-kept", "slow-log", "disk-space", "clock", "late", "unwell"}

// ackMachineAlarms keeps these alarms out of the headline. It reports whether no other alarm is acknowledged.
func (p *play) ackMachineAlarms(host string) (onlyThose bool) {
	var st api.Status
	out, _ := p.command(p.ctx, host, "status", "--json") // it exits with 4 without a quorum
	p.must(json.Unmarshal(out, &st))
	for _, a := range st.Alarms {
		if st.Cluster.Quorum && a.AckedBy == "" && slices.Contains(ofMachine, a.Code) {
			_, _ = p.command(p.ctx, host, "alarm", "ack", a.Code) // it may have cleared
		}
	}
	return !slices.ContainsFunc(st.Alarms, func(a api.Alarm) bool { return a.AckedBy != "" && !slices.Contains(ofMachine, a.Code) })
}

// withoutMachine leaves these alarms out of a screen.
func withoutMachine(screen string, hideCount bool) string {
	var out []string
	skip := false
	for _, l := range strings.Split(screen, "\n") {
		if f := strings.Fields(l); len(f) > 1 && !strings.HasPrefix(l, " ") {
			skip = slices.Contains([]string{"WARN", "CRIT", "INFO"}, f[0]) && slices.Contains(ofMachine, f[1])
		} else if l == "" {
			skip = false
		}
		if !skip && !(hideCount && strings.HasSuffix(l, "acknowledged (see hanode alarm list)")) {
			out = append(out, l)
		}
	}
	return strings.Join(out, "\n")
}

// agrees compares what is on the screens with what the clients saw and with the events of the log.
func (p *play) agrees(on string, f Fault, shown string) {
	p.Helper()
	saw := p.view(p.begin, probe.Now())
	var x struct {
		Decision struct {
			ID      string `json:"id"`
			Kind    string `json:"kind"`
			From    string `json:"from"`
			To      string `json:"to"`
			EpochTo uint64 `json:"epoch_to"`
		} `json:"decision"`
	}
	out, err := p.command(p.ctx, on, "explain", serviceName, "--json")
	p.must(err)
	p.must(json.Unmarshal(out, &x))
	p.check(strings.Contains(shown, x.Decision.ID+" "), "explain on the screen is not of %s", x.Decision.ID)
	st := p.ask(on)
	p.check(st.active() == saw.After && st.epoch() == saw.EpochAfter, "status says %s in epoch %d, and clients are answered by %s in epoch %d", st.active(), st.epoch(), saw.After, saw.EpochAfter)
	if !f.Moves {
		p.check(!saw.Moved, "it moved")
		return
	}
	p.check(x.Decision.From == saw.Before && x.Decision.To == saw.After && x.Decision.EpochTo == saw.EpochAfter, "%+v, and clients saw %s, then %s in epoch %d", x.Decision, saw.Before, saw.After, saw.EpochAfter)
	events, err := p.command(p.ctx, on, "events", "-n", "100")
	p.must(err)
	verb := "moved"
	if x.Decision.Kind == "failover" {
		verb = "failed over"
	}
	moved := fmt.Sprintf("%s %s from %s to %s, epoch %d: ", serviceName, verb, saw.Before, saw.After, saw.EpochAfter)
	p.check(strings.Contains(strings.Join(strings.Fields(string(events)), " "), moved), "no event says %q:\n%s", moved, events)
}

func heading(title string) string { return "\n## " + strings.ToUpper(title[:1]) + title[1:] + "\n" }

// section is the part of the document below a heading: its words, and its screens.
func section(t *testing.T, doc, title string) (begin, screens, end int) {
	t.Helper()
	begin = strings.Index(doc, heading(title))
	if begin < 0 {
		t.Fatalf("no document of screens has a section %q", title)
	}
	begin++
	end = len(doc)
	if n := strings.Index(doc[begin+3:], "\n## "); n >= 0 {
		end = begin + 3 + n + 1
	}
	screens = end
	if n := strings.Index(doc[begin:end], "\n    "); n >= 0 {
		screens = begin + n + 1
	}
	return begin, screens, end
}

func screensOf(t *testing.T, doc, title string) string {
	t.Helper()
	_, from, to := section(t, doc, title)
	var out []string
	for _, l := range strings.Split(doc[from:to], "\n") {
		out = append(out, strings.TrimPrefix(l, "    "))
	}
	return strings.Join(out, "\n")
}

func replaceScreens(t *testing.T, doc, title, shown string) string {
	t.Helper()
	_, from, to := section(t, doc, title)
	var out []string
	for _, l := range strings.Split(strings.TrimSpace(shown), "\n") {
		out = append(out, strings.TrimRight("    "+l, " "))
	}
	return doc[:from] + strings.Join(out, "\n") + "\n\n" + doc[to:]
}

var (
	numberRE  = regexp.MustCompile(`(\d+ min )?\d[\d.:]*( ?(ms|s|min|h|µs)\b)?`)
	spaceRE   = regexp.MustCompile(`\s+`)
	nextRE    = regexp.MustCompile(`next:  hanode (events -f|explain \w+)`) // left out when an alarm stands, be it one of the machine
	leaderRE  = regexp.MustCompile(`\(leader \w+\)`)
	toldRE    = regexp.MustCompile(`(?m)^.*(client connections? reset|so that clients reconnect).*\n`)                                       // only where clients had connections open
	clockRE   = regexp.MustCompile(`(?m)(ok|[+-]#)\s+#$`)                                                                                    // of the machine that runs the lab, behind masked numbers
	laterRE   = regexp.MustCompile(`(?m)^See also: .*\n`)                                                                                    // what an earlier fault has left in the log of the same service
	deciderRE = regexp.MustCompile(`(last heartbeat from \w+|missed, \w+ is unreachable|safe to grant the next epoch|granted to \w+)  +\w+`) // the member is the leader
	zoneRE    = regexp.MustCompile(`(\d\d:\d\d:\d\d) ([A-Z]{3,5}|[+-]\d+)\b`)
	knownRE   = regexp.MustCompile(`(?m)^  (seen by|health) .*$`)
)

// plainScreen is what must be the same: the words, without numbers, times and where lines break. What happened in one moment stands in any order, who
// leads is chance, and so is what was known at the first start of all.
func plainScreen(s string) string {
	if strings.Contains(s, "start of "+serviceName) {
		s = knownRE.ReplaceAllString(s, "")
	}
	s = laterRE.ReplaceAllString(toldRE.ReplaceAllString(s, ""), "")
	s = leaderRE.ReplaceAllString(nextRE.ReplaceAllString(s, ""), "")
	s = deciderRE.ReplaceAllString(zoneRE.ReplaceAllString(s, "$1"), "$1")
	lines := strings.Split(clockRE.ReplaceAllString(numberRE.ReplaceAllString(s, "#"), "#"), "\n")
	for i, l := range lines {
		if !strings.HasPrefix(l, "Timeline") {
			continue
		}
		end := i + 1
		for end < len(lines) && lines[end] != "" {
			lines[end] = strings.Join(strings.Fields(lines[end]), " ")
			end++
		}
		slices.Sort(lines[i+1 : end])
	}
	return strings.TrimSpace(spaceRE.ReplaceAllString(strings.Join(lines, " "), " "))
}
