package operate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/member"
)

// Every order gets an answer: when what it asks for is there, when that was given up, or when it has taken longer than the spec allows the service's programs. The last one
// says what stands in its way, and that it goes on.

// settleSlack is for what follows on the end of a service's programs: promises, a grant, the opening of its data.
const settleSlack = 15 * time.Second

// patience is how long an order waits for a service.
func (b *desk) patience(service string) time.Duration {
	var spec *cluster.ServiceSpec
	_ = b.m.On(func(c *decide.Core) {
		if all := c.State().Compiled(); all != nil {
			spec = all.Service(service)
		}
	})
	return decide.Patience(spec, true) + settleSlack
}

// untilService waits until a service is as it should be, and tells what it is meanwhile.
func (b *desk) untilService(ctx context.Context, name string, p api.Progress, done func(*api.Service) bool) error {
	return b.until(ctx, b.patience(name), p, func(st *api.Status) (bool, string) {
		s := st.Service(name)
		if s == nil {
			return true, "" // it was deleted meanwhile
		}
		now := name + " is " + s.State
		if s.Note != "" {
			now += ": " + s.Note
		}
		return done(s), now
	})
}

// until waits for a state, for at most within; look answers whether it is there, and what there is in words.
func (b *desk) until(ctx context.Context, within time.Duration, p api.Progress, look func(*api.Status) (bool, string)) error {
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
		return &api.Error{Code: api.CodeTimeout, What: "ordered, and not done yet", Why: last, Do: "it goes on: hanode status, hanode events"}
	}
	return &api.Error{Code: api.CodeTimeout, What: "ordered, and not done within " + within.String(), Why: b.obstacles(ctx, last), Do: "mend that; the order goes on by itself: hanode status, hanode events"}
}

// errNotThere says that a state was not reached before the context ended.
var errNotThere = errors.New("not there yet")

// watch looks again and again until a state is there, tells what there is meanwhile, and returns the last words.
func (b *desk) watch(ctx context.Context, p api.Progress, look func(*api.Status) (done bool, now string, err error)) (last string, err error) {
	t := time.NewTicker(20 * time.Millisecond)
	defer t.Stop()
	for {
		st, err := b.Status(ctx, api.StatusQuery{Local: true})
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

// passesWithin bounds how long an order is given again that is refused for something that passes by itself. It passes within a fraction of a second, unless the machine is busy.
const passesWithin = 5 * time.Second

// clocksTold bounds the wait for what the members' clocks say. A member that does not answer at first is called again after 5 s.
const clocksTold = 10 * time.Second

// passing is a refusal that passes by itself.
type passing struct {
	error
	what   string        // has to pass, as it stands behind "waiting for"
	within time.Duration // it does, at the latest
}

func (e passing) Unwrap() error { return e.error }

// passes says whether a refusal passes by itself.
func passes(err error) (passing, bool) {
	var own passing
	var r *plan.Refusal
	switch {
	case errors.As(err, &own):
		return own, true
	case errors.As(err, &r) && r.Soon:
		return passing{err, "a node that has just been started: " + r.Why, passesWithin}, true
	case errors.Is(err, decide.ErrMadeAnew):
		return passing{err, "the service, which is just being made anew for its new spec", passesWithin}, true
	}
	if few := (member.FewClocks{}); errors.As(err, &few) {
		return passing{err, "the clocks of most members, which are told soon after a start", clocksTold}, true
	}
	return passing{}, false
}

// persist gives an order, and again while it is refused for what passes by itself: a node that could take the service has just been started, or the service is being made anew
// for its new spec. `systemctl restart hanode && hanode switchover web` is what people write, and `hanode apply web.hcl && hanode switchover web`.
func persist[T any](ctx context.Context, p api.Progress, give func() (T, error)) (T, error) {
	begin := time.Now()
	for told := false; ; told = true {
		out, err := give()
		why, soon := passes(err)
		if !soon || time.Since(begin) > why.within {
			return out, err
		}
		if !told && p != nil {
			p(api.Step{Text: "waiting for " + why.what, State: "waiting"})
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			return out, err
		}
	}
}

// obstacles adds to what is known of an order that stands still the alarms about the services that it names, from all nodes.
func (b *desk) obstacles(ctx context.Context, last string) string {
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
func (b *desk) surelyLacks(service string) bool {
	return member.Ask(b.m, func(c *decide.Core) bool {
		return c.Joined() && c.State().Spec.N > 0 && c.State().ServiceByName(service) == nil
	})
}

// Wait returns when the service has reached the state.
func (b services) Wait(ctx context.Context, r api.WaitRequest, p api.Progress) (*api.Outcome, error) {
	if r.For != api.WaitActive && r.For != api.WaitInSync && r.For != api.WaitProtected {
		return nil, api.Errorf(api.CodeUsage, "wait for %q: choose %s, %s or %s", r.For, api.WaitActive, api.WaitInSync, api.WaitProtected)
	}
	var sv api.Service
	last, err := b.watch(ctx, p, func(st *api.Status) (done bool, now string, err error) {
		sv = api.Service{}
		switch s := st.Service(r.Service); {
		case s != nil:
			sv = *s
		case ctx.Err() == nil && b.surelyLacks(r.Service):
			return false, "", noService(r.Service)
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
		return sv.State == api.StateActive && (r.For == api.WaitActive || sv.Protection == api.Protected), now, nil
	})
	if errors.Is(err, errNotThere) {
		return nil, api.Errorf(api.CodeTimeout, "%s; %s", last, sv.Note)
	}
	if err != nil {
		return nil, err
	}
	return &api.Outcome{Text: fmt.Sprintf("%s is %s on %s", r.Service, r.For, sv.Active), Service: r.Service, To: sv.Active, Epoch: sv.Epoch}, nil
}

const (
	// failedLasts is for how long a service must have failed to be given up by whoever waits for it: it may be started once more, or go to another node.
	failedLasts = 2 * time.Second
	// vacantLasts is for how long, beside two leases, nobody may have a service that is to run: then nobody can take it.
	vacantLasts = 5 * time.Second
)

// settling judges, look by look, whether a service that is to run has come to rest. It has no clock.
type settling struct {
	vacancy  time.Duration // for how long nobody may have it
	starting time.Duration // for how long it may be starting; 0: for as long as it takes

	vacant, failed, begun time.Time // since when it is so; zero: it is not
}

// over takes a look. Only its active knows why a service has failed: one that nobody has is on its way, and has not failed before its vacancy is over.
func (w *settling) over(s *api.Service, now time.Time) bool {
	lasts := func(since *time.Time, d time.Duration) bool {
		if since.IsZero() {
			*since = now
		}
		return now.Sub(*since) >= d
	}
	switch s.State {
	case api.StateActive, api.StateStopped, api.StateHeld:
		return true
	}
	if s.Active == "" {
		w.failed, w.begun = time.Time{}, time.Time{}
		return lasts(&w.vacant, w.vacancy)
	}
	w.vacant = time.Time{}
	switch s.State {
	case api.StateFailed:
		return lasts(&w.failed, failedLasts)
	case api.StateStarting: // one that fails, and is started once more, has failed since the first time
		return w.starting > 0 && lasts(&w.begun, w.starting)
	}
	w.failed, w.begun = time.Time{}, time.Time{}
	return false
}
