package tickets

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/daemon/member"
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
	t := k.takeovers[v.name]
	if t == nil {
		t = new(takeover)
		k.takeovers[v.name] = t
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
			delete(k.takeovers, v.name)
			return
		}
		if t.whyNot == "" {
			k.cfg.Log.Warn("automatic failover to this site is not possible", "service", v.name, "why", err)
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
	d := k.decision(v, "site-switchover", "%s had started a switchover to %s, but the final step of that command did not arrive", v.Other, v.self)
	d.Lost = "nothing acknowledged"
	_, err := k.Take(ctx, Order{Service: v.name, Who: d.OrderedBy, Decision: d}, v.self, Basis{Released: &word})
	return err
}

// seize takes a service over whose holder's time has run out (T9).
func (k *Keeper) seize(ctx context.Context, v *view) error {
	switch last := time.UnixMilli(v.move.SeizedAt); {
	case v.spec.SiteFailover != "automatic":
		return errors.New("the spec at this site does not enable automatic site failover")
	case v.resting != "":
		return fmt.Errorf("the service is %s at this site", v.resting)
	case k.env.Wall().Sub(last) < ticket.SeizeOnceIn:
		return fmt.Errorf("the last automatic site failover was at %s, and only one per day is allowed", last.Format(time.DateTime))
	}
	// A vote keeps the holder out, so it is asked for only when it is likely to be used.
	heard := v.agent.Arbiter
	if _, _, err := k.candidate(ctx, v, heard.Silent+v.now.Sub(heard.At)); err != nil {
		return err
	}
	vote, err := k.askOne(ctx, v, ticket.Vote)
	if err != nil {
		return errors.New("the arbiter is unreachable")
	}
	if !vote.Yes {
		return errChanged
	}
	node, loss, err := k.candidate(ctx, v, vote.Silent)
	if err != nil {
		return err
	}
	d := k.decision(v, "site-failover", "the arbiter had no contact with %s for %s, and the replica on %s was within max_loss (%s)",
		v.Other, vote.Silent.Round(100*time.Millisecond), node, v.spec.MaxLoss)
	d.Lost = fmt.Sprintf("at most the last %s of writes at %s", loss, v.Other)
	d.Values = map[string]string{"possible_loss_ms": strconv.FormatInt(loss.Milliseconds(), 10)}
	d.Steps = []state.Step{
		{Kind: state.StepLastSeen, What: "last heartbeat from " + v.Other, Who: "arbiter"},
		{Us: vote.Silent.Microseconds(), Kind: state.StepUnreachable, What: v.Other + " is unreachable", Who: "arbiter"},
	}
	_, err = k.commit(ctx, Order{Service: v.name, Who: d.OrderedBy, Decision: d}, v, ticket.Command{Op: ticket.Seize, Node: k.runOf(node)})
	return err
}

// candidate names the node that may take over from a holder that has been silent for so long.
func (k *Keeper) candidate(ctx context.Context, v *view, silent time.Duration) (node string, loss time.Duration, err error) {
	ctx, cancel := k.env.WithTimeout(ctx, callWithin)
	defer cancel()
	node, age, whyNot := k.cfg.Candidate(ctx, v.name)
	if whyNot != "" {
		return "", 0, errors.New(whyNot)
	}
	const unit = 100 * time.Millisecond
	if loss = (ticket.PossibleLoss(age, silent) + unit - 1).Truncate(unit); loss > v.spec.MaxLoss {
		return "", 0, fmt.Errorf("the replica on %s may be missing %s of writes, which exceeds max_loss (%s)", node, loss, v.spec.MaxLoss)
	}
	return node, loss, nil
}

func (k *Keeper) decision(v *view, kind, because string, words ...any) *state.Decision {
	own := read(k, func(c *decide.Core) string { return member.SiteOf(c.State()) })
	return &state.Decision{Kind: kind, Service: v.name, From: v.Other, To: own, OrderedBy: "policy", Outcome: "done",
		Sentence: fmt.Sprintf("%s took over %s because %s", own, v.name, fmt.Sprintf(because, words...))}
}
