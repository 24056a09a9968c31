package verification

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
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
	at       time.Time
	lasts    time.Duration
	backoff  time.Duration // after incomplete results

	finished   *cluster.ServiceSpec // at the last complete result as a standby
	unfinished int                  // attempts since then
}

// Verified returns the spec with which this standby last finished the checks of a service, or nil. Only the caller of Recheck may use it.
func (v *Verifier) Verified(service string) *cluster.ServiceSpec {
	if c := v.checked[service]; c != nil && c.unfinished < 2 { // a busy machine can miss one timeout
		return c.finished
	}
	return nil
}

// FailuresHere counts the failures of this node that end protection, by service.
func (v *Verifier) FailuresHere() map[string]int { return v.failuresHere(v.current().Open) }

func (v *Verifier) failuresHere(open []api.VerifyFinding) map[string]int {
	n := map[string]int{}
	for _, f := range open {
		if f.Member == v.Self && verify.EndsProtection(f) {
			n[f.Service]++
		}
	}
	return n
}

// FilesChanged reports, once, that a file has changed since the last recheck of a service read it. It blocks while a file system is hung.
func (v *Verifier) FilesChanged(service string) bool {
	d, ok := v.inputs.Load(service)
	return ok && v.machine.Changed(d.(*verify.Deployment).Inputs) && v.inputs.CompareAndDelete(service, d)
}

// outdated returns the services whose last result on this node is no longer evidence, and whether each has an active node at either site.
func (v *Verifier) outdated(st *state.State) map[string]bool {
	due, kept, failures := map[string]bool{}, map[string]*checked{}, v.FailuresHere()
	retry := v.retry.Swap(false)
	for i := range st.Services {
		s := &st.Services[i]
		sv, c := st.Compiled().Service(s.Name), v.checked[s.Name]
		if sv == nil || v.Local.Service(s.Name) == nil {
			continue
		}
		if c == nil || c.spec != sv && !reflect.DeepEqual(c.spec, sv) {
			c = &checked{passed: verify.Passed{}, finished: v.Verified(s.Name)}
		}
		active, known := st.MemberName(s.Lock.Holder.Node), s.Lock.Holder.Node != 0
		if s.Lock.Ticket.Elsewhere() {
			there := v.Reporter.Surveyed(s.Name)
			active, known = cmp.Or(there.Active, c.active), there.Active != "" && there.Serving != nil && there.Serving.State == api.StateActive
		}
		if active == v.Self {
			c.finished, c.unfinished = nil, 0
		}
		if retry && c.unfinished > 0 {
			c.lasts = 0
		}
		if _, unchanged := v.inputs.Load(s.Name); c.active != active || c.failures != failures[s.Name] || !unchanged || !slices.Equal(c.ignore, st.Compiled().VerifyIgnore) {
			c.lasts = 0
			v.inputs.Delete(s.Name)
		}
		c.spec, c.ignore, c.active, kept[s.Name] = sv, st.Compiled().VerifyIgnore, active, c
		if !s.Stopped && (active != v.Self || len(sv.Processes)+failures[s.Name] > 0) && time.Since(c.at) >= c.lasts {
			due[s.Name] = known
		}
	}
	for name := range v.checked {
		if kept[name] == nil {
			v.inputs.Delete(name)
		}
	}
	v.checked = kept
	return due
}

// Recheck verifies this node as the target of a failover, for each running service whose spec, active node or files have changed.
// For a service that is active here, it verifies the standbys instead, because they cannot see this node's files change.
// It reports whether a service is left for a later call. Only one goroutine may call it.
func (v *Verifier) Recheck(ctx context.Context) (pending bool) {
	if len(v.BlockingFailures()) > 0 {
		v.exchange(ctx) // a node may have missed a failure, or its end
	}
	if open := v.current().Open; len(open) > 0 && v.Cluster.Snapshot().Joined() {
		v.setOpen(ctx, verify.StillInSpec(open, v.spec()))
	}
	st := v.Cluster.Snapshot().State()
	due := v.outdated(st)
	if !slices.Contains(slices.Collect(maps.Values(due)), true) {
		return len(due) > 0
	}
	select {
	case v.turn <- struct{}{}:
		defer func() { <-v.turn }()
	default:
		return true
	}
	f := verify.Facts{Now: time.Now(), Spec: v.spec()}
	var err error
	if f.Status, err = v.Reporter.Status(ctx, api.StatusQuery{Local: true}); err != nil {
		return false // the daemon is stopping
	}
	var names, away []string
	for _, s := range f.Status.Services {
		if due[s.Name] && s.State == api.StateAway {
			away = append(away, s.Name)
		} else if due[s.Name] && s.Active == v.checked[s.Name].active && s.State == api.StateActive {
			names = append(names, s.Name)
		}
	}
	if len(names) == 0 { // they get their own round, so that the other results do not wait for the WAN link
		names = away
	}
	if len(names) == 0 {
		return true
	}
	slices.SortStableFunc(names, func(a, b string) int { return v.checked[a].at.Compare(v.checked[b].at) })
	names = names[:min(len(names), servicesPerRound)]
	others, judged := v.participants(st, names)
	here := v.collectFor(ctx, api.VerifyFactsRequest{Services: names, BeforeMove: true}, true)
	here.Name = v.Self
	asking, cancel := context.WithTimeout(ctx, collectTime)
	defer cancel()
	if f.Nodes = append(v.askAll(asking, others, true), here); ctx.Err() != nil {
		return false
	}
	judge := func(open []api.VerifyFinding) []api.VerifyFinding {
		for _, node := range slices.Sorted(maps.Keys(judged)) {
			open = verify.Recheck(open, f, node, judged[node])
		}
		return open
	}
	open := judge(nil)
	if len(open)+len(v.current().Open) > 0 {
		v.exchange(ctx) // to build on the latest schedule
		open = judge(v.current().Open)
		v.setOpen(ctx, open)
	}
	failures := v.failuresHere(open)
	for name, d := range here.Services {
		c := v.checked[name]
		c.at, c.failures = f.Now, failures[name]
		v.inputs.Store(name, d)
		switch {
		case c.active == v.Self:
		case verify.Finished(c.spec, c.ignore, v.Self, d):
			c.finished, c.unfinished = c.spec, 0
		default:
			c.unfinished++
		}
		switch {
		case c.failures > 0 && d.Why == "":
			c.lasts = retryFailed
		case c.unfinished > 0 && d.Why == "": // a command has timed out, and protection waits for it
			c.backoff = min(max(2*c.backoff, retryFailed), time.Minute)
			c.lasts = c.backoff
		case here.Interrupted || slices.ContainsFunc(f.Nodes, func(n *verify.Node) bool { return n.Services[name] != nil && n.Services[name].Why != "" }):
			c.backoff = min(max(2*c.backoff, retryFailed), recheck) // each attempt may leave a thread in a hung file system
			c.lasts = c.backoff
		default:
			c.lasts, c.backoff = recheck, 0
		}
	}
	return len(names) < len(due)
}

// participants returns the other nodes whose facts a recheck of some services needs, and the services to judge on each node.
func (v *Verifier) participants(st *state.State, names []string) (others []source, judged map[string]map[string]verify.Passed) {
	judged, failures := map[string]map[string]verify.Passed{}, v.FailuresHere()
	for _, m := range st.Members {
		if m.Removed {
			continue
		}
		asked, services := source{name: m.Name}, map[string]verify.Passed{}
		for _, name := range names {
			switch c := v.checked[name]; {
			case m.Name == v.Self:
				if c.active != v.Self || failures[name] > 0 {
					services[name] = c.passed
				}
			case m.Name == c.active:
				asked.services = append(asked.services, name)
			case c.active == v.Self && slices.Contains(c.spec.Nodes, m.Name) && m.Level >= cluster.LevelEvidence: // an older standby would not notice the repair
				asked.services, services[name] = append(asked.services, name), verify.Passed{}
			}
		}
		if judged[m.Name] = services; len(asked.services) > 0 {
			others = append(others, asked)
		}
	}
	for _, g := range st.Guests {
		if active := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return v.checked[name].active != g.Name }); len(active) > 0 {
			others = append(others, source{name: g.Name, site: g.Site, services: active})
		}
	}
	return others, judged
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
