package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/member"
	"github.com/hanode/hanode/internal/site"
)

// shared is what this site's log says of a service that has two sites.
type shared struct {
	api.SiteService
	spec       *cluster.ServiceSpec
	peer       string             // the site that is not this one
	remote     cluster.RemoteSpec // empty while the ticket outlives the remote block
	spareNodes []string           // the service's nodes at the site that does not hold it
	inSync     []string
	arbitrated bool
	barred     string // why this node would not be given the service; "": it would
}

// sharedOf lists the services that have two sites. It runs on the loop.
func sharedOf(c *decide.Core) (all []shared) {
	st := c.State()
	own := member.SiteOf(st)
	for i := range st.Services {
		v := &st.Services[i]
		spec, t := st.Compiled().Service(v.Name), &v.Lock.Ticket
		if t.Phase == ticket.None {
			continue
		}
		s := shared{spec: spec, peer: t.Other, arbitrated: t.Arbiter != ""}
		if site.OtherOf(spec) == s.peer {
			s.remote = spec.Remotes[0]
		}
		s.SiteService = api.SiteService{Name: v.Name, State: api.SiteHere, Holder: own, Other: s.peer, Home: cmp.Or(spec.Home, own),
			Term: uint64(t.Term), Failover: "manual", LossMs: unknownTime}
		if t.Mode == ticket.Automatic {
			s.Failover = "automatic"
		}
		if h := v.Lock.Holder; h.Node != 0 && !v.Stopped && (h.Node == c.Self() && c.Holds(v.No) || h.Node != c.Self() && c.Alive(h.Node)) {
			s.Active = st.MemberName(h.Node)
		}
		for _, g := range st.Guests {
			if spec.RemoteOf(g.Name, g.Site) != nil {
				s.spareNodes = append(s.spareNodes, g.Name)
			}
		}
		preferred := s.remote.Nodes
		slices.SortStableFunc(s.spareNodes, func(a, b string) int { return slices.Index(preferred, a) - slices.Index(preferred, b) })
		for _, m := range st.Members {
			if v.Lock.InSync.Has(m.No) {
				s.inSync = append(s.inSync, m.Name)
			}
		}
		switch {
		case t.Elsewhere():
			s.State, s.Holder, s.Other, s.spareNodes, s.Active = api.SiteAway, s.peer, own, spec.Nodes, ""
		case t.Phase == ticket.Leaving:
			s.State = api.SiteMoving
		}
		s.barred = whyBarred(c, v)
		all = append(all, s)
	}
	return all
}

// whyBarred says what would keep this node from starting a service that came to this site.
func whyBarred(c *decide.Core, v *state.Service) string {
	_, _, _, quorum := c.Quorum()
	switch self := c.State().Member(c.Self()); {
	case !quorum || !c.Joined() || self == nil:
		return "its site has no quorum"
	case v.Lock.Ticket.Phase == ticket.Blank:
		return "its site has not heard yet who holds the service"
	case v.Lock.Ticket.Elsewhere() && v.Lock.Holder.Node != 0:
		return fmt.Sprintf("%s served it last at its site, and has not said that it has stopped (start it, or: hanode member remove %[1]s)", c.State().MemberName(v.Lock.Holder.Node))
	case self.Drained:
		return "it is drained (hanode member undrain " + self.Name + ")"
	case v.Stopped:
		return "the service is stopped at its site (hanode service start " + v.Name + ")"
	case v.Lock.Held:
		return "the service is held at its site (hanode service clear " + v.Name + ")"
	}
	return ""
}

func sharedNamed(all []shared, name string) *shared {
	if i := slices.IndexFunc(all, func(s shared) bool { return s.Name == name }); i >= 0 {
		return &all[i]
	}
	return nil
}

// sharedNow adds to sharedOf what this node knows of the tickets beside the log.
func (b *desk) sharedNow() []shared {
	all := member.Ask(b.m, sharedOf)
	for i := range all {
		s, t := &all[i], b.cfg.Tickets.Standing(all[i].Name)
		if t.Waits != "" && s.State == api.SiteHere {
			s.State, s.Active = api.SiteUnconfirmed, ""
		}
		s.Notes = slices.DeleteFunc([]string{t.Waits, t.NotAutomatic, t.NoTakeover}, func(note string) bool { return note == "" })
	}
	return all
}

// heldHere refuses an order on a service that another site holds.
func (b *desk) heldHere(order, service string) error {
	if s := sharedNamed(member.Ask(b.m, sharedOf), service); s != nil && s.State == api.SiteAway {
		return api.Refusal(order+" of "+service+" refused", s.Holder+" holds it",
			fmt.Sprintf("give the order on a node at %s; or bring it here: hanode site switchover %s", s.Holder, service))
	}
	return nil
}

// sharedFor are the services that an order names.
func (b sites) sharedFor(ctx context.Context, r *api.SiteMoveRequest) ([]shared, error) {
	if err := cmp.Or(b.rests(ctx, r.Order), b.noQuorum()); err != nil {
		return nil, err
	}
	all := b.sharedNow()
	if !r.All {
		all = slices.DeleteFunc(all, func(s shared) bool { return s.Name != r.Service })
	}
	switch {
	case r.All == (r.Service != ""):
		return nil, api.Errorf(api.CodeUsage, "name one service, or all")
	case !r.All && b.tenantOf(r.Service).no == 0:
		return nil, noService(r.Service)
	case len(all) == 0 && r.All:
		return nil, api.Errorf(api.CodeNotFound, "no service has a second site: a remote block gives it one")
	case len(all) == 0:
		return nil, api.Errorf(api.CodeNotFound, "%s has no second site: a remote block gives it one", r.Service)
	}
	first := all[0]
	if all = slices.DeleteFunc(all, func(s shared) bool { return r.To != "" && r.To != s.Holder && r.To != s.Other }); len(all) == 0 {
		return nil, api.Errorf(api.CodeNotFound, "%s is no site of %s: choose %s or %s", r.To, first.Name, first.Holder, first.Other)
	}
	return all, nil
}

// eachShared carries an order out for several services at the same time, and joins the outcomes.
// The failure of one does not hold the others up.
func eachShared(all []shared, p api.Progress, do func(*shared, api.Progress) (*api.Outcome, error)) (*api.Outcome, error) {
	p = timed(p)
	if len(all) == 1 {
		return do(&all[0], p)
	}
	outs, errs := make([]*api.Outcome, len(all)), make([]error, len(all))
	var telling sync.Mutex
	var doing sync.WaitGroup
	for i := range all {
		doing.Go(func() {
			outs[i], errs[i] = do(&all[i], func(s api.Step) {
				telling.Lock()
				defer telling.Unlock()
				p(s)
			})
		})
	}
	doing.Wait()
	sum := &api.Outcome{OutageMs: unknownTime, ReadyMs: unknownTime}
	for i, o := range outs {
		if errs[i] == nil {
			addOutcome(sum, o)
		}
	}
	if first := cmp.Or(errs...); first != nil {
		return nil, &api.Error{Code: apiError(first).Code, What: strings.TrimSpace(errors.Join(errs...).Error() + "\n" + sum.Text), Do: "hanode site status"}
	}
	return sum, nil
}

func addOutcome(sum, o *api.Outcome) {
	switch p := sum.Plan; {
	case o.Plan == nil:
		sum.Text, sum.TookMs = strings.TrimPrefix(sum.Text+". "+o.Text, ". "), max(sum.TookMs, o.TookMs)
		if o.Decision != "" {
			sum.Decisions = append(sum.Decisions, o.Decision)
		}
		if o.Lost != nil {
			lost := worseRisk(*cmp.Or(sum.Lost, new(api.Risk)), *o.Lost)
			sum.Lost = &lost
		}
	case p == nil:
		sum.Plan = o.Plan
	default:
		p.Order, p.Risk = p.Order+"; "+o.Plan.Order, worseRisk(p.Risk, o.Plan.Risk)
		p.Steps, p.Warnings = numbered(append(p.Steps, o.Plan.Steps...)), append(p.Warnings, o.Plan.Warnings...)
		p.VerifiedOff = slices.Compact(slices.Sorted(slices.Values(append(p.VerifiedOff, o.Plan.VerifiedOff...))))
		p.ExpectedMs, p.OutageMs = max(p.ExpectedMs, o.Plan.ExpectedMs), longerTime(p.OutageMs, o.Plan.OutageMs)
	}
}

// longerTime is the longer of two times. A time that is not known is longer than any.
func longerTime(a, b api.Millis) api.Millis {
	if a < 0 || b < 0 {
		return unknownTime
	}
	return max(a, b)
}

// worseRisk covers two risks.
func worseRisk(a, b api.Risk) api.Risk {
	if longerTime(a.AgeMs, b.AgeMs) == b.AgeMs {
		a, b = b, a
	}
	a.Bytes, a.Operations, a.Unknown = a.Bytes+b.Bytes, a.Operations+b.Operations, a.Unknown || b.Unknown
	return a
}

func numbered(steps []api.Step) []api.Step {
	for i := range steps {
		steps[i].N, steps[i].Of = i+1, len(steps)
	}
	return steps
}

func tellStep(p api.Progress, format string, args ...any) {
	if p != nil {
		p(api.Step{Text: fmt.Sprintf(format, args...)})
	}
}

// timed gives each step its time since now.
func timed(p api.Progress) api.Progress {
	began := time.Now()
	return func(s api.Step) {
		if s.AtMs = api.Ms(time.Since(began)); p != nil {
			p(s)
		}
	}
}

// apiError is an error as an operator gets it; nil stays nil.
func apiError(err error) (e *api.Error) {
	if err != nil && !errors.As(err, &e) {
		e = &api.Error{Code: api.CodeFailed, What: err.Error()}
	}
	return e
}

// callOne puts a question to the node of another site that answers first.
func (b *desk) callOne(ctx context.Context, other, kind string, request, reply any) error {
	finding, cancel := context.WithTimeout(ctx, silentAfter)
	defer cancel()
	var node string
	if err := b.cfg.Sites.Call(finding, other, "", callName, nil, &node); err != nil {
		return err
	}
	return b.cfg.Sites.Call(ctx, other, node, kind, request, reply)
}

const callName = "node-name"

// farOutcome is the end of an order that the other site has carried out.
type farOutcome struct {
	Out *api.Outcome
	Err *api.Error
}

func farOutcomeOf(out *api.Outcome, err error) (farOutcome, error) {
	return farOutcome{out, apiError(err)}, nil
}

// answerOtherSites registers what the nodes of other sites may ask this one.
func (b *Backend) answerOtherSites(s *site.Sites) {
	site.Answer(s, callName, func(context.Context, site.Caller, any) (string, error) { return b.self, b.noQuorum() })
	b.answerAboutArbiter(s)
	site.Answer(s, callStatus, b.viewFor)
	site.Answer(s, callCheckBlocks, b.checkBlocks)
	site.Answer(s, callExpect, b.expect)
	site.Answer(s, callTake, b.takeReleased)
	site.Answer(s, callMove, b.moveFor)
	b.volumes.answerSites()
}

// sharedWith is a service that this site shares with the one that calls.
func (b sites) sharedWith(from site.Caller, service string) (*shared, error) {
	if s := sharedNamed(b.sharedNow(), service); s != nil && s.peer == from.Site {
		return s, nil
	}
	return nil, &site.Refused{Why: fmt.Sprintf("%s shares no service %s with %s", b.cfg.Sites.Own(), service, from.Site), Do: "hanode site status"}
}
