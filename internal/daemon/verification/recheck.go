package verification

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/verify"
)

const (
	retryFailed      = 8 * time.Second
	servicesPerRound = 50
	startTime        = 5 * time.Second // for which apply waits for a service before it verifies
)

// checked is the last automatic verification of a service on this node.
type checked struct {
	spec     *cluster.ServiceSpec
	ignore   []string
	passed   verify.Passed
	active   string
	failures int // another node may overwrite them in the shared schedule
	inputs   map[string]string
	at       time.Time
	lasts    time.Duration
	backoff  time.Duration // after incomplete results
}

// failuresHere counts the failures of this node that end protection, by service.
func (v *Verifier) failuresHere(open []api.VerifyFinding) map[string]int {
	n := map[string]int{}
	for _, f := range open {
		if f.Member == v.Self && verify.EndsProtection(f) {
			n[f.Service]++
		}
	}
	return n
}

// outdated returns the services whose last result on this node is no longer evidence.
func (v *Verifier) outdated(ctx context.Context) map[string]bool {
	inputs := map[string]map[string]string{}
	for name, c := range v.checked {
		inputs[name] = c.inputs
	}
	changed, st := v.machine.Changed(ctx, inputs), v.Cluster.Snapshot().State()
	due, kept, failures := map[string]bool{}, map[string]*checked{}, v.failuresHere(v.current().Open)
	for i := range st.Services {
		s := &st.Services[i]
		sv, c, active := st.Compiled().Service(s.Name), v.checked[s.Name], st.MemberName(s.Lock.Holder.Node)
		if sv == nil || v.Local.Service(s.Name) == nil {
			continue
		}
		if c == nil || c.spec != sv && !reflect.DeepEqual(c.spec, sv) {
			c = &checked{passed: verify.Passed{}}
		}
		if c.active != active || c.failures != failures[s.Name] || changed[s.Name] || !slices.Equal(c.ignore, st.Compiled().VerifyIgnore) {
			c.lasts, c.inputs = 0, nil
		}
		c.spec, c.ignore, c.active, kept[s.Name] = sv, st.Compiled().VerifyIgnore, active, c
		if !s.Stopped && s.Lock.Holder.Node != 0 && (active != v.Self || failures[s.Name] > 0) && time.Since(c.at) >= c.lasts {
			due[s.Name] = true
		}
	}
	v.checked = kept
	return due
}

// Recheck verifies this node as the target of a failover, for each running service whose spec, active node or files have changed.
// Otherwise, it costs one stat call for each of those files. Only one goroutine may call it.
func (v *Verifier) Recheck(ctx context.Context) {
	if len(v.BlockingFailures()) > 0 {
		v.exchange(ctx) // a node may have missed a failure, or its end
	}
	if open := v.current().Open; len(open) > 0 && v.Cluster.Snapshot().Joined() {
		v.setOpen(ctx, verify.StillInSpec(open, v.spec()))
	}
	due := v.outdated(ctx)
	if len(due) == 0 {
		return
	}
	select {
	case v.turn <- struct{}{}:
		defer func() { <-v.turn }()
	default:
		return
	}
	f := verify.Facts{Now: time.Now(), Spec: v.spec()}
	var err error
	if f.Status, err = v.Reporter.Status(ctx, api.StatusQuery{Local: true}); err != nil {
		return // the daemon is stopping
	}
	var names []string
	for _, s := range f.Status.Services {
		if due[s.Name] && s.Active == v.checked[s.Name].active && s.State == api.StateActive {
			names = append(names, s.Name)
		}
	}
	if len(names) == 0 {
		return
	}
	slices.SortStableFunc(names, func(a, b string) int { return v.checked[a].at.Compare(v.checked[b].at) })
	names = names[:min(len(names), servicesPerRound)]
	byActive, passed := map[string][]string{}, map[string]verify.Passed{}
	for _, name := range names {
		c := v.checked[name]
		byActive[c.active], passed[name] = append(byActive[c.active], name), c.passed
	}
	var actives []source
	for name, services := range byActive {
		if name != v.Self {
			actives = append(actives, source{name: name, services: services})
		}
	}
	here := v.collectFor(ctx, api.VerifyFactsRequest{Services: names, BeforeMove: true}, true)
	here.Name = v.Self
	asking, cancel := context.WithTimeout(ctx, collectTime)
	defer cancel()
	if f.Nodes = append(v.askAll(asking, actives, true), here); ctx.Err() != nil {
		return
	}
	open := verify.Recheck(nil, f, v.Self, passed)
	if len(open)+len(v.current().Open) > 0 {
		v.exchange(ctx) // to build on the latest schedule
		open = verify.Recheck(v.current().Open, f, v.Self, passed)
		v.setOpen(ctx, open)
	}
	failures := v.failuresHere(open)
	for name, d := range here.Services {
		c := v.checked[name]
		c.at, c.inputs, c.failures = f.Now, d.Inputs, failures[name]
		switch {
		case c.failures > 0 && d.Why == "":
			c.lasts = retryFailed
		case here.Interrupted || slices.ContainsFunc(f.Nodes, func(n *verify.Node) bool { return n.Services[name] != nil && n.Services[name].Why != "" }):
			c.backoff = min(max(2*c.backoff, retryFailed), recheck) // each attempt may leave a thread in a hung file system
			c.lasts = c.backoff
		default:
			c.lasts, c.backoff = recheck, 0
		}
	}
}

// setOpen replaces the failures that have an alarm, on all reachable nodes.
func (v *Verifier) setOpen(ctx context.Context, open []api.VerifyFinding) {
	if was := v.current(); !slices.Equal(was.Open, open) {
		_, _ = v.MergeVerifySchedule(ctx, api.VerifySchedule{Revision: was.Revision + 1, LastRun: was.LastRun, Open: open}) // it cannot fail
		v.exchange(ctx)
	}
}

type applyFunc = func(context.Context, api.ApplyRequest, api.Progress) (*api.Outcome, error)

// AfterApply makes apply verify the changed services that have verify blocks, and report their failures. Recheck covers all other services.
func (v *Verifier) AfterApply(apply applyFunc) applyFunc {
	return func(ctx context.Context, r api.ApplyRequest, p api.Progress) (*api.Outcome, error) {
		before := v.spec()
		out, err := apply(ctx, r, p)
		if err != nil || r.Plan {
			return out, err
		}
		await(ctx, func() bool { c := v.Cluster.Snapshot(); return c.Err() != nil || c.State().Spec.N >= out.Spec })
		changed := slices.DeleteFunc(slices.Clone(v.spec().Services), func(sv cluster.ServiceSpec) bool {
			return len(sv.Verifies) == 0 || reflect.DeepEqual(&sv, before.Service(sv.Name))
		})
		if len(changed) == 0 {
			return out, nil
		}
		running := await(ctx, func() bool {
			st, err := v.Reporter.Status(ctx, api.StatusQuery{Local: true})
			return err == nil && !slices.ContainsFunc(changed, func(sv cluster.ServiceSpec) bool {
				return st.Service(sv.Name) == nil || st.Service(sv.Name).State != api.StateActive
			})
		})
		if !running {
			out.Text += ". Note: the verify blocks of a service will run when it is active"
			return out, nil
		}
		only := ""
		if len(changed) == 1 {
			only = changed[0].Name
		}
		report, err := v.verify(ctx, only, false)
		if err != nil {
			out.Text += ". Note: the verification did not finish; run hanode verify"
			return out, nil
		}
		for _, f := range report.Findings(api.VerifyFail) {
			if verify.EndsProtection(f) {
				out.Text += fmt.Sprintf(". Warning: %s failed the check %s: %s", f.Subject(), f.Check, f.Text)
				out.Next = []string{"hanode verify"}
			}
		}
		return out, nil
	}
}

// await reports whether done becomes true within startTime.
func await(ctx context.Context, done func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, startTime)
	defer cancel()
	for pause := time.Millisecond; !done(); pause = min(2*pause, 200*time.Millisecond) {
		select {
		case <-ctx.Done():
			return false
		case <-time.After(pause):
		}
	}
	return true
}
