package machine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// These are seconds on the hosts' clocks.
const (
	twinMargin    = 2  // what hanode may add to an outage, in addition to one start
	settleTime    = 3  // a program has recovered when it has answered for this long
	operatorAfter = 45 // a program that has not recovered this long after a mishap needs an operator
)

// TestTwin gives the same mishaps to a cluster and to a single server. See docs/concepts/protection.md.
func TestTwin(t *testing.T) {
	if os.Getenv("HANODE_TWIN") == "" {
		t.Skip("boots containers and virtual machines: make suite NAME=twin")
	}
	var programs []string
	for _, p := range twinPrograms {
		programs = append(programs, p.name)
	}
	programs = selection(t, "HANODE_TWIN_PROGRAMS", programs)
	layouts := []string{string(withWitness), string(twoNodes), string(ownKernels)}
	names := slices.Clone(layouts)
	for _, m := range mishaps {
		names = append(names, m.name)
	}
	names = selection(t, "HANODE_TWIN_MISHAPS", names)
	bin := os.Getenv("HANODE_TWIN_BIN")
	if bin == "" {
		bin = Build(t)
	}
	var rows []string
	for _, group := range rigsFor(programs) {
		for _, l := range layouts {
			rows = append(rows, runMishaps(t, layout(l), bin, group, slices.DeleteFunc(slices.Clone(mishaps), func(m mishap) bool {
				return cmp.Or(m.layout, withWitness) != layout(l) || !slices.ContainsFunc(group, m.affects) ||
					!slices.Contains(names, l) && !slices.Contains(names, m.name)
			}))...)
		}
	}
	if len(rows) == 0 {
		t.Fatal("none of the selected mishaps applies to the selected programs")
	}
	fmt.Printf("\n| Mishap | Program | Twin, s | hanode, s | Allowed, s | Result |\n| --- | --- | --- | --- | --- | --- |\n%s\n\n", strings.Join(rows, "\n"))
}

// runMishaps returns the rows of the table for programs that share a rig.
func runMishaps(t *testing.T, l layout, bin string, programs []twinProgram, queue []mishap) (rows []string) {
	// A rig that cannot be reset is replaced, as long as that makes progress.
	for before := 0; len(queue) > 0 && len(queue) != before; {
		before = len(queue)
		t.Run(string(l), func(t *testing.T) {
			r := newTwinRig(t, l, bin, programs)
			for len(queue) > 0 {
				m := queue[0]
				queue = queue[1:]
				rows = append(rows, r.compare(t, m)...)
				if err := r.reset(); err != nil {
					rows = append(rows, unmeasured(m, "the rig could not be reset afterward"))
					r.logCluster(t)
					t.Fatalf("reset after %s: %v", m.name, err)
				}
			}
		})
	}
	for _, m := range queue {
		rows = append(rows, unmeasured(m, "not run"))
	}
	return rows
}

func unmeasured(m mishap, why string) string {
	return fmt.Sprintf("| %s | | | | | FAILED: %s |", m.name, why)
}

// selection returns the comma-separated names in an environment variable, or all names if it is empty.
func selection(t *testing.T, variable string, all []string) []string {
	if os.Getenv(variable) == "" {
		return all
	}
	names := strings.Split(os.Getenv(variable), ",")
	for _, name := range names {
		if !slices.Contains(all, name) {
			t.Fatalf("unknown name %q in %s: choose from %s", name, variable, strings.Join(all, ", "))
		}
	}
	return names
}

// experience is what the client of one side saw.
type experience struct {
	outage float64 // seconds
	stuck  bool    // it needs an operator
}

// comparison is the result of one occurrence of a mishap for one program.
type comparison struct {
	twin, hanode experience
	start        float64
	excused      float64 // the duration of the mishap, if it is an exception
	restarted    bool    // although the mishap forbids it
}

func (c comparison) allowed() float64 { return max(c.twin.outage, c.excused) + twinMargin + c.start }

// harm returns how hanode did worse than the twin, or "".
func (c comparison) harm() string {
	switch {
	case c.hanode.stuck && !c.twin.stuck:
		return "needs an operator"
	case c.hanode.outage > c.allowed():
		return "longer outage"
	case c.restarted:
		return "restarted or moved"
	}
	return ""
}

// compare runs a mishap as a subtest. It returns a row for each program, with the worst occurrence.
func (r *twinRig) compare(t *testing.T, m mishap) []string {
	rows := []string{unmeasured(m, "the mishap could not be completed")}
	programs := slices.DeleteFunc(slices.Clone(r.programs), func(p *twinProgram) bool { return !m.affects(*p) })
	t.Run(m.name, func(t *testing.T) {
		defer func() {
			if t.Failed() {
				r.logCluster(t)
			}
			if m.check != "" {
				require(t, r.apply(nil, ""))
			}
		}()
		require(t, concurrently(r.targets(m, programs), func(at target) error { return at.run(r, at.prepare) }))
		if m.check != "" {
			require(t, errors.Join(r.apply(programs, m.check), r.reset()))
		}
		rounds := slices.Repeat([]mishap{m}, max(1, m.times))
		if m.then != nil {
			rounds = append(rounds, *m.then)
		}
		worst := map[*twinProgram]comparison{}
		for _, round := range rounds {
			stuck := false
			for p, c := range r.measure(t, round, programs) {
				if w, ok := worst[p]; !ok || c.hanode.stuck || w.harm() == "" && (c.harm() != "" || c.hanode.outage-c.allowed() > w.hanode.outage-w.allowed()) {
					worst[p] = c
				}
				stuck = stuck || c.hanode.stuck || c.twin.stuck
			}
			if stuck {
				break
			}
		}
		rows = nil
		for _, p := range programs {
			c, result := worst[p], "ok"
			switch {
			case c.harm() != "":
				result = "FAILED: " + c.harm()
				t.Fail()
			// A pinned service moves only after its processes have exited, and the kernel keeps one that waits for a plain disk.
			case m.failsOver && c.hanode.outage >= m.lasts && (m.layout != twoNodes || p.replaces == ""):
				result = "FAILED: no failover"
				t.Fail()
			case m.on&theTwin == 0 && m.then == nil && c.twin.outage > twinMargin:
				result = "FAILED: the unaffected twin had an outage, so this machine is too busy"
				t.Fail()
			case c.hanode.stuck:
				result = "ok, both need an operator"
			case c.twin.stuck:
				result = "ok, the twin needs an operator"
			case m.exception != "":
				result = "exception: " + m.exception
			}
			rows = append(rows, fmt.Sprintf("| %s | %s | %.1f | %.1f | %.1f | %s |", m.name, p.name, c.twin.outage, c.hanode.outage, c.allowed(), result))
		}
		t.Log("\n" + strings.Join(rows, "\n"))
	})
	return rows
}

func (r *twinRig) logCluster(t *testing.T) {
	for h, script := range map[*twinHost]string{r.a: "hanode status || true; hanode events -n 40", r.b: "hanode events -n 40"} {
		if h.container == nil || h.container.group != nil {
			out, _ := h.try(script)
			t.Logf("on %s:\n%s", h.name, out)
		}
	}
}

// target is a host, or a program on a host, with the scripts of a mishap.
type target struct {
	scripts
	host    *twinHost
	program *twinProgram
	pid     string // of the program before the mishap
}

func (at target) run(r *twinRig, script string) error {
	if script == "" {
		return nil
	}
	return r.sh(at.host, at.program, "export pid="+at.pid+"; "+script)
}

func (p *twinProgram) pidOn(h *twinHost) string {
	out, _ := h.try("cat " + p.pidFile + " 2>/dev/null")
	return strings.TrimSpace(out)
}

func (r *twinRig) hosts(on role, p *twinProgram) (hosts []*twinHost) {
	nodes := []*twinHost{r.a, r.b}
	if r.active(p) == r.b {
		slices.Reverse(nodes)
	}
	for i, h := range slices.Concat([]*twinHost{r.twin}, nodes, r.witnesses) {
		if on&(1<<i) != 0 {
			hosts = append(hosts, h)
		}
	}
	return hosts
}

func (r *twinRig) targets(m mishap, programs []*twinProgram) (all []target) {
	if m.each == nil {
		for _, h := range r.hosts(m.on, programs[0]) {
			all = append(all, target{scripts: m.host, host: h})
		}
		return all
	}
	for _, p := range programs {
		for _, h := range r.hosts(m.on, p) {
			all = append(all, target{m.each[p.kind()], h, p, p.pidOn(h)})
		}
	}
	return all
}

// inflict starts a mishap on all targets at once, proves that it took effect, and ends it.
func (r *twinRig) inflict(t *testing.T, m mishap, targets []target) {
	if m.outside != nil {
		var ms []*Machine
		for _, at := range targets {
			ms = append(ms, at.host.container)
		}
		ReportTo(t, ms)
		m.outside(t, r, ms, time.Duration(m.lasts*float64(r.second)))
		return
	}
	err := concurrently(targets, func(at target) error { return at.run(r, at.do) })
	if err == nil {
		err = concurrently(targets, func(at target) error { return r.retry(15, func() error { return at.run(r, at.proof) }) })
		time.Sleep(time.Duration(m.lasts * float64(r.second)))
	}
	if err != nil {
		err = fmt.Errorf("the mishap did not take effect: %w", err)
	}
	require(t, errors.Join(err, concurrently(targets, func(at target) error { return r.retry(30, func() error { return at.run(r, at.undo) }) })))
}

// measure inflicts a mishap once, and watches both sides until they have recovered.
func (r *twinRig) measure(t *testing.T, m mishap, programs []*twinProgram) map[*twinProgram]comparison {
	identity := func(p *twinProgram) string {
		if !m.noRestart {
			return ""
		}
		h := r.active(p)
		return h.name + p.pidOn(h)
	}
	targets := r.targets(m, programs)
	var before []string
	for _, p := range programs {
		before = append(before, identity(p))
	}
	ctx, stop := context.WithCancel(t.Context())
	var requests sync.WaitGroup
	defer requests.Wait()
	defer stop()
	var meters []*outageMeter
	for _, p := range programs {
		meters = append(meters, r.watch(ctx, &requests, p, r.twin.addr), r.watch(ctx, &requests, p, p.vip))
	}
	began := time.Now()
	r.inflict(t, m, targets)
	ended := time.Now()
	seen := make([]experience, len(meters))
	for waiting := true; waiting && time.Since(ended) < operatorAfter*r.second; time.Sleep(r.second / 10) {
		for i, meter := range meters {
			seen[i] = meter.read(ended, time.Now())
		}
		waiting = slices.ContainsFunc(seen, func(e experience) bool { return e.stuck })
	}
	results := map[*twinProgram]comparison{}
	for i, p := range programs {
		c := comparison{twin: seen[2*i], hanode: seen[2*i+1], start: p.start.Seconds() / r.second.Seconds(), restarted: identity(p) != before[i]}
		if m.exception != "" {
			c.excused = ended.Sub(began).Seconds() / r.second.Seconds()
		}
		results[p] = c
	}
	return results
}

// outageMeter adds up the intervals of more than half a second without a correct answer.
type outageMeter struct {
	second time.Duration

	mu            sync.Mutex
	last, resumed time.Time // the latest answer, and the end of the latest outage
	total         time.Duration
	recovered     bool
}

// watch opens five connections per second to a program, and sends one request on each.
func (r *twinRig) watch(ctx context.Context, requests *sync.WaitGroup, p *twinProgram, addr string) *outageMeter {
	m := &outageMeter{second: r.second, last: time.Now()}
	requests.Go(func() {
		for tick := time.Tick(r.second / 5); ctx.Err() == nil; <-tick {
			requests.Go(func() {
				if p.ask(r.dial, addr, nextNumber()) == nil {
					m.answered(time.Now())
				}
			})
		}
	})
	return m
}

func (m *outageMeter) answered(now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if gap := now.Sub(m.last); gap > m.second/2 {
		m.total, m.resumed = m.total+gap, now
	}
	m.last = now
}

// read includes an outage that still lasts. The program is stuck unless it has recovered since the mishap ended, and still answers.
func (m *outageMeter) read(ended, now time.Time) experience {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.recovered = m.recovered || min(m.last.Sub(ended), m.last.Sub(m.resumed)) >= settleTime*m.second
	total, stuck := m.total, !m.recovered
	if gap := now.Sub(m.last); gap > m.second/2 {
		total, stuck = total+gap, true
	}
	return experience{total.Seconds() / m.second.Seconds(), stuck}
}

func TestOutagesAreAddedUp(t *testing.T) {
	at := time.UnixMilli
	m := &outageMeter{second: time.Second, last: at(0)}
	for _, c := range []struct {
		answers []int64
		now     int64
		want    experience
	}{
		{[]int64{500, 1500, 2000, 4000}, 4000, experience{3, true}},
		{[]int64{4500, 5000, 5500, 6000, 6500, 7000}, 7200, experience{3, false}},
		{nil, 9000, experience{5, true}},
	} {
		for _, ms := range c.answers {
			m.answered(at(ms))
		}
		if got := m.read(at(0), at(c.now)); got != c.want {
			t.Errorf("at %d ms: got %+v, want %+v", c.now, got, c.want)
		}
	}
}

func TestHarmIsJudgedAgainstTheTwin(t *testing.T) {
	for c, want := range map[comparison]string{
		{twin: experience{outage: 4}, hanode: experience{outage: 7}, start: 1}:   "",
		{twin: experience{outage: 4}, hanode: experience{outage: 7.1}, start: 1}: "longer outage",
		{twin: experience{45, true}, hanode: experience{45, true}}:               "",
		{hanode: experience{outage: 12}, excused: 10}:                            "",
		{hanode: experience{12, true}, excused: 10}:                              "needs an operator",
		{restarted: true}: "restarted or moved",
	} {
		if got := c.harm(); got != want {
			t.Errorf("%+v: got %q, want %q", c, got, want)
		}
	}
}

func TestTheMishapsMatchTheManual(t *testing.T) {
	names, reports, exceptions := map[string]bool{}, map[string]bool{}, map[string]bool{}
	for _, m := range mishaps {
		all := slices.Collect(maps.Values(m.each))
		if m.each == nil && m.outside == nil {
			all = append(all, m.host)
		}
		if names[m.name] || m.on == 0 || slices.ContainsFunc(all, func(s scripts) bool { return s.do == "" || s.proof == "" }) {
			t.Errorf("%s needs a unique name, a target, an action and a proof", m.name)
		}
		names[m.name] = true
		if m.exception != "" {
			exceptions[m.exception] = true
		}
	}
	for _, m := range reportedMishaps {
		if !strings.HasPrefix(m.report, "https://") || reports[m.report] {
			t.Errorf("%s needs the address of its own report", m.name)
		}
		reports[m.report] = true
	}
	if len(names) < 40 || len(reports) < 20 || len(exceptions) > 5 {
		t.Errorf("got %d mishaps, %d reports and %d exceptions, want at least 40, at least 20 and at most 5", len(names), len(reports), len(exceptions))
	}
	page, err := os.ReadFile("../../../docs/concepts/protection.md")
	require(t, err)
	_, section, _ := strings.Cut(string(page), "\n## Exceptions\n")
	section, _, _ = strings.Cut(section, "\n## ")
	listed := map[string]bool{}
	for _, m := range regexp.MustCompile(`(?m)^### (.+)\n\n\w`).FindAllStringSubmatch(section, -1) {
		listed[m[1]] = true
	}
	if !maps.Equal(listed, exceptions) {
		t.Errorf("the manual explains the exceptions %v, but the mishaps have %v", listed, exceptions)
	}
}
