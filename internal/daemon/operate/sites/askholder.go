package sites

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/moves"
	"github.com/hanode/hanode/internal/daemon/peers"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/survey"
)

// A planned move that is requested at the site without the ticket runs at the holder. It has no time
// limit. The requesting node fetches its steps, and the holder stops waiting for the replica when
// nobody fetches them any more.
const (
	callMove      = "site-move"
	callMoveSteps = "site-move-steps"

	stepsEvery     = time.Second
	abandonedAfter = 15 * time.Second
	unlimitedCall  = 365 * 24 * time.Hour // a call between sites must have a deadline
)

// farMove passes an order on to the site that holds the service.
type farMove struct {
	Verb    string
	Request api.SiteMoveRequest
	ID      string // for callMoveSteps; "": the caller does not fetch steps, and has set a deadline
}

// askedMove is a move that the other site has requested.
type askedMove struct {
	abandoned *time.Timer

	mu    sync.Mutex
	steps []api.Step
}

func (m *siteMove) askHolder(ctx context.Context) (*api.Outcome, error) {
	if m.r.AcceptLoss {
		if old := withoutAcceptLoss(m.survey(ctx), m.s); len(old) > 0 {
			return nil, api.Refusal(m.what()+" refused", fmt.Sprintf("%s at %s runs an older version that does not support --accept-loss", strings.Join(old, " and "), m.s.Holder),
				fmt.Sprintf("upgrade hanode there and repeat the command. Alternatively, stop hanode on all nodes of %s, then run %s", m.s.Holder,
					api.OpSiteFailover.Command(api.SiteMoveRequest{Service: m.s.Name, VerifiedOff: []string{m.s.Holder}})))
		}
	}
	asking, cancel := context.WithTimeout(ctx, unlimitedCall)
	commit.TellStep(m.p, "asking %s to hand over %s", m.s.Holder, survey.Subject(m.s))
	id := rand.Text()
	var relaying sync.WaitGroup
	relaying.Go(func() { m.relaySteps(asking, id) })
	var far moves.RemoteOutcome
	err := peers.CallOne(asking, m.Sites, m.s.Holder, callMove, farMove{m.verb, m.r, id}, &far)
	cancel()
	relaying.Wait()
	switch {
	case errors.Is(err, site.ErrUnreached):
		lost := &api.Error{Code: api.CodeUnreachable, What: m.what() + " did not complete", Why: m.s.Holder + " owns the service and is unreachable", Do: "check hanode site status"}
		return nil, lost.Offer("if "+m.s.Holder+" is lost,", api.OpSiteFailover.Command(api.SiteMoveRequest{Service: m.s.Name}).DryRun())
	case err != nil && m.survey(ctx).LacksQuorum(m.s.Holder):
		return nil, &api.Error{Code: api.CodeNoQuorum, What: m.what() + " refused", Why: m.s.Holder + " owns the service and has no quorum",
			Do: "run hanode status at " + m.s.Holder + ", and bring its unreachable members back online"}
	case err != nil:
		return nil, moves.SiteRefusal(m.what(), err)
	case far.Err != nil:
		return nil, far.Err
	case far.Out.Decision != "":
		far.Out.Decision, far.Out.Decisions = m.Reporter.LastSiteMove(m.s.Name), nil // the other site's numbers mean nothing here
	}
	return far.Out, nil
}

// withoutAcceptLoss names the nodes of the other site that would ignore AcceptLoss. They report no lock.
func withoutAcceptLoss(s survey.Views, sv *snapshot.Shared) (nodes []string) {
	for _, node := range s.NodesAt(sv.Peer) {
		if view := s.ServiceOf(node, sv.Name); view.Name != "" && view.Lock == nil {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// relaySteps shows the steps of the move at the holder. A holder of an older version reports none.
func (m *siteMove) relaySteps(ctx context.Context, id string) {
	tick := time.NewTicker(stepsEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		var steps []api.Step
		asking, cancel := context.WithTimeout(ctx, peers.SilentAfter)
		_ = m.Sites.Call(asking, m.s.Holder, "", callMoveSteps, id, &steps)
		cancel()
		for _, s := range steps {
			m.p(s)
		}
	}
}

// moveFor answers askHolder.
func (b *Handlers) moveFor(ctx context.Context, from site.Caller, q farMove) (moves.RemoteOutcome, error) {
	s, err := b.mover.SharedWith(from.Site, q.Request.Service)
	if err != nil {
		return moves.RemoteOutcome{}, err
	}
	if s.State == api.SiteAway {
		return moves.RemoteOutcome{}, &site.Refused{Why: "neither site owns the service", Do: "hanode status shows the command that starts it"}
	}
	m := siteMove{Handlers: b, verb: q.Verb, r: q.Request, s: s}
	m.r.Who, m.r.Via = m.r.Who+" at "+from.Site, ""
	if q.ID != "" {
		var cancel func()
		ctx, cancel = context.WithCancel(ctx)
		asked := &askedMove{abandoned: time.AfterFunc(abandonedAfter, cancel)}
		b.asked.Store(q.ID, asked)
		defer func() { b.asked.Delete(q.ID); asked.abandoned.Stop(); cancel() }()
		m.p = func(s api.Step) {
			asked.mu.Lock()
			defer asked.mu.Unlock()
			asked.steps = append(asked.steps, s)
		}
	}
	return moves.RemoteOutcomeOf(m.route(ctx)), nil
}

// stepsFor answers relaySteps with the steps since its last call.
func (b *Handlers) stepsFor(_ context.Context, _ site.Caller, id string) ([]api.Step, error) {
	found, ok := b.asked.Load(id)
	if !ok {
		return nil, errors.New("that move is not in progress on this node")
	}
	asked := found.(*askedMove)
	asked.abandoned.Reset(abandonedAfter)
	asked.mu.Lock()
	defer asked.mu.Unlock()
	steps := asked.steps
	asked.steps = nil
	return steps, nil
}
