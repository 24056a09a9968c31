package lab

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/sandbox/lab/world"
	"github.com/hanode/hanode/replication/memory/examples/calls"
)

// The service with replicated memory of the demonstration is the call server of the examples. Its phones hold all calls up while things break, and notice each that is dropped and each
// whose counter goes backwards.
const (
	callsName         = "calls"
	callsVIP          = "10.77.0.102"
	callsPort         = 5060
	callServerCommand = "callserver"
	phonesCommand     = "phones"
	demoCalls         = 10000
	manyFiles         = demoCalls + 1000 // a socket for each call
	phonesReportEvery = 50 * time.Millisecond
	callsEvery        = 2 * time.Second
)

// callFaults are those that concern calls; by name from Faults.
var callFaults = []string{"app-killed", "node-dead", "switchover"}

// CallsMeasurement is one fault, as the phones had it.
type CallsMeasurement struct {
	Name        string   `json:"name"`
	Title       string   `json:"title"`
	Moved       bool     `json:"moved"`
	EpochBefore uint64   `json:"epoch_before"`
	EpochAfter  uint64   `json:"epoch_after"`
	Explanation string   `json:"explanation"`
	Calls       int      `json:"calls"`      // that were under way throughout
	Answers     int      `json:"answers"`    // that the phones heard meanwhile
	Dropped     int      `json:"dropped"`    // calls that the server did not know any more
	Backwards   int      `json:"backwards"`  // calls whose counter had fallen behind what the phone was told
	GapMS       float64  `json:"gap_ms"`     // longest time in which no phone heard anything
	SlowestMS   float64  `json:"slowest_ms"` // longest time from a request to its answer
	Verdict     string   `json:"verdict"`
	Problems    []string `json:"problems,omitempty"`
}

// callsMain is the call server, or the phones, as a process that the lab starts.
func callsMain(args []string, stderr io.Writer) int {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	var err error
	switch {
	case len(args) == 3 && args[0] == callServerCommand:
		if err = os.WriteFile(args[2], fmt.Appendln(nil, os.Getpid()), 0o644); err == nil {
			err = (&calls.Server{Address: args[1], Most: 2 * demoCalls}).Run(ctx)
		}
	case len(args) == 3 && args[0] == phonesCommand:
		err = holdCalls(ctx, args[1], args[2])
	default:
		return 2
	}
	if err != nil && ctx.Err() == nil {
		fmt.Fprintln(stderr, err)
		return 1
	}
	return 0
}

// holdCalls keeps all calls up and writes an account to the file, one a line, every phonesReportEvery.
func holdCalls(ctx context.Context, target, file string) error {
	f, err := os.Create(file)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: manyFiles, Max: manyFiles}); err != nil {
		return fmt.Errorf("cannot raise the open file limit to %d for the simulated phones: %w", manyFiles, err)
	}
	p := &calls.Phones{Address: target, Calls: demoCalls, Every: callsEvery}
	ended := make(chan struct{})
	go func() { p.Run(ctx); close(ended) }()
	tick := time.NewTicker(phonesReportEvery)
	defer tick.Stop()
	for out := json.NewEncoder(f); err == nil; err = out.Encode(p.Account()) {
		select {
		case <-ended:
			return nil
		case <-tick.C:
		}
	}
	return err
}

// callsSpec is the service block.
func (p *product) callsSpec() string {
	var argv []string
	for _, a := range append(append([]string(nil), p.bed.self...), callServerCommand, fmt.Sprintf("%s:%d", callsVIP, callsPort), "/run/"+pidFileOf(callsName)) {
		argv = append(argv, fmt.Sprintf("%q", a))
	}
	return fmt.Sprintf(`
service %q {
  nodes = [%q, %q]

  vip "%s/24" {}

  memory "calls" {
    size = "1MiB"
  }

  process "callserver" {
    start   = [%s]
    standby = "hot"
    ready   = "started"

    files_max = %d
  }

  on_failure {
    restarts = 0
  }
}
`, callsName, nodeA, nodeB, callsVIP, strings.Join(argv, ", "), manyFiles)
}

// phones are the callers' process, and what of its accounts was read.
type phones struct {
	*product
	pid  int
	file string
	in   *bufio.Reader
	rest string // a line that was not whole yet
}

// startPhones begins all calls, and waits until they are under way.
func (p *product) startPhones(ctx context.Context) (*phones, error) {
	h := p.bed.world.Host(client)
	ph := &phones{product: p, file: filepath.Join(h.Dir(), "phones")}
	argv := append(append([]string(nil), p.bed.self...), phonesCommand, fmt.Sprintf("%s:%d", callsVIP, callsPort), ph.file)
	var err error
	if ph.pid, err = h.Spawn(ctx, world.Cmd{Argv: argv, Log: h.Log("phones")}); err != nil {
		return nil, err
	}
	for begun := time.Now(); ; {
		if err := sleep(ctx, 200*time.Millisecond); err != nil {
			return nil, err
		}
		a, err := ph.account()
		switch {
		case err == nil && a.Calls == demoCalls:
			return ph, nil
		case time.Since(begun) > time.Minute:
			return nil, fmt.Errorf("only %d of %d calls were established after one minute (%v); client output: %s", a.Calls, demoCalls, err, h.Tail("phones", 1000))
		}
	}
}

// account is what the phones have noticed since the last one.
func (ph *phones) account() (sum calls.Account, err error) {
	if ph.in == nil {
		f, err := os.Open(ph.file)
		if err != nil {
			return sum, err
		}
		ph.in = bufio.NewReader(f) // until the lab's end
	}
	for {
		line, err := ph.in.ReadString('\n')
		if ph.rest += line; err != nil {
			return sum, nil // the next ones are not written yet
		}
		var a calls.Account
		if err := json.Unmarshal([]byte(ph.rest), &a); err != nil {
			return sum, fmt.Errorf("cannot parse the output of the simulated phones: %w", err)
		}
		ph.rest = ""
		sum.Add(a)
	}
}

func (ph *phones) stop(ctx context.Context) error {
	h := ph.bed.world.Host(client)
	if err := h.Signal(ctx, ph.pid, syscall.SIGTERM); err != nil {
		return err
	}
	_, err := h.Wait(ctx, ph.pid)
	return err
}

// callsTour adds the call server to the running cluster, and lets things happen to it.
func (s *session) callsTour(ctx context.Context, r *Report, out io.Writer) error {
	if world.Privileged(s.cfg.Self) != world.Full {
		r.NotShown = append(r.NotShown, "the call server with replicated memory (requires root)")
		return nil
	}
	fmt.Fprintf(out, "\nReplicated memory: a call server at %s handles %d calls, half over UDP and half over TCP.\n", callsVIP, demoCalls)
	p := s.prod
	p.more += p.callsSpec()
	if err := errors.Join(p.apply(ctx), p.await(ctx, callsName, "protected", protectedWithin)); err != nil {
		return fmt.Errorf("cannot start the call server: %w", err)
	}
	ph, err := p.startPhones(ctx)
	if err != nil {
		return err
	}
	faults, err := selectFaults(callFaults, 0)
	if err != nil {
		return err
	}
	for i, f := range faults {
		fmt.Fprintf(out, "[%d/%d] %s\n", i+1, len(faults), f.Title)
		m, err := ph.measure(ctx, f)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			m.fail("measurement failed: %v", err)
		}
		r.Calls = append(r.Calls, m)
		for _, text := range m.Problems {
			r.Problems = append(r.Problems, "replicated memory, "+f.Name+": "+text)
		}
		m.print(out)
		if err != nil {
			return nil // the cluster is of no more use; the report says so
		}
	}
	return ph.stop(ctx)
}

// measure lets one fault happen while the calls are under way.
func (ph *phones) measure(ctx context.Context, f Fault) (m CallsMeasurement, err error) {
	m = CallsMeasurement{Name: f.Name, Title: f.Title, Verdict: "pass"}
	s, epoch, err := ph.befalls(ctx, f, callsName)
	if err != nil {
		return m, err
	}
	m.EpochBefore = epoch
	if _, err := ph.account(); err != nil { // what was before counts for nothing
		return m, err
	}
	err = errors.Join(f.inject(ctx, s), sleep(ctx, f.Watch))
	if f.heal != nil {
		err = errors.Join(err, f.heal(ctx, s)) // whatever went wrong
	}
	if err != nil {
		return m, err
	}
	var a calls.Account
	for end := time.Now().Add(30 * time.Second); ; { // until each call has asked once more; a busy machine needs longer than callsEvery
		if err := sleep(ctx, callsEvery+time.Second); err != nil {
			return m, err
		}
		more, err := ph.account()
		if err != nil {
			return m, err
		}
		if a.Add(more); a.Answers >= demoCalls && a.Calls == demoCalls || time.Now().After(end) {
			break
		}
	}
	m.Calls, m.Answers, m.Dropped, m.Backwards, m.GapMS, m.SlowestMS = a.Calls, a.Answers, len(a.Dropped), len(a.Back), ms(a.Longest), ms(a.Slowest)
	m.EpochAfter, m.Moved, m.Explanation, err = s.outcome(ctx)
	m.judge(f, a)
	return m, err
}

func (m *CallsMeasurement) fail(format string, args ...any) {
	m.Problems, m.Verdict = append(m.Problems, fmt.Sprintf(format, args...)), "fail"
}

func (m *CallsMeasurement) judge(f Fault, a calls.Account) {
	if m.Dropped > 0 {
		m.fail("%d calls were dropped (first: %s)", m.Dropped, a.Dropped[0])
	}
	if m.Backwards > 0 {
		m.fail("the counters of %d calls went backward (first: %s)", m.Backwards, a.Back[0])
	}
	if m.Calls != demoCalls {
		m.fail("only %d of %d calls are in progress", m.Calls, demoCalls)
	}
	if m.Answers < demoCalls {
		m.fail("only %d responses for %d calls, so some calls did not resume", m.Answers, demoCalls)
	}
	if f.Moves && !m.Moved {
		m.fail("the service did not move to the other node")
	}
}

func (m CallsMeasurement) print(out io.Writer) {
	fmt.Fprintf(out, "      %d calls, %d dropped, %d counters rolled back; longest gap %s ms, epoch %d to %d\n", m.Calls, m.Dropped, m.Backwards, num(m.GapMS), m.EpochBefore, m.EpochAfter)
	if m.Explanation != "" {
		fmt.Fprintf(out, "      %s\n", m.Explanation)
	}
	for _, text := range m.Problems {
		fmt.Fprintf(out, "      FAIL %s\n", text)
	}
}

// printCalls writes the table of the call server.
func (r Report) printCalls(out io.Writer) {
	if len(r.Calls) == 0 {
		return
	}
	fmt.Fprint(out, "\nReplicated memory: effect of each fault on the calls in progress (times in milliseconds).\n\n")
	w := tabwriter.NewWriter(out, 0, 4, 2, ' ', 0)
	fmt.Fprintln(w, "FAULT\tCALLS\tDROPPED\tROLLED BACK\tLONGEST GAP\tSLOWEST RESPONSE\tEPOCH\tRESULT\tEXPLANATION")
	for _, m := range r.Calls {
		fmt.Fprintf(w, "%s\t%d\t%d\t%d\t%s\t%s\t%d to %d\t%s\t%s\n", m.Title, m.Calls, m.Dropped, m.Backwards, num(m.GapMS), num(m.SlowestMS), m.EpochBefore, m.EpochAfter, m.Verdict, clip(m.Explanation, 100))
	}
	_ = w.Flush() // out's errors are the caller's to find
}
