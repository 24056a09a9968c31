package sandbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

const (
	stateDir = home + "/state"

	// staysHealthy is how long the service must stay healthy. Many programs exit only after they have looked at their data.
	staysHealthy = 2 * time.Second
	// OutputLines is how many lines of output a report keeps.
	OutputLines = 100
)

// driver runs the one-node cluster inside the sandbox.
type driver struct {
	*plan
	client *api.Client
	output *Tail // of the service's programs
	log    *Tail // of the daemon
	exited chan struct{}
}

func drive(progress func(string)) (*Result, error) {
	p, err := readPlan()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), p.Deadline)
	defer cancel()
	d := &driver{plan: p, client: api.Dial(api.DefaultSocket), output: &Tail{Max: OutputLines, Filter: programOutput}, log: &Tail{Max: 3}, exited: make(chan struct{})}
	if p.Systemd != "" {
		progress("starting systemd in the sandbox")
		if err := until(ctx, func() error { return command(ctx, "systemctl", "start", sandboxTarget) }); err != nil {
			return nil, fmt.Errorf("systemd did not start in the sandbox: %w", err)
		}
	}
	if err := d.startDaemon(ctx); err != nil {
		return nil, fmt.Errorf("hanode did not start in the sandbox: %w", err)
	}
	progress("starting " + p.Service + " in the sandbox")
	r := d.try(ctx)
	r.Output = d.lastOutput()
	return r, nil
}

// until repeats a step until it succeeds, and returns its last error if ctx ends first.
func until(ctx context.Context, step func() error) (err error) {
	for {
		if next := step(); next == nil {
			return nil
		} else if err == nil || ctx.Err() == nil {
			err = next
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(50 * time.Millisecond):
		}
	}
}

func command(ctx context.Context, program string, args ...string) error {
	if out, err := exec.CommandContext(ctx, program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, printable(strings.TrimSpace(string(out))))
	}
	return nil
}

func (d *driver) startDaemon(ctx context.Context) error {
	if err := command(ctx, binary, "init", "--cluster", "sandbox", "--name", d.Node, "--data", stateDir, "--advertise", memberAddress+":7400"); err != nil {
		return err
	}
	if err := os.MkdirAll(cgroupRoot+"/services", 0o755); err != nil {
		return err
	}
	setOptional(cgroupRoot, "cgroup.subtree_control", "+memory")
	daemon := exec.Command(binary, "run", "--data", stateDir)
	daemon.Env, daemon.Stderr = append(os.Environ(), "HANODE_CGROUP="+cgroupRoot+"/services"), io.MultiWriter(d.output, d.log)
	daemon.WaitDelay = time.Second
	if err := daemon.Start(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		_ = daemon.Wait() // its log says why
		close(d.exited)
		cancel()
	}()
	err := until(ctx, func() error {
		st, err := d.client.Status(ctx, api.StatusQuery{})
		if err == nil && (!st.Cluster.Quorum || st.Cluster.NotAdmitted != "") {
			return errors.New("it has no quorum")
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("%w; last log output: %s", err, strings.Join(d.log.Lines(), "; "))
	}
	return nil
}

// try applies the spec, and waits until the service has been healthy for a while or has failed.
func (d *driver) try(ctx context.Context) *Result {
	began := time.Now()
	r := &Result{Began: began}
	if _, err := api.OpApply.Get(ctx, d.client, api.ApplyRequest{File: "sandbox", Text: string(d.Spec)}); err != nil {
		if r.Reason, r.Took = whyRefused(err), time.Since(began); ctx.Err() != nil {
			r.Reason = d.tooLate(ctx, "it has not started", began)
		}
		return r
	}
	waitingFor := "it has not started"
	for {
		st, err := d.client.Status(ctx, api.StatusQuery{})
		if err == nil {
			waitingFor, r.Reason = judge(st, d.Try)
			var checks []api.Check
			for i := range st.Services {
				checks = append(checks, st.Services[i].Checks...)
			}
			if why := d.whyStopped(ctx, st); why != "" {
				r.Reason = why // and the checks keep their last results
			} else {
				r.Checks = checks
			}
		}
		switch {
		case err != nil || waitingFor != "" || r.Reason != "":
			r.Took = time.Since(began)
		case time.Since(began) > r.Took+staysHealthy:
			r.Passed = true
			if e, err := api.OpExplain.Get(ctx, d.client, d.Service); err == nil {
				r.Decision = e.Decision
			}
		}
		if r.Passed || r.Reason != "" {
			return r
		}
		select {
		case <-ctx.Done():
			r.Reason = d.tooLate(ctx, cmp.Or(waitingFor, fmt.Sprintf("its checks had passed for less than %v", staysHealthy)), began)
			return r
		case <-d.exited:
			r.Reason = "the daemon in the sandbox exited: " + strings.Join(d.log.Lines(), "; ")
			return r
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// tooLate says how the time was spent, because starting the sandbox can take most of it on a busy node.
func (d *driver) tooLate(ctx context.Context, waitingFor string, began time.Time) string {
	end, _ := ctx.Deadline()
	setup := d.Deadline - end.Sub(began)
	why := fmt.Sprintf("it was not healthy within %s, of which starting the sandbox took %s: %s", human.Duration(d.Deadline), human.Duration(setup), waitingFor)
	if !d.Try {
		why += ". A drill has a low CPU weight; if it only needs more time, raise timeout in the drill block"
	}
	return why
}

// whyStopped returns the failure for which the daemon has stopped a service, or "".
func (d *driver) whyStopped(ctx context.Context, st *api.Status) string {
	for i := range st.Services {
		if sv := &st.Services[i]; sv.State == api.StateStopped {
			e, err := api.OpExplain.Get(ctx, d.client, sv.Name)
			if err != nil || e.Decision == nil || e.Decision.Kind != "stop" {
				continue
			}
			// The on_failure policy is the sandbox's own, so naming it would mislead.
			why := strings.NewReplacer(sv.Name+" was stopped by its on_failure policy: ", "", "; on_failure does not allow restarts", "").Replace(e.Decision.Sentence)
			if len(st.Services) > 1 {
				why = sv.Name + ": " + why
			}
			return why
		}
	}
	return ""
}

// whyRefused leaves out the line numbers of a spec that the user has never seen.
func whyRefused(err error) string {
	var e *api.Error
	if !errors.As(err, &e) || len(e.Problems) == 0 {
		return err.Error()
	}
	var all []string
	for _, p := range e.Problems {
		all = append(all, p.Text)
	}
	return strings.Join(all, "; ")
}

// judge returns what the services are still waiting for, and why they have failed. Both are empty if all are healthy.
// If readyIsEnough, a hook or check counts only if it keeps the service from becoming ready.
func judge(st *api.Status, readyIsEnough bool) (waitingFor, failure string) {
	if i := slices.IndexFunc(st.Alarms, func(a api.Alarm) bool { return a.Code == alarm.HookFailed.Code }); i >= 0 && !readyIsEnough {
		return "", st.Alarms[i].Text
	}
	if len(st.Services) == 0 {
		return "it has not started", ""
	}
	for i := range st.Services {
		sv := &st.Services[i]
		prefix := ""
		if len(st.Services) > 1 {
			prefix = sv.Name + ": "
		}
		if sv.State == api.StateFailed && sv.Note != "" || sv.State == api.StateHeld {
			return "", prefix + cmp.Or(sv.Note, "it has failed")
		}
		if why := whyUnhealthy(sv, readyIsEnough); why != "" {
			waitingFor = cmp.Or(waitingFor, prefix+why)
		}
	}
	return waitingFor, ""
}

func whyUnhealthy(sv *api.Service, readyIsEnough bool) string {
	for _, p := range sv.Processes {
		if p.State != "running" {
			return fmt.Sprintf("process %s is %s", p.Name, p.State)
		}
	}
	for _, c := range sv.Checks {
		if c.State != "ok" && (!readyIsEnough || sv.State != api.StateActive) {
			return strings.TrimSuffix(fmt.Sprintf("check %s is %s: %s", c.Name, c.State, c.Output), ": ")
		}
	}
	if sv.State != api.StateActive {
		return cmp.Or(sv.Note, "it is "+sv.State)
	}
	return ""
}

var outputRE = lazyregexp.New(`^time=\S+ level=INFO msg=("(?:[^"\\]|\\.)*"|\S+) service=\S+ process=(\S+)$`)

// programOutput returns what a program printed, if a line of the daemon's log is about that.
func programOutput(line string) string {
	m := outputRE.FindStringSubmatch(line)
	if m == nil || m[2] == "volume-server" {
		return ""
	}
	if plain, err := strconv.Unquote(m[1]); err == nil {
		m[1] = plain
	}
	return m[2] + ": " + m[1]
}

func (d *driver) lastOutput() []string {
	all := &Tail{Max: OutputLines}
	fmt.Fprintln(all, strings.Join(d.output.Lines(), "\n"))
	if len(d.Units) > 0 {
		ctx, cancel := context.WithTimeout(context.Background(), reportGrace/2)
		defer cancel()
		journal := exec.CommandContext(ctx, "journalctl", "--quiet", "--no-pager", "--output=cat", "--lines="+strconv.Itoa(OutputLines))
		for _, unit := range d.Units {
			journal.Args = append(journal.Args, "--unit="+unit)
		}
		journal.Stdout = all
		_ = journal.Run() // the report is valid without it
	}
	return all.Lines()
}
