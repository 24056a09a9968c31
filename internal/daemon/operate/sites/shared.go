package sites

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
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/moves"
	"github.com/hanode/hanode/internal/daemon/peers"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/survey"
)

// sharedFor are the services that an order names. One member stands for each group.
func (b *Handlers) sharedFor(ctx context.Context, r *api.SiteMoveRequest) ([]snapshot.Shared, error) {
	if err := cmp.Or(b.Commits.CheckBase(ctx, r.Order), b.Commits.NoQuorum()); err != nil {
		return nil, err
	}
	all := b.sharedNow()
	all = slices.DeleteFunc(all, func(s snapshot.Shared) bool {
		if s.Group != "" && (r.All || r.Service == s.Group) {
			return s.Name != s.GroupMembers[0]
		}
		return !r.All && s.Name != r.Service
	})
	switch {
	case r.All == (r.Service != ""):
		return nil, api.Errorf(api.CodeUsage, "specify either one service or --all")
	case !r.All && b.Cluster.Snapshot().Tenant(r.Service).No == 0 && len(cluster.NamesOf(b.Cluster.Snapshot().State().Compiled().Members(r.Service))) == 0:
		return nil, api.NoService(r.Service)
	case len(all) == 0 && r.All:
		return nil, api.Errorf(api.CodeNotFound, "no service has a second site; add a remote block to configure one")
	case len(all) == 0:
		return nil, api.Errorf(api.CodeNotFound, "%s has no second site; add a remote block to configure one", r.Service)
	}
	first := all[0]
	if all = slices.DeleteFunc(all, func(s snapshot.Shared) bool { return r.To != "" && r.To != s.Holder && r.To != s.Other }); len(all) == 0 {
		return nil, api.Errorf(api.CodeNotFound, "%s is not a site of %s; choose %s or %s", r.To, first.Name, first.Holder, first.Other)
	}
	return all, nil
}

// eachShared carries an order out for several services at the same time, and joins the outcomes.
// The failure of one does not hold the others up. Calls may wait for each other (see declared), so their number must not be limited.
func eachShared(all []snapshot.Shared, p api.Progress, do func(*snapshot.Shared, api.Progress) (*api.Outcome, error)) (*api.Outcome, error) {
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
	sum := &api.Outcome{OutageMs: api.NotKnown, ReadyMs: api.NotKnown}
	for i, o := range outs {
		if errs[i] == nil {
			addOutcome(sum, o)
		}
	}
	if first := cmp.Or(errs...); first != nil {
		return nil, &api.Error{Code: moves.APIError(first).Code, What: strings.TrimSpace(errors.Join(errs...).Error() + "\n" + sum.Text), Do: "hanode site status"}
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
			lost := survey.WorseRisk(*cmp.Or(sum.Lost, &api.NoReplicaAffected), *o.Lost)
			sum.Lost = &lost
		}
	case p == nil:
		sum.Plan = o.Plan
	default:
		p.Order, p.Risk = p.Order+"; "+o.Plan.Order, survey.WorseRisk(p.Risk, o.Plan.Risk)
		p.Steps, p.Warnings = numbered(append(p.Steps, o.Plan.Steps...)), append(p.Warnings, o.Plan.Warnings...)
		p.VerifiedOff = slices.Compact(slices.Sorted(slices.Values(append(p.VerifiedOff, o.Plan.VerifiedOff...))))
		p.Forecasts = append(p.Forecasts, o.Plan.Forecasts...)
		p.ExpectedMs, p.OutageMs = survey.LongerTime(p.ExpectedMs, o.Plan.ExpectedMs), survey.LongerTime(p.OutageMs, o.Plan.OutageMs)
	}
}

func numbered(steps []api.Step) []api.Step {
	for i := range steps {
		steps[i].N, steps[i].Of = i+1, len(steps)
	}
	return steps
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

// AnswerOtherSites registers what the nodes of other sites may ask this one.
func (b *Handlers) AnswerOtherSites(s *site.Sites) {
	site.Answer(s, peers.CallName, func(context.Context, site.Caller, any) (string, error) { return b.Self, b.Commits.NoQuorum() })
	b.answerAboutArbiter(s)
	b.Reporter.SurveySitesWith(b.bothSites)
	site.Answer(s, callStatus, b.viewFor)
	site.Answer(s, callExpect, b.expect)
	site.Answer(s, moves.CallTake, func(ctx context.Context, from site.Caller, q moves.Released) (moves.RemoteOutcome, error) {
		return b.mover.Take(ctx, from.Site, q)
	})
	site.Answer(s, moves.CallTakeGroup, func(ctx context.Context, from site.Caller, q []moves.Released) (moves.RemoteOutcome, error) {
		return b.mover.TakeGroup(ctx, from.Site, q)
	})
	site.Answer(s, callMove, b.moveFor)
	site.Answer(s, callMoveSteps, b.stepsFor)
}

// sharedNow adds to SharedOf what this node knows of the tickets beside the log.
func (b *Handlers) sharedNow() []snapshot.Shared { return b.sharedForClaimant(0) }

// sharedForClaimant is sharedNow with the concession codes for one run of the other site; 0: for its last known runs.
func (b *Handlers) sharedForClaimant(run ticket.RunID) []snapshot.Shared {
	all := b.Cluster.Shared()
	for i := range all {
		s, t := &all[i], b.Tickets.Standing(all[i].Name)
		if s.Lock != nil && s.Lock.Unbar != nil {
			if run := b.Local.Service(s.Name); run != nil && run.WhyUnready() != "" { // lifting the restriction would not be enough
				s.Lock.Unbar = nil
			}
		}
		if t.Waits != "" && s.State == api.SiteHere {
			s.State, s.Active = api.SiteUnconfirmed, ""
		}
		s.Notes = slices.DeleteFunc([]string{t.Waits, t.NotAutomatic, t.NoTakeover}, func(note string) bool { return note == "" })
		heard := b.Sites.Visit(s.Peer).Heard
		if !heard.IsZero() {
			s.Lock.PeerHeardMs = api.Ms(time.Since(heard))
		}
		if run != 0 {
			t.PeerRuns = []ticket.RunID{run}
		}
		s.Lock.ConcededTerm = codeFor(s, t.PeerRuns)
	}
	for i := range all {
		s, l := &all[i], all[i].Lock
		movedThere := l.Release != nil && s.Conceded.Term == l.Release.Term+1
		silent := l.PeerHeardMs < 0 || l.PeerHeardMs.D() > peers.SilentAfter
		if s.Conceded.Term == 0 || run == 0 && !(movedThere && silent) {
			continue
		}
		s.Notes = append(s.Notes, fmt.Sprintf("if only the WAN link is down, and %s is up but not running the service, run this there: %s", s.Peer,
			api.OpSiteClaim.Command(api.SiteMoveRequest{Service: s.Unit(), ConcededTerm: concededCodes(all, s)})))
	}
	return all
}

// codeFor returns a service's concession code for the given runs of the other site. If that site may have a node of an
// older version (run 0), the code that names no run is a separate list item, because such a node compares whole items.
// That item comes last, because a claimant uses the first one that it can read.
func codeFor(s *snapshot.Shared, runs []ticket.RunID) string {
	named := slices.DeleteFunc(slices.Clone(runs), func(run ticket.RunID) bool { return run == 0 })
	code := s.Conceded.Code(s.Name, named...)
	if len(runs) == 0 || slices.Contains(runs, 0) {
		code += "," + s.Conceded.Code(s.Name, 0)
	}
	return strings.TrimPrefix(code, ",")
}

// concededCodes joins the codes of all members of a service's group.
func concededCodes(all []snapshot.Shared, s *snapshot.Shared) string {
	var codes []string
	for i := range all {
		if all[i].Unit() == s.Unit() {
			codes = append(codes, all[i].Lock.ConcededTerm)
		}
	}
	return strings.Join(codes, ",")
}
