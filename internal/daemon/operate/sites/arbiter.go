package sites

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/arbiter"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/daemon/site"
)

const (
	callArbiterSet  = "arbiter-set"
	callArbiterView = "arbiter-view"

	arbiterProbeTime = 3 * time.Second
	arbiterCallTime  = 10 * time.Second

	newArbiterToken = "at a third site, run hanode-witness arbiter add NAME --advertise IP, then pass the complete token to --token"
)

// arbiterOrder tells a site which arbiter it has; one without an ID: none.
type arbiterOrder struct {
	Arbiter     state.Arbiter
	Who, Reason string
	Check       bool // only say whether it would be refused
}

func (b *Handlers) answerAboutArbiter(s *site.Sites) {
	site.Answer(s, callArbiterSet, func(ctx context.Context, from site.Caller, o arbiterOrder) (bool, error) {
		o.Who += " at " + from.Site
		return true, b.setArbiter(ctx, o)
	})
	site.Answer(s, callArbiterView, func(ctx context.Context, _ site.Caller, _ any) (api.ArbiterView, error) {
		return b.viewArbiter(ctx), nil
	})
}

func (b *Handlers) ownArbiter() *state.Arbiter {
	return b.Cluster.Snapshot().State().Arbiter
}

// arbitratedSites are this site and, after it, those that are linked with it.
func (b *Handlers) arbitratedSites() []string {
	c := b.Cluster.Snapshot()
	names := []string{membership.SiteOf(c.State())}
	for _, g := range c.State().Guests {
		if !slices.Contains(names, g.Site) {
			names = append(names, g.Site)
		}
	}
	return names
}

// ArbiterJoin uses the token up only when all sites are ready to take the order.
func (b *Handlers) ArbiterJoin(ctx context.Context, r api.SiteRequest, _ api.Progress) (_ *api.Outcome, err error) {
	const refused = "arbiter join refused"
	if err := b.mayLink(ctx, "arbiter join", r.Order); err != nil {
		return nil, err
	}
	have, all := b.ownArbiter(), b.arbitratedSites()
	next := have
	if r.Token != "" {
		if next, err = arbiter.ParseToken(r.Token); err != nil {
			return nil, api.Refusal(refused, err.Error(), newArbiterToken)
		}
	}
	switch {
	case next == nil:
		return nil, api.Refusal(refused, "no token was given, and this site has no arbiter", newArbiterToken)
	case len(all) < 2:
		return nil, api.Refusal(refused, "this site is not linked to another site", "link the sites first: hanode site invite SITE")
	}
	if err := b.Commits.NoQuorum(); err != nil {
		return nil, err
	}
	if err := b.tellArbiter(ctx, arbiterOrder{Arbiter: state.Arbiter{ID: next.ID}, Check: true}); err != nil {
		return nil, api.Refusal(refused, err.Error(), "run the command again when hanode site status shows that all sites are reachable")
	}
	text := fmt.Sprintf("%s is the arbiter of %s", next.Name, strings.Join(all, " and "))
	if r.Plan {
		return b.arbiterPlan("join", text), nil
	}
	if have == nil || have.ID != next.ID {
		joining, cancel := context.WithTimeout(ctx, arbiterCallTime)
		defer cancel()
		if have, err = arbiter.Join(joining, next, all); errors.As(err, new(arbiter.Refused)) {
			return nil, api.Refusal(refused, err.Error(), newArbiterToken)
		} else if err != nil {
			return nil, api.Refusal(refused, err.Error(), "check hanode-witness status on the arbiter, and open TCP "+next.Addrs[0]+" to all nodes")
		}
	}
	return b.orderArbiter(ctx, r.Order, *have, text, `hanode spec edit     set site_failover = "automatic" and max_loss for a service`)
}

// ArbiterRemove needs all sites, because a ticket leaves its arbiter only with the other site's word.
func (b *Handlers) ArbiterRemove(ctx context.Context, r api.SiteRequest, _ api.Progress) (*api.Outcome, error) {
	if err := b.mayLink(ctx, "arbiter remove", r.Order); err != nil {
		return nil, err
	}
	if err := b.Commits.NoQuorum(); err != nil {
		return nil, err
	}
	if err := b.tellArbiter(ctx, arbiterOrder{Check: true}); err != nil {
		return nil, api.Refusal("arbiter remove refused", err.Error(), "all sites must be reachable, and no service may use automatic site failover. To replace the arbiter, run hanode site arbiter join --token TOKEN")
	}
	text := "there is no arbiter for " + strings.Join(b.arbitratedSites(), " and ")
	if r.Plan {
		return b.arbiterPlan("remove", text), nil
	}
	return b.orderArbiter(ctx, r.Order, state.Arbiter{}, text, "hanode-witness arbiter remove NAME     on the arbiter's machine")
}

func (b *Handlers) arbiterPlan(verb, text string) *api.Outcome {
	return &api.Outcome{Plan: b.Commits.Based(&api.Plan{Order: "site arbiter " + verb, Steps: []api.Step{{N: 1, Of: 1, Text: "record that " + text}}, Risk: api.NoReplicaAffected})}
}

func (b *Handlers) orderArbiter(ctx context.Context, o api.Order, a state.Arbiter, text, next string) (*api.Outcome, error) {
	if err := b.tellArbiter(ctx, arbiterOrder{Arbiter: a, Who: o.Who, Reason: o.Reason}); err != nil {
		return nil, &api.Error{Code: api.CodeFailed, What: "not all sites have recorded that " + text, Why: err.Error(), Do: "repeat the command here when all sites are reachable"}
	}
	return &api.Outcome{Text: text, OutageMs: api.NotKnown, ReadyMs: api.NotKnown, Next: []string{"hanode site arbiter status", next}}, nil
}

// tellArbiter gives the order to this site first, so that it can be repeated here.
func (b *Handlers) tellArbiter(ctx context.Context, o arbiterOrder) error {
	ctx, cancel := context.WithTimeout(ctx, arbiterCallTime)
	defer cancel()
	if err := b.setArbiter(ctx, o); err != nil {
		return err
	}
	for _, other := range b.arbitratedSites()[1:] {
		if err := b.Sites.Call(ctx, other, "", callArbiterSet, o, nil); err != nil {
			return fmt.Errorf("%s: %w", other, err)
		}
	}
	return nil
}

func (b *Handlers) setArbiter(ctx context.Context, o arbiterOrder) error {
	if err := b.Commits.NoQuorum(); err != nil {
		return err
	}
	if spec := b.Cluster.Snapshot().State().Compiled(); spec != nil && o.Arbiter.ID == "" {
		for _, s := range spec.Services {
			if s.SiteFailover == "automatic" {
				return fmt.Errorf(`%s has site_failover = "automatic"`, s.Name)
			}
		}
	}
	if o.Check {
		return nil
	}
	_, err := b.Commits.Commit(ctx, &state.Command{Who: o.Who, Reason: o.Reason, ArbiterSet: &o.Arbiter})
	return err
}

// ArbiterStatus has this node, and one of each other site, call the arbiter.
func (b *Handlers) ArbiterStatus(ctx context.Context) (*api.ArbiterStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, arbiterCallTime)
	defer cancel()
	own := b.viewArbiter(ctx)
	out := &api.ArbiterStatus{Sites: []api.ArbiterView{own}}
	for _, other := range b.arbitratedSites()[1:] {
		view := api.ArbiterView{Site: other}
		if err := b.Sites.Call(ctx, other, "", callArbiterView, nil, &view); err != nil {
			view.Problem = "could not be queried: " + err.Error()
		} else if view.ID != own.ID {
			view.Problem = "does not have the same arbiter as " + own.Site + "; run hanode site arbiter join at the site that has the correct one"
		}
		out.Sites = append(out.Sites, view)
	}
	return out, nil
}

func (b *Handlers) viewArbiter(ctx context.Context) api.ArbiterView {
	view, a := api.ArbiterView{Site: b.Sites.Own()}, b.ownArbiter()
	if a == nil {
		view.Problem = "has no arbiter; to add one, run hanode-witness arbiter add NAME --advertise IP at a third site"
		return view
	}
	view.ID, view.Name, view.Address = a.ID, a.Name, strings.Join(a.Addrs, ", ")
	ctx, cancel := context.WithTimeout(ctx, arbiterProbeTime)
	defer cancel()
	if err := arbiter.Probe(ctx, a); err != nil {
		view.Problem = fmt.Sprintf("%s gets no response from %v; check hanode-witness status on the arbiter", b.Self, err)
	}
	return view
}
