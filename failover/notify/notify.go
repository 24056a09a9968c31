// Package notify tracks a node's active alarms, and sends them to the alerts in the spec: programs, webhooks, syslog, consoles and mail.
//
// Callers raise and clear the alarms. After the daemon restarts, alarms that are still active are sent again, and those that
// have cleared in the meantime are reported as over (restart.go).
//
// # What is told
//
// A program gets the alarm as one JSON object on stdin, and as HANODE_ALARM_CODE, _SEVERITY, _OBJECT, _TEXT, _REMEDY and _STATE in its
// environment. The state is raised, repeated (it still stands after the alert's repeat interval) or over. Only who was
// told of an alarm is told that it is over; the text then begins with "over: ", so that a program that does not look at
// the state does not alarm anybody in vain. Exit status 0 means told; anything else is tried again.
//
// A webhook is posted the same JSON; an answer of 200 to 299 means told. A syslog gets one line, mail goes to the machine's own mail server.
//
// Some alerts receive the alarms of one incident as one notification (fold.go).
//
// # Why it is correct
//
// The core (Desk) is pure and level-triggered: for each alarm and alert it compares what was told with what is true, so
// an alarm that comes and goes many times costs one call per 10 seconds and direction, not one per change, and a call
// that failed is made good by the next one. There is at most one call per alert at a time, so an alert hears of an alarm
// in order. All is bounded: some 4,096 alarms, 8 calls at once, 30 seconds per call, 8 attempts per message.
//
// # What callers must do
//
// Config.Exec must start the program so that it does not inherit what the daemon is (failover/supervise/launch does), and
// kill it with everything that it started at the end of its context. Raise and Clear may be called from anywhere, also
// before Run; they take a lock for some microseconds and never wait for a program.
package notify

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
)

// Alarm is something that somebody must look at. Code and Object together say which one it is.
type Alarm struct {
	alarm.Alarm           // a service's alerts hear of what is its own: its object is the service, or begins with service/
	Since       time.Time // wall clock
	Last        time.Time // when it was raised last
}

// Standing is an alarm that stands.
type Standing struct {
	Alarm
	Listed bool // false: it has no place among those that are listed and told
}

// Config is what a Notifier needs.
type Config struct {
	Cluster, Node string // names, for the message
	Now           func() cluster.Instant
	Log           *slog.Logger // nil: none
	// Exec runs a program as the given account, with env added to a plain environment and input as its stdin until it ends or ctx does.
	Exec func(ctx context.Context, as cluster.Account, argv, env []string, input []byte) error
	// Broken is told when an alert was given up for now (err), and when it works again or was removed (nil). Optional.
	Broken func(alert string, err error)
	// Folds makes the alarms that can be part of an incident wait until Fold has seen them.
	Folds bool
}

// Notifier runs alerts.
type Notifier struct {
	cfg  Config
	wake chan struct{}

	mu     sync.Mutex
	desk   Desk
	broken map[string]bool
}

const (
	execTimeout = 30 * time.Second
	lastWords   = 3 * time.Second // for calls that are due or under way when Run is to end
)

// New returns a Notifier without alerts; it starts nothing.
func New(cfg Config) *Notifier {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.Broken == nil {
		cfg.Broken = func(string, error) {}
	}
	return &Notifier{cfg: cfg, wake: make(chan struct{}, 1), broken: map[string]bool{}, desk: Desk{holding: cfg.Folds}}
}

// Check says whether this version can run an alert.
func Check(a cluster.AlertSpec) error {
	switch {
	case a.Kind == "exec" && (len(a.Argv) == 0 || a.Argv[0] == ""):
		return fmt.Errorf("alert %q: exec is empty; specify the program and its arguments as a list", a.Name)
	case a.Kind != "exec" && a.Target == "":
		return fmt.Errorf("alert %q: %s is empty; specify a destination", a.Name, a.Kind)
	case !slices.Contains([]string{"exec", "mail", "webhook", "syslog", "console"}, a.Kind):
		return fmt.Errorf("alert %q: this version does not support %s; use exec = [argv] with a program that sends the notification", a.Name, a.Kind)
	}
	return nil
}

// SetSpec makes the alerts those of s. Alerts that Check refuses are left out and logged.
// combined names the top-level alerts that combine the alarms of an incident even if s does not say so.
func (n *Notifier) SetSpec(s *cluster.Spec, combined ...string) {
	var alerts []alert
	add := func(service string, list []cluster.AlertSpec) {
		for _, a := range list {
			if err := Check(a); err != nil {
				n.cfg.Log.Warn(err.Error(), "service", service)
				continue
			}
			a.Combine = a.Combine || slices.Contains(combined, a.Name)
			alerts = append(alerts, alert{service: service, spec: a})
		}
	}
	add("", s.Alerts)
	for i := range s.Services {
		add(s.Services[i].Name, s.Services[i].Alerts)
	}
	var gone []string
	n.with(func() {
		n.desk.Set(alerts)
		for id := range n.broken {
			if n.desk.alert(id) == nil {
				delete(n.broken, id)
				gone = append(gone, id)
			}
		}
	})
	for _, id := range gone {
		n.cfg.Broken(id, nil)
	}
}

// Raise says that an alarm stands, and answers whether that is news. One that stands already gets the new text; it is told again at once only if it has
// become more severe.
func (n *Notifier) Raise(a Alarm) (fresh bool) {
	kept := false
	n.with(func() {
		fresh, kept = n.desk.Raise(a)
		n.countRest()
	})
	if !kept {
		n.cfg.Log.Error("too many active alarms; dropping this one", "alarm", a.Code, "object", a.Object)
	}
	return fresh
}

// Clear says that an alarm is over, and answers whether it stood.
func (n *Notifier) Clear(code, object string) (stood bool) {
	n.mu.Lock()
	stood = n.desk.find(code, object).stands()
	n.mu.Unlock()
	if stood { // most are cleared again and again while all is well, which wakes nobody
		n.with(func() {
			stood = n.desk.Clear(code, object)
			n.countRest()
		})
	}
	return stood
}

// countRest keeps the alarm about those without a place true.
func (n *Notifier) countRest() {
	if n.desk.left == n.desk.told {
		return
	}
	n.desk.told = n.desk.left
	if rest, some := n.desk.rest(n.cfg.Node); some {
		n.desk.Raise(Alarm{Alarm: rest, Since: time.Now()})
	} else {
		n.desk.Clear(alarm.MoreAlarms.Code, n.cfg.Node)
	}
}

// Stands says whether an alarm stands.
func (n *Notifier) Stands(code, object string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.desk.find(code, object).stands()
}

// Standing lists all alarms that stand, the oldest first.
func (n *Notifier) Standing() (out []Standing) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, s := range n.desk.alarms {
		if s.stands() {
			out = append(out, Standing{s.Alarm, s.placed})
		}
	}
	slices.SortStableFunc(out, func(a, b Standing) int { return a.Since.Compare(b.Since) })
	return out
}

// Ack says that somebody has seen an alarm: it is not repeated unless it becomes more severe, or is over and comes again.
func (n *Notifier) Ack(code, object string) { n.with(func() { n.desk.Ack(code, object) }) }

func (n *Notifier) with(f func()) {
	n.mu.Lock()
	f()
	n.mu.Unlock()
	select {
	case n.wake <- struct{}{}:
	default:
	}
}

// outcome is a call that has ended.
type outcome struct {
	job Job
	err error
}

// Run tells until ctx ends and returns nil then. What is due at that moment or under way gets 3 seconds more, so that
// the alarm for which a daemon ends is heard; then it is killed. Nothing is left.
func (n *Notifier) Run(ctx context.Context) error {
	calls, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	done := make(chan outcome, maxCalls)
	timer := time.NewTimer(0)
	defer timer.Stop()
	running := 0
	for {
		running += n.start(calls, done, timer)
		select {
		case <-ctx.Done():
			n.with(func() { n.desk.holding = false })
			running += n.start(calls, done, timer)
			kill := time.AfterFunc(lastWords, cancel)
			defer kill.Stop()
			for ; running > 0; running-- {
				n.ended(<-done)
			}
			return nil
		case o := <-done:
			running--
			n.ended(o)
		case <-n.wake:
		case <-timer.C:
		}
	}
}

// start starts the calls that are due and sets the timer for the next one.
func (n *Notifier) start(ctx context.Context, done chan<- outcome, timer *time.Timer) int {
	now := n.cfg.Now()
	n.mu.Lock()
	jobs, next := n.desk.Due(now)
	n.mu.Unlock()
	wait := time.Hour
	if next != 0 {
		wait = min(wait, max(next.Sub(now), 0))
	}
	timer.Reset(wait)
	for _, j := range jobs {
		go func() {
			c, cancel := context.WithTimeout(ctx, execTimeout)
			defer cancel()
			done <- outcome{j, n.tell(c, &j)}
		}()
	}
	return len(jobs)
}

func (n *Notifier) ended(o outcome) {
	id := o.job.Alert
	n.mu.Lock()
	gaveUp, retry := n.desk.Done(n.cfg.Now(), o.job, o.err == nil)
	news := gaveUp && !n.broken[id] || o.err == nil && n.broken[id]
	if gaveUp {
		n.broken[id] = true
	} else if o.err == nil {
		delete(n.broken, id)
	}
	n.mu.Unlock()
	log := n.cfg.Log.With("alert", id, "alarm", o.job.Alarm.Code, "object", o.job.Alarm.Object, "state", o.job.State)
	switch {
	case o.err == nil:
		log.Info("alert sent")
	case gaveUp:
		log.Error("cannot send alert; giving up until the next reminder is due", "err", o.err)
	default:
		log.Warn("cannot send alert; will retry", "err", o.err, "again_in", retry)
	}
	if news {
		n.cfg.Broken(id, o.err)
	}
}

// Trial is what came of telling one alert.
type Trial struct {
	Alert string
	Err   error
}

// Test tells an alarm that does not stand to one alert, or to all that there are (""), now, whatever their severity; and then that it is over. It
// answers for each what came of it; none at all means that there is no such alert.
func (n *Notifier) Test(ctx context.Context, name string, a Alarm) []Trial {
	n.mu.Lock()
	var jobs []Job
	for i := range n.desk.alerts {
		if al := &n.desk.alerts[i]; name == "" || al.id() == name {
			jobs = append(jobs, Job{Alert: al.id(), Spec: al.spec, State: Raised, Alarm: a})
		}
	}
	n.mu.Unlock()
	out := make([]Trial, len(jobs))
	var wg sync.WaitGroup
	for i, j := range jobs {
		wg.Go(func() {
			out[i] = Trial{Alert: j.Alert}
			for _, j.State = range []string{Raised, Over} {
				if out[i].Err = n.tellOne(ctx, &j); out[i].Err != nil {
					return
				}
			}
		})
	}
	wg.Wait()
	return out
}

func (n *Notifier) tellOne(ctx context.Context, j *Job) error {
	ctx, cancel := context.WithTimeout(ctx, execTimeout)
	defer cancel()
	if err := n.tell(ctx, j); err != nil {
		return fmt.Errorf("%s: %w", j.State, err)
	}
	return nil
}
