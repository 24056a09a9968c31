// Package agent runs the checks of one service on one node and judges them: connect to a port (tcp), ask for a page
// (http), ask a database, name server or mail server (postgres, mysql, redis, dns, smtp), an RPC server (rpc) or an address (ping), run a program (exec),
// a monitoring plug-in (plugin) or a resource agent's monitor (ocf), inspect storage (file, disk, raid), or see whether a process
// reports that it is well (heartbeat).
//
// Package remedy decides which results count as failures. This one never restarts or moves anything, and never reads the lease: it
// says what it saw. It knows nothing of start_timeout.
//
// # Readiness
//
// A service is starting until every check that counts has succeeded once (Ready), or its start_timeout has ended. Checks
// mark it as failed only after that: until then the caller shows what Failed says but does not act on it. "Once" is counted again
// whenever the role of this node, or the life of the service (Deps.Life: a new epoch, a restart), changes; without that a
// service that is being restarted for a failed check would fail again before it could come up.
//
// # Why it is correct
//
// Each check has one goroutine, which alone touches its Judge, and at most one run at a time; a run that belongs to an
// earlier role or life is cancelled, and its result is dropped. Judge is pure: it has no clock. Runs are due at whole
// multiples of `every` after the first one, so that they do not drift; what was missed is left out. Until a check has
// succeeded for the first time it runs more often, so that readiness is seen soon, but its failures count only at the
// pace of the spec.
//
// A program that was killed at its timeout after it had waited for a processor for most of that time is not a failure, unless
// that goes on for ten runs: the service it asks for may be what keeps the node busy.
//
// Programs start through the exec step of failover/supervise/launch, so that they inherit neither the real-time class nor
// the locked memory of the daemon, in a cgroup of their own below the service's: a kill of the service reaches them, and
// whatever a program leaves in the background ends with it.
//
// # What callers must do
//
// onChange must return quickly: one call delays the checks of the same service. A frozen service freezes its exec checks
// too; they then fail by their timeout.
package agent

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/remedy"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/failover/supervise/unit"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/base/rt"
)

// Result is what one run of a check found.
type Result struct {
	OK     bool
	Output string          // one line of at most 256 bytes, without control characters
	Took   time.Duration   // of the run
	At     cluster.Instant // when it began

	Starved bool // it failed by its timeout because the node was too busy to run it: that says nothing of the service
	Warning bool // with OK: something needs attention
	NotRun  bool // the check could not determine the state of the service
	Hung    bool // it failed because the application did not respond in time

	NotFound bool // it failed, and remedy.WithoutPage applies

	Cause remedy.Cause  // with NotRun: set if the server refused the check, or if the check could not start
	Grace time.Duration // the failure does not count for this long after the server last responded
}

// warning and notRun are errors of a probe that are not failures.
type (
	warning string
	notRun  string
)

func (w warning) Error() string { return string(w) }
func (n notRun) Error() string  { return string(n) }

// Deps is what the checks need of their surroundings. Log, Now, Group, Life and Env are optional.
type Deps struct {
	Log  *slog.Logger           // nil: none
	Now  func() cluster.Instant // nil: rt.Now
	Role func() string          // "active" or "standby"; see remedy.RunsAs. Must not block
	Turn func() <-chan struct{} // closed when the process next wakes up anyway: role and life are looked at then; nil: every 50 ms
	Wake <-chan struct{}        // receives when role and life should be looked at without waiting for a turn; may be nil
	Life func() uint64          // changes whenever the service starts anew (epoch, restart): judges start anew then. Must not block

	Heard  func(process string) cluster.Instant // when a process last reported that it is well; 0: never. nil: nobody can. Must not block
	Paused func(check string) bool              // an operator has paused it: it is not run. nil: none is. Must not block

	// Starting reports that the processes have not been started yet. A check that cannot run then counts as failing, and so delays
	// readiness, because its program may be on a volume that is not mounted yet. It may be nil.
	Starting func() bool

	Service func() *cluster.ServiceSpec // for its host name, and for ocf checks, which may monitor one of its processes; may be nil

	Group *cgroup.Group // of the service, for exec checks; nil: they are killed by process group only
	Env   []string      // added to the environment of exec checks, such as HANODE_SERVICE=db
	place *place        // of the check that this is for; nil: it runs on demand
}

func (d Deps) filled() Deps {
	if d.Log == nil {
		d.Log = slog.New(slog.DiscardHandler)
	}
	if d.Now == nil {
		d.Now = rt.Now
	}
	if d.Role == nil {
		d.Role = func() string { return "active" }
	}
	if d.Paused == nil {
		d.Paused = func(string) bool { return false }
	}
	if d.Service == nil {
		none := new(cluster.ServiceSpec)
		d.Service = func() *cluster.ServiceSpec { return none }
	}
	if d.Life == nil {
		d.Life = func() uint64 { return 0 }
	}
	d.Env = append(launch.BaseEnv("", ""), d.Env...)
	return d
}

// Run runs the checks of specs until ctx ends and returns nil then; nothing of them is left. It refuses (see Check) before
// it starts anything. onChange is called for the first result of each check, whenever a state changes, and when a
// check starts anew (its state is "unknown" again then); from one goroutine at a time, never after Run has returned.
func Run(ctx context.Context, specs []cluster.CheckSpec, d Deps, onChange func(Status)) error {
	return run(ctx, specs, d.filled(), probe, onChange)
}

// prober runs one check once.
type prober func(context.Context, *cluster.CheckSpec, *Deps) Result

func run(ctx context.Context, specs []cluster.CheckSpec, d Deps, p prober, onChange func(Status)) error {
	var errs []error
	for i := range specs {
		if runsHere(&specs[i]) {
			errs = append(errs, Check(specs[i]))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	var mu sync.Mutex
	tell := func(st Status) {
		mu.Lock()
		defer mu.Unlock()
		onChange(st)
	}
	var loops []*loop
	for i := range specs {
		if runsHere(&specs[i]) {
			loops = append(loops, newLoop(specs[i], &d, p, tell))
		}
	}
	if len(loops) == 0 {
		<-ctx.Done()
		return nil
	}
	var wg sync.WaitGroup
	wg.Go(func() { watch(ctx, &d, loops) })
	for _, l := range loops {
		wg.Go(func() { l.run(ctx) })
	}
	wg.Wait()
	sweep(&d, specs)
	return nil
}

// watch wakes the loops whose conditions have changed. It compares with what each loop saw, because a loop can also see a change
// that is undone before watch looks again.
func watch(ctx context.Context, d *Deps, loops []*loop) {
	every := lookEvery
	if d.Turn != nil {
		every *= 20 // if nobody took turns any more
	}
	look := time.NewTicker(every)
	defer look.Stop()
	for {
		for _, l := range loops {
			if l.moved() {
				select {
				case l.look <- struct{}{}:
				default:
				}
			}
		}
		var turn <-chan struct{}
		if d.Turn != nil {
			turn = d.Turn()
			look.Reset(every)
		}
		select {
		case <-ctx.Done():
			return
		case <-turn:
		case <-d.Wake:
		case <-look.C:
		}
	}
}

// runsHere says that a node may have to run the check: those of the witness alone are not ours.
func runsHere(s *cluster.CheckSpec) bool {
	return slices.Contains(s.From, "active") || slices.Contains(s.From, "standby")
}

// Once runs a check now, whatever the role, for at most its timeout.
func Once(ctx context.Context, spec cluster.CheckSpec, d Deps) Result {
	d = d.filled()
	if err := Check(spec); err != nil {
		return Result{Output: line(err.Error()), At: d.Now()}
	}
	return probe(ctx, &spec, &d)
}

// probe runs a check once: it returns at the end of its timeout or of ctx, and nothing of it is left.
func probe(ctx context.Context, spec *cluster.CheckSpec, d *Deps) Result {
	r := Result{At: d.Now()} // before its time begins: it never took less than that
	ctx, cancel := context.WithTimeout(ctx, spec.Timeout)
	defer cancel()
	starting, stall := d.Starting != nil && d.Starting(), memoryStall()
	var err error
	switch spec.Kind {
	case "tcp":
		r.Output, err = dialTCP(ctx, spec.Target)
	case "http":
		r.Output, err = getHTTP(ctx, spec.Target)
	case "postgres":
		r.Output, err = queryPostgres(ctx, spec.Target)
	case "dns":
		r.Output, err = askDNS(ctx, spec.Target)
	case "smtp":
		r.Output, err = greetSMTP(ctx, spec.Target)
	case "ping":
		r.Output, err = pingHost(ctx, spec.Target)
		if sv := d.Service(); err != nil && d.Role() == "standby" && remedy.TestsNetwork(sv, spec) && NeedsVIP(sv, spec) {
			err = notRun("this standby has no address in the network of " + spec.Target + ", so the check cannot move the service. Add an address, or set strict = true")
		}
	case "exec":
		r.Output, err = runExec(ctx, spec, d)
	case "mysql":
		r.Output, err = queryMySQL(ctx, spec)
	case "redis":
		r.Output, err = pingRedis(ctx, spec)
	case "rpc":
		r.Output, err = callRPC(ctx, spec.Target, spec.Program)
	case "plugin":
		r.Output, err = runPlugin(ctx, spec, d)
	case "ocf":
		r.Output, err = runMonitor(ctx, spec, d)
	case "file", "disk":
		r.Output, err = inspectStorage(ctx, spec, d)
	case "raid":
		r.Output, err = raidState(sysBlock, spec.Target)
	case "heartbeat":
		r.Output, err = heartbeat(spec, d)
	case "systemd":
		r.Output, err = unit.IsActive(ctx, spec.Target)
		r.Starved = errors.Is(err, unit.ErrNoAnswer)
	default:
		err = Check(*spec)
	}
	r.Took = d.Now().Sub(r.At)
	if s := (starved{}); errors.As(err, &s) {
		r.Starved, r.Output = true, s.Error()
	} else if errors.As(err, new(warning)) {
		r.Warning, r.Output, err = true, "warning: "+err.Error(), nil
	} else if errors.As(err, new(notRun)) {
		r.NotRun, r.Output = true, "not run: "+err.Error()
	} else if err != nil {
		r.Output = explain(ctx, err, r.Output, min(spec.Timeout, r.Took))
		cause, atLimit := causeOf(err)
		if (timedOut(ctx, err) || errors.Is(err, syscall.EPERM)) && blockedByConntrack(spec) {
			cause, r.Output = remedy.CannotRun, "the connection tracking table is full (raise net.netfilter.nf_conntrack_max): "+r.Output
		}
		if timedOut(ctx, err) && remedy.ExcusesThrashing(d.Service(), spec) {
			if why := whyThrashing(stall, r.Took); why != "" {
				r.Starved, r.Output = true, why+": "+r.Output
			}
		}
		switch action := remedy.For(d.Service(), spec, cause); {
		case action == remedy.Wait:
			r.Grace = remedy.StartTimeout(d.Service())
		case action != remedy.Alarm, cause == remedy.CannotRun && starting:
			r.Hung = timedOut(ctx, err) && spec.QueriesApplication()
			r.NotFound = cause == remedy.NotFound && action == remedy.FailOver
		case atLimit:
			r.Warning, r.Output, err = true, "warning: "+r.Output, nil
		default:
			r.NotRun, r.Cause, r.Output = true, cause, "not run: "+r.Output
		}
	}
	r.OK, r.Output = err == nil, line(r.Output)
	return r
}

func timedOut(ctx context.Context, err error) bool {
	var slow interface{ Timeout() bool } // a dial may give up some microseconds before ctx does
	return errors.Is(ctx.Err(), context.DeadlineExceeded) || errors.As(err, &slow) && slow.Timeout()
}

// explain says why a run failed in the words of an operator.
func explain(ctx context.Context, err error, output string, took time.Duration) string {
	why := err.Error()
	if timedOut(ctx, err) && !has[*net.DNSError](err) {
		why = "no response within " + human.Duration(took)
	}
	if output != "" {
		return why + ": " + output
	}
	return why
}

// maxLine bounds what is kept of an output, in bytes.
const maxLine = 256

// line is an output as one line.
func line(s string) string { return launch.Line([]byte(s), maxLine) }
