package tickets

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/daemon/membership"
)

// heirWaits is how long the heir of a released ticket waits for the order that completes the move.
const heirWaits = 3 * time.Second

// takeover is this node's attempt to take a service without an order.
type takeover struct {
	busy   bool
	whyNot string // the last attempt failed
}

// due says whether the arbiter would vote for this site.
func (v *view) due() bool {
	return v.Phase == ticket.Away && v.Mode == ticket.Automatic && v.agent.Arbiter.Due && v.agent.Arbiter.Lately(v.now)
}

// considerTakeovers begins the takeovers that are due. One that fails is tried in the next round.
func (k *Keeper) considerTakeovers(ctx context.Context, errands []decide.Errand) {
	for _, e := range errands {
		for _, q := range e.Questions {
			if e.Site == "" || q.Holds || !q.Word.Automatic && q.Word.Heir == "" {
				continue
			}
			switch v, err := k.look(q.Service); {
			case err != nil:
			case v.due():
				k.attempt(ctx, v, k.seize)
			case v.Phase == ticket.Away && v.Heir == v.self:
				k.attempt(ctx, v, k.inherit)
			}
		}
	}
}

func (k *Keeper) attempt(ctx context.Context, v *view, take func(context.Context, *view) error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	t := k.takeovers[v.unit()]
	if t == nil {
		t = new(takeover)
		k.takeovers[v.unit()] = t
	}
	if t.busy {
		return
	}
	t.busy = true
	k.tasks.run(func() {
		err := take(ctx, v)
		k.mu.Lock()
		defer k.mu.Unlock()
		if err == nil || errors.Is(err, errChanged) {
			delete(k.takeovers, v.unit())
			return
		}
		if t.whyNot == "" {
			k.cfg.Log.Warn("automatic failover to this site is not possible", "service", v.unit(), "why", err)
		}
		t.busy, t.whyNot = false, err.Error()
	})
}

// inherit completes a planned move whose order did not arrive.
func (k *Keeper) inherit(ctx context.Context, v *view) error {
	word := v.Word()
	waiting, cancel := k.env.WithTimeout(ctx, heirWaits)
	defer cancel()
	if _, err := k.await(waiting, v.name, func(v *view) bool { return v.Word() != word }); err == nil {
		return nil
	}
	views, err := k.lookAtGroup(v)
	if err != nil {
		return err
	}
	var parts []Part
	for _, v := range views {
		word := v.Word()
		switch {
		case v.Holds():
		case v.Phase != ticket.Away || v.Heir == "":
			return fmt.Errorf("%s has not reported that it released %s", v.Other, v.name)
		default:
			d := k.decision(v, "site-switchover", "%s had started a switchover to %s, but the final step of that command did not arrive", v.Other, v.Heir)
			d.Lost = "nothing acknowledged"
			parts = append(parts, Part{Order{Service: v.name, Who: d.OrderedBy, Decision: d}, v.Heir, Basis{Released: &word}})
		}
	}
	if len(parts) > 0 {
		_, err = k.TakeAll(ctx, parts)
	}
	return err
}

// seize takes a service over whose holder's time has run out (T9), together with its group.
func (k *Keeper) seize(ctx context.Context, due *view) error {
	views, err := k.lookAtGroup(due)
	if err != nil {
		return err
	}
	silent := time.Duration(math.MaxInt64)
	for _, v := range views {
		if err := k.maySeize(v); err != nil {
			return err
		}
		silent = min(silent, v.agent.Arbiter.Silent+v.now.Sub(v.agent.Arbiter.At))
	}
	// A vote keeps the holder out, so it is asked for only when it is likely to be used.
	if _, err := k.takeover(ctx, views, silent); err != nil {
		return err
	}
	vote, err := k.vote(ctx, views, ticket.Vote)
	if err != nil {
		return errors.New("the arbiter is unreachable")
	}
	if !vote.Yes {
		return errChanged
	}
	changes, err := k.takeover(ctx, views, vote.Silent)
	if err == nil {
		_, _, err = k.commit(ctx, changes...)
	}
	return err
}

func (k *Keeper) maySeize(v *view) error {
	switch last := time.UnixMilli(v.move.SeizedAt); {
	case v.spec.SiteFailover != "automatic":
		return errors.New("the spec at this site does not enable automatic site failover")
	case v.resting != "":
		return fmt.Errorf("the service is %s at this site", v.resting)
	case k.env.Wall().Sub(last) < ticket.SeizeOnceIn:
		return fmt.Errorf("the last automatic site failover was at %s, and only one per day is allowed", last.Format(time.DateTime))
	case !v.due():
		return fmt.Errorf("group %s fails over as a unit, and the arbiter does not allow an automatic failover of %s", v.unit(), v.name)
	}
	return nil
}

// takeover prepares the takeover from a holder that has been silent for so long. Each service has to be within its own max_loss.
func (k *Keeper) takeover(ctx context.Context, views []*view, silent time.Duration) (changes []change, _ error) {
	candidates, whyNot := k.candidates(ctx, views)
	if whyNot != "" {
		return nil, errors.New(whyNot)
	}
	const unit = 100 * time.Millisecond
	for i, v := range views {
		node, loss := candidates[i].Node, (ticket.PossibleLoss(candidates[i].Age, silent) + unit - 1).Truncate(unit)
		if loss > v.spec.MaxLoss {
			return nil, fmt.Errorf("the replica of %s on %s may be missing %s of writes, which exceeds max_loss (%s)", v.name, node, loss, v.spec.MaxLoss)
		}
		because := fmt.Sprintf("the arbiter had no contact with %s for %s", v.Other, human.Duration(silent))
		replicated := len(v.spec.Volumes) > 0 || loss > 0
		if replicated {
			because += fmt.Sprintf(", and the replica on %s was within max_loss (%s)", node, v.spec.MaxLoss)
		}
		d := k.decision(v, "site-failover", "%s", because)
		if d.Lost = "nothing"; replicated {
			d.Lost = fmt.Sprintf("at most the last %s of writes at %s", loss, v.Other)
			d.Values = map[string]string{"possible_loss_ms": strconv.FormatInt(loss.Milliseconds(), 10)}
		}
		d.Steps = []state.Step{
			{Kind: state.StepLastSeen, What: "last heartbeat from " + v.Other, Who: "arbiter"},
			{Us: silent.Microseconds(), Kind: state.StepUnreachable, What: v.Other + " is unreachable", Who: "arbiter"},
		}
		changes = append(changes, change{Order{Service: v.name, Who: d.OrderedBy, Decision: d}, v, ticket.Command{Op: ticket.Seize, Node: k.runOf(node)}})
	}
	return changes, nil
}

func (k *Keeper) decision(v *view, kind, because string, words ...any) *state.Decision {
	own := read(k, func(c *decide.Core) string { return membership.SiteOf(c.State()) })
	return &state.Decision{Kind: kind, Service: v.name, From: v.Other, To: own, OrderedBy: "policy", Outcome: "done",
		Sentence: fmt.Sprintf("%s took over %s because %s", own, v.name, fmt.Sprintf(because, words...))}
}
