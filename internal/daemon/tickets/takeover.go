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
	names := read(k, func(c *decide.Core) (unserved []string) {
		st := c.State()
		for i := range st.Services {
			if s := &st.Services[i]; !s.Stopped && st.NeverServed(s) {
				unserved = append(unserved, s.Name)
			}
		}
		return unserved
	})
	for _, e := range errands {
		for _, q := range e.Questions {
			if e.Site != "" && !q.Holds && (q.Word.Automatic || q.Word.Heir != "") {
				names = append(names, q.Service)
			}
		}
	}
	for _, name := range names {
		switch v, err := k.look(name); {
		case err != nil:
		case v.due():
			k.attempt(ctx, v, k.seize)
		case v.arriving():
			k.attempt(ctx, v, k.resume)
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

// arriving reports whether the service has left one site and has not been granted at the other.
func (v *view) arriving() bool {
	return v.Heir != "" || v.Phase == ticket.Here && v.unused && v.resting == ""
}

// resume gives a move time to complete, and then calls Config.Resume (T18). The heir is the first to try.
func (k *Keeper) resume(ctx context.Context, v *view) error {
	term, wait := v.Term, 2*heirWaits
	if v.Heir == v.self {
		wait = heirWaits
	}
	waiting, cancel := k.env.WithTimeout(ctx, wait)
	defer cancel()
	if _, err := k.await(waiting, v.name, func(v *view) bool { return v.Term != term || !v.arriving() }); err == nil || ctx.Err() != nil {
		return nil
	}
	if err := k.cfg.Resume(ctx, v.name); err != nil {
		k.cfg.Log.Warn("cannot resume an interrupted site switchover", "service", v.unit(), "err", err)
	}
	return nil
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
		if d.Lost, d.Values = LostWithoutVolumes(v.name, v.Other), UnknownLossValue(); replicated {
			loss += v.spec.ImageCache() // max_loss limits only the replication lag
			d.Lost = LostSpan(fmt.Sprintf("%s of writes at %s", loss, v.Other), v.spec.ImageCache())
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

// LostWithoutVolumes is the loss when a service without volumes is taken from an unreachable site.
func LostWithoutVolumes(service, site string) string {
	return fmt.Sprintf("unknown, because %s has no volumes in the last spec received from %s. Any data that it has stored there, "+
		"including on a volume added since, was not replicated by hanode", service, site)
}

// UnknownLossValue is how a decision records a loss whose span is unknown.
func UnknownLossValue() map[string]string { return map[string]string{"possible_loss_ms": "-1"} }

func (k *Keeper) decision(v *view, kind, because string, words ...any) *state.Decision {
	own := read(k, func(c *decide.Core) string { return membership.SiteOf(c.State()) })
	return &state.Decision{Kind: kind, Service: v.name, From: v.Other, To: own, OrderedBy: "policy", Outcome: "done",
		Sentence: fmt.Sprintf("%s took over %s because %s", own, v.name, fmt.Sprintf(because, words...))}
}
