package status

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
)

// Every order gets an answer: when what it asks for is there, when that was given up, or when it has taken longer than the spec allows the service's programs. The last one
// says what stands in its way, and that it goes on.

// settleSlack is for what follows on the end of a service's programs: promises, a grant, the opening of its data.
const settleSlack = 15 * time.Second

// Patience is how long an order waits for a service.
func (b *Reporter) Patience(service string) time.Duration {
	spec := b.Cluster.Snapshot().State().Compiled().Service(service)
	return decide.Patience(spec, true) + settleSlack
}

// UntilService waits until a service is as it should be, and tells what it is meanwhile.
func (b *Reporter) UntilService(ctx context.Context, name string, p api.Progress, done func(*api.Service) bool) error {
	return b.Until(ctx, b.Patience(name), p, func(st *api.Status) (bool, string) {
		s := st.Service(name)
		if s == nil {
			return true, "" // it was deleted meanwhile
		}
		now := name + " is " + s.State
		if s.State == api.StateFailed {
			now = name + " is not running"
		}
		if s.Note != "" {
			now += ": " + s.Note
		}
		own := *s // other waits share st
		return done(&own), now
	})
}

// Until waits for a state, for at most within; look answers whether it is there, and what there is in words.
func (b *Reporter) Until(ctx context.Context, within time.Duration, p api.Progress, look func(*api.Status) (bool, string)) error {
	bounded, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	last, err := b.watch(bounded, p, func(st *api.Status) (bool, string, error) {
		done, now := look(st)
		return done, now, nil
	})
	switch {
	case !errors.Is(err, errNotThere):
		return err
	case ctx.Err() != nil:
		return &api.Error{Code: api.CodeTimeout, What: "the operation has not finished yet", Why: last, Do: "the operation continues in the background; follow it with hanode status or hanode events"}
	}
	return &api.Error{Code: api.CodeTimeout, What: "the operation did not finish within " + within.String(), Why: b.obstacles(ctx, last), Do: "fix the cause, and the operation will continue automatically; follow it with hanode status or hanode events"}
}

// errNotThere says that a state was not reached before the context ended.
var errNotThere = errors.New("state not reached")

// watch looks again and again until a state is there, tells what there is meanwhile, and returns the last words.
func (b *Reporter) watch(ctx context.Context, p api.Progress, look func(*api.Status) (done bool, now string, err error)) (last string, err error) {
	t := time.NewTicker(20 * time.Millisecond)
	defer t.Stop()
	read := func() (*api.Status, error) { return b.Status(ctx, api.StatusQuery{Local: true}) }
	for {
		st, err := b.polls.get(read)
		if err != nil {
			return last, err
		}
		done, now, err := look(st)
		if done || err != nil {
			return last, err
		}
		if now != last && p != nil {
			p(api.Step{Text: now, State: "waiting"})
		}
		last = now
		select {
		case <-t.C:
		case <-ctx.Done():
			return last, errNotThere
		}
	}
}

// obstacles adds to what is known of an order that stands still the alarms about the services that it names, from all nodes.
func (b *Reporter) obstacles(ctx context.Context, last string) string {
	st, err := b.Status(ctx, api.StatusQuery{})
	if err != nil {
		return last
	}
	named := strings.FieldsFunc(last, func(r rune) bool { return strings.ContainsRune(" ,:", r) })
	for _, a := range st.Alarms {
		if a.Severity == "crit" && slices.Contains(named, a.Object) {
			last += fmt.Sprintf("; on %s: %s", a.Member, a.Text)
		}
	}
	return last
}

// surelyLacks says that the spec has no such service. A daemon that has just been started is still
// reading its log, and the service may come between two looks.
func (b *Reporter) surelyLacks(service string) bool {
	c := b.Cluster.Snapshot()
	return c.Joined() && c.State().Spec.N > 0 && c.State().ServiceByName(service) == nil
}

// Wait returns when the service has reached the state.
func (b *Reporter) Wait(ctx context.Context, r api.WaitRequest, p api.Progress) (*api.Outcome, error) {
	if !slices.Contains(api.WaitGoals, r.For) {
		return nil, api.Errorf(api.CodeUsage, "cannot wait for %q; valid states are %s", r.For, strings.Join(api.WaitGoals, ", "))
	}
	var sv api.Service
	var surveyed time.Time // when this wait last had both sites surveyed
	last, err := b.watch(ctx, p, func(st *api.Status) (done bool, now string, err error) {
		both := r.For == api.WaitProtected || r.For == api.WaitRemoteInSync
		if s := st.Service(r.Service); both && s != nil && s.Site != "" && time.Since(surveyed) >= waitSurveyEvery {
			b.surveys.refresh(ctx)
			if ctx.Err() != nil {
				return false, r.Service + " is not " + r.For, nil
			}
			surveyed = time.Now()
			if st, err = b.Status(ctx, api.StatusQuery{Local: true}); err != nil {
				return false, "", err
			}
		}
		sv = api.Service{}
		switch s := st.Service(r.Service); {
		case s != nil:
			sv = *s
		case ctx.Err() == nil && b.surelyLacks(r.Service):
			return false, "", api.NoService(r.Service)
		default:
			return false, r.Service + " is not known on this node yet", nil
		}
		now = fmt.Sprintf("%s is %s, %s", r.Service, sv.State, sv.Protection)
		if len(sv.ProtectionReasons) > 0 {
			now += fmt.Sprintf(" %v", sv.ProtectionReasons)
		}
		if sv.Note != "" && (sv.State == api.StateActive || sv.State == api.StateFailed) { // elsewhere it is how long something takes, and changes all the time
			now += ": " + sv.Note
		}
		if r.For == api.WaitRemoteInSync && sv.Site == "" && !b.hasRemote(r.Service) {
			return false, "", api.Errorf(api.CodeUsage, "%s has no second site; add a remote block, or use --for %s", r.Service, api.WaitProtected)
		}
		if !reached(&sv, r.For) || sv.Site == "" && both && b.hasRemote(r.Service) {
			return false, now, nil
		}
		if node := b.restartingNode(ctx, &sv, r.For, st.Cluster.SpecVersion); node != "" {
			return false, r.Service + " is not running with the current spec on " + node + " yet", nil
		}
		if r.For != api.WaitProtected {
			return true, now, nil
		}
		if reason := b.checkFault(ctx, r.Service); reason != "" {
			time.Sleep(waitSurveyEvery)
			return false, fmt.Sprintf("%s is %s, %s [%s]", r.Service, sv.State, api.Degraded, reason), nil
		}
		return true, now, nil
	})
	if errors.Is(err, errNotThere) {
		if sv.Remote != nil && sv.Remote.State != api.RemoteInSync {
			sv.Note = cmp.Or(sv.Note, sv.Remote.Text)
		}
		if !strings.HasSuffix(last, sv.Note) {
			last += "; " + sv.Note
		}
		return nil, api.Errorf(api.CodeTimeout, "%s", last)
	}
	if err != nil {
		return nil, err
	}
	out := &api.Outcome{Text: fmt.Sprintf("%s is %s on %s", r.Service, r.For, sv.Active), Service: r.Service, To: sv.Active, Epoch: sv.Epoch}
	switch {
	case r.For == api.WaitRemoteInSync:
		out.Text = strings.TrimSuffix(sv.Remote.Text, ".")
	case sv.State == api.StateAway:
		out.Text = fmt.Sprintf("%s is %s at %s", r.Service, r.For, sv.Site)
	}
	return out, nil
}

// checkFault returns the reason for which its checks degrade a service, or "". It asks the other nodes, because heartbeats do not carry their alarms.
func (b *Reporter) checkFault(ctx context.Context, service string) string {
	if spec := b.Cluster.Snapshot().State().Compiled().Service(service); spec == nil || len(spec.Checks) == 0 {
		return ""
	}
	st, err := b.Status(ctx, api.StatusQuery{})
	for _, reason := range []string{api.ReasonCheckFailed, api.ReasonCheckNotRun} {
		if err != nil || ctx.Err() != nil || st.Service(service) != nil && slices.Contains(st.Service(service).ProtectionReasons, reason) {
			return reason
		}
	}
	return ""
}

// waitSurveyEvery is the pause between the surveys of a wait that covers the second site.
const waitSurveyEvery = 500 * time.Millisecond

// hasRemote says whether the spec gives a service a second site.
func (b *Reporter) hasRemote(service string) bool {
	d, err := DataOf(b.Cluster.Snapshot(), service)
	return err == nil && len(d.Spec.Remotes) > 0
}

// reached says whether a service has reached a goal of Wait.
func reached(v *api.Service, goal string) bool {
	active := v.State == api.StateActive
	switch goal {
	case api.WaitActive:
		return active
	case api.WaitProtected: // a service that is away has no Remote while it is stopped
		return (active || v.State == api.StateAway && v.Remote != nil) && v.Protection == api.Protected
	case api.WaitRemoteInSync:
		return v.Remote != nil && v.Remote.State == api.RemoteInSync
	}
	return active && (v.ProtectionWithinSite() == api.Protected || goal == api.WaitInSync && hasInSyncStandby(v))
}

// hasInSyncStandby reports whether a service would be protected within its site if it had three voters and free space, passed its checks,
// needed no approval and were below its failover limit.
func hasInSyncStandby(v *api.Service) bool {
	reasons := v.ReasonsWithinSite()
	unrelated := append([]string{api.ReasonDiskFull, api.ReasonApprovalNeeded, api.ReasonCheckFailed, api.ReasonCheckNotRun, api.ReasonOneVote, api.ReasonHeld}, api.StandbyDoubts...)
	if v.Outlook == api.OutlookFailover {
		unrelated = append(unrelated, api.ReasonNoSpareVote) // only the active node has none
	}
	inSync := v.StandbyState == "in-sync" || v.StandbyState == "ready" && len(v.InSync) == 0 // it has no data
	return inSync && len(reasons) > 0 &&
		!slices.ContainsFunc(reasons, func(r string) bool {
			return !slices.Contains(unrelated, r)
		})
}
