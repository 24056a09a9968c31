package lab

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/sandbox/demoapp"
	"github.com/hanode/hanode/internal/sandbox/lab/probe"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// StormConfig says how a storm is to be.
type StormConfig struct {
	For      time.Duration
	Seed     uint64
	First    int           // number of the first step: what it does depends on the seed and this number alone
	Steps    int           // at most so many; 0: as the time allows
	GoOn     bool          // after a violation, with a new cluster if need be
	Calm     time.Duration // least time between two steps, and a quarter of the longest; 0: 10 s
	Evidence string        // directory for what is kept of violations; "" chooses one
	Only     []string      // kinds of faults; nil: all
}

// StormReport is what became of it.
type StormReport struct {
	Verdict  string         `json:"verdict"` // pass, fail
	Seed     uint64         `json:"seed"`
	Profile  string         `json:"profile"`
	At       time.Time      `json:"at"`
	Seconds  float64        `json:"seconds"`
	Machine  Machine        `json:"machine"`
	Steps    []StormStep    `json:"steps"`
	Findings []Finding      `json:"findings"`
	Most     map[string]use `json:"most"` // what any process of a kind ever held
}

// StormStep is one fault, or two that overlap, until all is whole again.
type StormStep struct {
	Number    int                `json:"number"`
	AtSeconds float64            `json:"at_seconds"` // since the storm began
	Fault     string             `json:"fault"`
	What      []string           `json:"what"`
	Why       []string           `json:"why,omitempty"`      // services moved, as hanode says
	Notes     []string           `json:"notes,omitempty"`    // orders that were refused, and blows that did not land
	Tenures   map[string]string  `json:"tenures,omitempty"`  // of services that got another epoch: from whom to whom
	SilentMS  map[string]float64 `json:"silent_ms"`          // the longest time in which the clients of a service heard nothing
	WholeMS   float64            `json:"protected_ms"`       // from the mending until all was protected
	Compared  string             `json:"compared,omitempty"` // the copies, if they were
}

// stormServices are what must be served: one with an address only, two with files that others write, one with memory.
var stormServices = []struct{ name, word, vip, volume string }{
	{name: serviceName, word: demoapp.Command, vip: VIP},
	{name: ledgerName, word: demoapp.LedgerCommand, vip: ledgerVIP, volume: ledgerPath},
	{name: shelfName, word: shelfCommand, vip: shelfVIP, volume: shelfPath},
	{name: callsName, word: callServerCommand, vip: callsVIP},
}

const shelfName = "shelf"

// storm is one under way. All but the orders and the asker runs on one goroutine.
type storm struct {
	*session
	how    StormConfig
	out    io.Writer
	report *StormReport
	step   *StormStep
	begun  time.Time
	first  int // step of this cluster

	asker   *asker
	hurts   map[string]*hurt
	pulses  map[string]*pulse
	changes map[string]int // of a service's process
	orders  []*order
	boots   int
	judged  cluster.Instant
	heard   time.Time
	counted time.Time
	logs    map[string]int64
	uses    map[int]*use
	exits   int // of service processes with an exit status, since the faults of this step began
}

func (s *storm) say(format string, args ...any) {
	s.step.What = append(s.step.What, fmt.Sprintf(format, args...))
}

// repeat is the line that plays all again that has happened to this cluster, up to a step: an earlier fault may have been the cause.
func (s *storm) repeat(step int) string {
	line := fmt.Sprintf("hanode demo storm --seed %d --first %d --steps %d --calm %v --profile %s", s.how.Seed, s.first, max(1, step-s.first+1), s.how.Calm, s.report.Profile)
	if s.how.Only != nil {
		line += " --faults " + strings.Join(s.how.Only, ",")
	}
	return line
}

// Storm lets faults happen at random, from one seed, to a cluster whose services are written to, and checks all the time that nothing acknowledged is
// missing, that there are never two actives and that a service which is called active is served.
func Storm(ctx context.Context, cfg Config, how StormConfig, out io.Writer) (r StormReport, err error) {
	r = StormReport{Verdict: "fail", Seed: how.Seed, At: time.Now().UTC(), Machine: thisMachine(), Steps: []StormStep{}, Findings: []Finding{}, Most: map[string]use{}}
	if cfg.Profile == "" {
		cfg.Profile = "normal"
	}
	if cfg, _, err = cfg.prepare(); err != nil {
		return r, err
	}
	if world.Privileged(cfg.Self) != world.Full {
		return r, errors.New("this test requires root, because it mounts volumes and loop devices")
	}
	r.Profile = cfg.Profile
	kinds, err := how.kinds()
	if err != nil {
		return r, err
	}
	if how.Evidence == "" {
		if how.Evidence, err = os.MkdirTemp("", "hanode-storm-"); err != nil {
			return r, err
		}
		defer os.Remove(how.Evidence) // when there is nothing in it
	}
	if how.Calm == 0 {
		how.Calm = 10 * time.Second
	}
	s := &storm{session: &session{cfg: cfg}, how: how, out: out, report: &r, begun: time.Now(), step: &StormStep{Fault: "before the first fault"}}
	defer func() { err = errors.Join(err, s.stop()) }()
	fmt.Fprintf(out, "Starting two nodes, a witness and their clients, with profile %s and seed %d.\n", cfg.Profile, how.Seed)
	if err := s.build(ctx); err != nil {
		return r, err
	}
	s.begun, s.first = time.Now(), how.First
	for n := how.First; time.Since(s.begun) < how.For && (how.Steps == 0 || n < how.First+how.Steps); n++ {
		before := len(r.Findings)
		whole, err := s.play(ctx, n, kinds)
		if err != nil {
			return r, err
		}
		if len(r.Findings) == before {
			continue
		}
		if !how.GoOn {
			break
		}
		if !whole {
			fmt.Fprintln(out, "  The cluster did not recover. Starting a new one.")
			if err := errors.Join(s.stop(), s.build(ctx)); err != nil {
				return r, err
			}
			s.first = n + 1
		}
	}
	s.compare(ctx)
	r.Seconds = time.Since(s.begun).Seconds()
	if len(r.Findings) == 0 && len(r.Steps) > 0 {
		r.Verdict = "pass"
	}
	fmt.Fprintf(out, "%s: %d steps in %.0f s, %d violations\n", strings.ToUpper(r.Verdict), len(r.Steps), r.Seconds, len(r.Findings))
	for _, f := range r.Findings {
		fmt.Fprintf(out, "  - step %d, %s: %s: %s\n", f.Step, f.Fault, f.Kind, clip(f.Text, 200))
	}
	return r, nil
}

func (how StormConfig) kinds() ([]stormFault, error) {
	all := stormFaults()
	if how.Only == nil {
		return all, nil
	}
	var out []stormFault
	for _, name := range how.Only {
		i := slices.IndexFunc(all, func(f stormFault) bool { return f.name == name })
		if i < 0 {
			var known []string
			for _, f := range all {
				known = append(known, f.name)
			}
			return nil, fmt.Errorf("unknown fault %q: expected one of %s", name, strings.Join(known, ", "))
		}
		out = append(out, all[i])
	}
	return out, nil
}

// build makes the cluster, with its clients at work.
func (s *storm) build(ctx context.Context) error {
	s.hurts, s.pulses, s.changes, s.logs, s.uses = map[string]*hurt{}, map[string]*pulse{}, map[string]int{}, map[string]int64{}, map[int]*use{}
	for _, h := range members {
		s.hurts[h] = &hurt{}
	}
	if err := s.open(ctx); err != nil {
		return err
	}
	for _, h := range []string{nodeA, nodeB} {
		if err := s.mountDisk(ctx, h); err != nil {
			return err
		}
	}
	file, err := s.writeSpec()
	if err != nil {
		return err
	}
	if _, err := s.prod.command(ctx, nodeA, "apply", file, "--yes"); err != nil {
		return err
	}
	for _, x := range stormServices {
		if err := s.prod.await(ctx, x.name, "protected", protectedWithin); err != nil {
			return err
		}
	}
	now := probe.Now()
	for _, x := range stormServices {
		s.pulses[x.name] = &pulse{last: now}
	}
	dir := s.bed.world.Host(client).Dir()
	s.pulses[ledgerName].file, s.pulses[shelfName].file = filepath.Join(dir, "clerk"), filepath.Join(dir, "porters")
	s.pulses[callsName].file = filepath.Join(dir, "callers")
	if err := errors.Join(
		s.bed.startSelf(ctx, client, callersCommand, callersCommand, fmt.Sprintf("%s:%d", callsVIP, callsPort), s.pulses[callsName].file),
		s.bed.startSelf(ctx, client, "clerk", demoapp.ClerkCommand, "--target", fmt.Sprintf("%s:%d", ledgerVIP, ledgerPort), "--workers", "3", "--prefix", "e",
			"--every", "40ms", "--for", "10000h", "--out", s.pulses[ledgerName].file),
		s.bed.startSelf(ctx, client, porterCommand, porterCommand, fmt.Sprintf("%s:%d", shelfVIP, shelfPort), s.pulses[shelfName].file)); err != nil {
		return err
	}
	s.judged, s.counted = now, time.Now()
	s.ask(ctx)
	return s.pass(ctx, 2*time.Second)
}

func (s *storm) stop() error {
	if s.asker != nil {
		s.asker.end()
		<-s.asker.done
	}
	for _, o := range s.orders {
		<-o.done
	}
	s.orders = nil
	return s.close()
}

// writeSpec writes the spec as it is to be now.
func (s *storm) writeSpec() (string, error) {
	p := s.prod
	p.more = p.callsSpec()
	for _, x := range stormServices {
		if x.volume == "" {
			continue
		}
		argv := append(slices.Clone(s.bed.self), shelfCommand, fmt.Sprintf(":%d", shelfPort), shelfPath)
		failure := ""
		if x.name == ledgerName {
			argv = append(slices.Clone(s.bed.self), demoapp.LedgerCommand, "--listen", fmt.Sprintf(":%d", ledgerPort), "--dir", ledgerPath, "--fsync=true")
			failure = "\n  on_failure {\n    restarts = 0\n  }\n"
		}
		for i := range argv {
			argv[i] = fmt.Sprintf("%q", argv[i])
		}
		p.more += fmt.Sprintf(`
service %q {
  nodes = [%q, %q]

  vip "%s/24" {}

  volume "data" {
    path         = %q
    backing      = "%s/%s"
    journal_size = "16MiB"
  }

  process "app" {
    start = [%s]
    env   = { CHANGE = "%d" }
    ready = "started"
  }
%s}
`, x.name, nodeA, nodeB, x.vip, x.volume, stormDisk, x.name, strings.Join(argv, ", "), s.changes[x.name], failure)
	}
	file := filepath.Join(s.bed.world.Dir(), "spec.hcl")
	return file, os.WriteFile(file, []byte(p.spec()), 0o644)
}

// play lets one step happen. It says whether the cluster is whole afterwards.
func (s *storm) play(ctx context.Context, n int, kinds []stormFault) (bool, error) {
	r := rand.New(rand.NewPCG(s.how.Seed, uint64(n)))
	calm := lasting(r, s.how.Calm, 4*s.how.Calm)
	s.step = &StormStep{Number: n, Fault: "calm", SilentMS: map[string]float64{}, Tenures: map[string]string{}}
	if err := s.pass(ctx, calm); err != nil {
		return false, err
	}
	var names []string
	var blows []blow
	for i := range 1 + r.IntN(10)/7 {
		f := kinds[r.IntN(len(kinds))]
		names = append(names, f.name)
		later := time.Duration(0)
		if i > 0 {
			later = lasting(r, 20*time.Millisecond, 5*time.Second)
		}
		for _, b := range f.plan(s, r) {
			blows = append(blows, blow{later + b.at, b.do})
		}
	}
	slices.SortStableFunc(blows, func(a, b blow) int { return int(a.at - b.at) })
	s.step.Fault, s.step.AtSeconds = strings.Join(names, " + "), time.Since(s.begun).Seconds()
	for _, p := range s.pulses {
		p.rest()
	}
	was := s.view()
	before := len(s.report.Findings)
	s.exits = 0
	for begin, i := time.Now(), 0; i < len(blows); i++ {
		if err := s.pass(ctx, time.Until(begin.Add(blows[i].at))); err != nil {
			return false, err
		}
		if err := blows[i].do(ctx); err != nil {
			s.step.Notes = append(s.step.Notes, firstLines(err.Error(), 2)) // the other fault may have been in its way
		}
	}
	whole, err := s.heal(ctx)
	if err != nil {
		return false, err
	}
	if whole {
		s.readBack(ctx)
		if n%5 == 4 {
			s.compare(ctx)
		}
		if err := s.look(ctx); err != nil { // what was answered meanwhile is no silence
			return false, err
		}
	}
	var silent, why []string
	for _, x := range stormServices {
		far := s.pulses[x.name].far()
		s.step.SilentMS[x.name] = ms(far)
		line := fmt.Sprintf("%s %.2f s", x.name, far.Seconds())
		if a, b := was.service(x.name), s.view().service(x.name); a.Epoch != b.Epoch {
			s.step.Tenures[x.name] = fmt.Sprintf("%s to %s, epoch %d to %d", a.Active, b.Active, a.Epoch, b.Epoch)
			line += " (" + s.step.Tenures[x.name] + ")"
			if reason := b.LastMove.Reason; a.LastMove.Decision != b.LastMove.Decision && !slices.Contains(why, reason) {
				why = append(why, reason)
			}
		}
		silent = append(silent, line)
	}
	s.step.Why = why
	s.listen(ctx)
	if len(why) > 0 && s.exits > 0 && !slices.ContainsFunc(names, func(f string) bool { return f != "bump" }) {
		s.find(ctx, "interrupted", "a process exited although its node only continued in the next epoch: %s", strings.Join(why, "; "))
	}
	s.report.Steps = append(s.report.Steps, *s.step)
	fmt.Fprintf(s.out, "%5.0f s  %d %s (%s): longest gaps: %s; protected after %.1f s\n", s.step.AtSeconds, n, s.step.Fault, strings.Join(s.step.What, ", "), strings.Join(silent, ", "), s.step.WholeMS/1000)
	for _, reason := range why {
		fmt.Fprintln(s.out, "         reason:", clip(reason, 200))
	}
	for _, note := range s.step.Notes {
		fmt.Fprintln(s.out, "         note:", clip(note, 240))
	}
	return whole && len(s.report.Findings) == before, nil
}

// wholeWithin is how long all may take to be protected again, with a comparison of the copies under way.
const wholeWithin = 90 * time.Second

// heal mends all, and waits until everything is served and protected.
func (s *storm) heal(ctx context.Context) (bool, error) {
	if err := s.mend(ctx); err != nil {
		s.step.Notes = append(s.step.Notes, "cannot repair the faults: "+err.Error())
	}
	begin := time.Now()
	for {
		if err := s.pass(ctx, 500*time.Millisecond); err != nil {
			return false, err
		}
		for _, host := range members { // one may have ended by itself
			if err := s.again(ctx, host); err != nil {
				return false, err
			}
		}
		s.asker.mu.Lock()
		st, asked, err := s.asker.st, s.asker.asked, s.asker.err
		s.asker.mu.Unlock()
		var lacks []string
		for _, x := range stormServices {
			v := st.service(x.name)
			silent := probe.Now().Sub(s.pulses[x.name].last)
			if v.Protection != api.Protected || silent > 2*time.Second {
				lacks = append(lacks, fmt.Sprintf("%s is %s on %q, %s %v, %q, and last responded %v ago", x.name, v.State, v.Active, v.Protection, v.Reasons, v.Note, silent.Round(100*time.Millisecond)))
			}
		}
		if err == nil && asked.After(begin) && len(lacks) == 0 {
			s.step.WholeMS = ms(time.Since(begin))
			return true, nil
		}
		if time.Since(begin) > wholeWithin {
			s.step.WholeMS = ms(time.Since(begin))
			s.find(ctx, "not-whole", "not recovered %v after all faults were repaired: %s (%v)", wholeWithin, strings.Join(lacks, "; "), err)
			return false, nil
		}
	}
}

// readBack asks the active for all entries that the clerks were told are durable.
func (s *storm) readBack(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	argv := append(slices.Clone(s.bed.self), readbackCommand, fmt.Sprintf("%s:%d", ledgerVIP, ledgerPort), s.pulses[ledgerName].file)
	res, err := s.bed.world.Host(client).Exec(ctx, world.Cmd{Argv: argv})
	lost := strings.Fields(string(res.Stdout))
	switch {
	case err != nil || res.Exit != 0:
		s.step.Notes = append(s.step.Notes, fmt.Sprintf("cannot read the entries back: %v %s", err, res.Stderr))
	case len(lost) > 0:
		s.find(ctx, "data-lost", "%d acknowledged entries are missing, starting with %v", len(lost), lost[:min(5, len(lost))])
	}
}

// compare has the copies compared that are called in sync.
func (s *storm) compare(ctx context.Context) {
	for _, x := range stormServices {
		active := s.view().service(x.name).Active
		if x.volume == "" || active == "" || !s.bed.world.Host(active).Alive() {
			continue
		}
		asking, cancel := context.WithTimeout(ctx, time.Minute)
		out, err := s.prod.command(asking, active, "volume", "verify", x.name+"/data", "--yes", "--timeout", "50s", "--json")
		cancel()
		var a api.VolumeAnswer
		if json.Unmarshal(out, &a) != nil || len(a.Verified) == 0 {
			s.step.Compared += fmt.Sprintf("%s: not compared: %v; ", x.name, err)
			continue
		}
		for _, c := range a.Verified {
			s.step.Compared += fmt.Sprintf("%s: %d files, %d differ; ", x.name, c.Files, len(c.Differences))
			if len(c.Differences) > 0 {
				s.find(ctx, "copies-differ", "%s on %s: %d differences (first: %+v)", x.name, c.Member, len(c.Differences), c.Differences[0])
			}
		}
	}
}
