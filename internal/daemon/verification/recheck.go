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
	retryFailed     = 8 * time.Second
	retryIncomplete = time.Minute
	startTime       = 5 * time.Second // for which apply waits for a service before it verifies
)

// checked is the last automatic verification of a service on this node.
type checked struct {
	spec     uint64
	active   string
	failures int // another node may overwrite them in the shared schedule
	inputs   map[string]string
	expires  time.Time
}

func (v *Verifier) failuresHere(service string) (n int) {
	for _, f := range v.current().Open {
		if f.Service == service && f.Member == v.Self && verify.EndsProtection(f) {
			n++
		}
	}
	return n
}

// outdated returns the services whose last result on this node is no longer evidence.
func (v *Verifier) outdated(ctx context.Context) map[string]checked {
	inputs := map[string]map[string]string{}
	for name, c := range v.checked {
		inputs[name] = c.inputs
	}
	changed, st := v.machine.Changed(ctx, inputs), v.Cluster.Snapshot().State()
	due, valid := map[string]checked{}, map[string]checked{}
	for i := range st.Services {
		s := &st.Services[i]
		now, last := checked{spec: st.Spec.N, active: st.MemberName(s.Lock.Holder.Node), failures: v.failuresHere(s.Name)}, v.checked[s.Name]
		switch {
		case s.Stopped || s.Lock.Holder.Node == 0 || now.active == v.Self && now.failures == 0:
		case now.spec == last.spec && now.active == last.active && now.failures == last.failures && !changed[s.Name] && time.Now().Before(last.expires):
			valid[s.Name] = last
		case v.Local.Service(s.Name) != nil:
			due[s.Name] = now
		}
	}
	v.checked = valid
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
	byActive := map[string][]string{}
	for _, s := range f.Status.Services {
		if c, ok := due[s.Name]; ok && s.Active == c.active && s.State == api.StateActive {
			names, byActive[s.Active] = append(names, s.Name), append(byActive[s.Active], s.Name)
		}
	}
	if len(names) == 0 {
		return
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
	if len(v.current().Open) > 0 || len(verify.Recheck(nil, f, v.Self, names)) > 0 {
		v.exchange(ctx) // to build on the latest schedule
		v.setOpen(ctx, verify.Recheck(v.current().Open, f, v.Self, names))
	}
	for name, d := range here.Services {
		c, lasts := due[name], recheck
		if c.failures = v.failuresHere(name); c.failures > 0 {
			lasts = retryFailed
		} else if slices.ContainsFunc(f.Nodes, func(n *verify.Node) bool { return n.Services[name] != nil && n.Services[name].Why != "" }) {
			lasts = retryIncomplete
		}
		c.inputs, c.expires = d.Inputs, f.Now.Add(lasts)
		v.checked[name] = c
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
