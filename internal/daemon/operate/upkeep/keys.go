package upkeep

import (
	"context"
	"crypto/rand"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/membership"
)

// KeyRotate changes the key of gossip in three steps, each of which every member has followed before the next.
func (b *Handlers) KeyRotate(ctx context.Context, r api.KeyRequest, p api.Progress) (*api.Outcome, error) {
	if err := b.Commits.CheckBase(ctx, r.Order); err != nil {
		return nil, err
	}
	steps := []struct{ step, text string }{{state.KeyAdd, "all members accept the new key"}, {state.KeyUse, "all members encrypt with the new key"}, {state.KeyDrop, "all members stop accepting the old key"}}
	if r.Plan {
		pl := &api.Plan{Order: "key rotate", ExpectedMs: api.Ms(2 * membership.KeysFollow), Risk: api.NoReplicaAffected}
		for i, s := range steps {
			step := api.Step{N: i + 1, Of: len(steps), Text: s.text}
			if i < len(steps)-1 {
				step.Text, step.TookMs = s.text+" (fixed wait)", api.Ms(membership.KeysFollow)
			}
			pl.Steps = append(pl.Steps, step)
		}
		return &api.Outcome{Plan: b.Commits.Based(pl)}, nil
	}
	have := slices.Clone(b.Cluster.Snapshot().State().GossipKeys)
	if len(have) > 1 { // an earlier change was left half-way: what is in use stays
		if _, err := b.Commits.Commit(ctx, commit.Signed(r.Order, &state.Command{KeyChange: &state.KeyChange{Step: state.KeyDrop, Key: have[0].Key}})); err != nil {
			return nil, err
		}
	}
	key := make([]byte, 32)
	rand.Read(key)
	began := time.Now()
	var last state.Outcome
	for i, s := range steps {
		cmd := &state.Command{KeyChange: &state.KeyChange{Step: s.step, Key: key}}
		if i == len(steps)-1 {
			cmd.Decision = &state.Decision{Kind: "key", OrderedBy: r.Who, Reason: r.Reason, Outcome: "done", Sentence: "the gossip key was rotated by " + r.Who}
		}
		var err error
		if last, err = b.Commits.Commit(ctx, commit.Signed(r.Order, cmd)); err != nil {
			return nil, err
		}
		if i < len(steps)-1 {
			if p != nil {
				p(api.Step{N: i + 1, Of: len(steps), Text: s.text, AtMs: api.Ms(time.Since(began)), State: "waiting"})
			}
			select {
			case <-time.After(membership.KeysFollow):
			case <-ctx.Done():
				return nil, &api.Error{Code: api.CodeTimeout, What: "the key rotation is incomplete", Why: "a rotation takes " + human.Duration(2*membership.KeysFollow), Do: "run hanode key rotate again"}
			}
		}
	}
	return &api.Outcome{Decision: api.DecisionID(last.Decision), Text: "the gossip key was rotated", OutageMs: api.Ms(-time.Millisecond), ReadyMs: api.Ms(-time.Millisecond), TookMs: api.Ms(time.Since(began)), Next: []string{"hanode status"}}, nil
}
