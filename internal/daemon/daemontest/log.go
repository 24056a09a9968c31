package daemontest

import (
	"cmp"
	"context"
	"slices"

	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
)

type fault struct {
	outcome state.Outcome
	err     error
}

// Apply applies a command as part of the setup, and fails the test if it is refused. Commands does not list it.
func (c *Cluster) Apply(cmd *state.Command) state.Outcome {
	c.t.Helper()
	cmd.At = cmp.Or(cmd.At, wall())
	out, err := c.apply(cmd, false)
	if err = cmp.Or(err, out.Err()); err != nil {
		c.t.Fatalf("cannot apply the command: %v", err)
	}
	return out
}

func (c *Cluster) apply(cmd *state.Command, record bool) (out state.Outcome, err error) {
	logged, err := state.Decode(cmd.Encode())
	if err != nil {
		return out, err
	}
	c.Edit(func(st *state.State) {
		c.index++
		if out, err = st.Apply(c.index, logged); record && err == nil && out.Err() == nil {
			c.commands = append(c.commands, logged)
		}
	})
	return out, err
}

// Commit is the member's Commit: a refusal is in the outcome. Handlers use Commits, which turns it into an error.
// Without a quorum, it returns context.DeadlineExceeded at once.
func (c *Cluster) Commit(ctx context.Context, cmd *state.Command) (state.Outcome, error) {
	c.mu.Lock()
	c.attempts++
	f, faulty := c.faults[c.attempts]
	react := c.onCommit
	c.mu.Unlock()
	if faulty {
		return f.outcome, f.err
	}
	s := c.Snapshot()
	if _, _, _, quorum := s.Quorum(); !quorum || ctx.Err() != nil {
		return state.Outcome{Result: lock.Unknown}, cmp.Or(s.Err(), ctx.Err(), context.DeadlineExceeded)
	}
	cmd.At = wall()
	out, err := c.apply(cmd, true)
	if react != nil && err == nil && out.Err() == nil {
		react(cmd)
	}
	return out, err
}

// CommitSettled is the same as Commit.
func (c *Cluster) CommitSettled(ctx context.Context, cmd *state.Command) (state.Outcome, error) {
	return c.Commit(ctx, cmd)
}

// Commands returns the commands that Commit has accepted, in order.
func (c *Cluster) Commands() []*state.Command {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.commands)
}

// FailCommit makes the nth commit from now, counted from 1, return err. Commits keeps only the text of err.
func (c *Cluster) FailCommit(n int, err error) {
	c.inject(n, fault{state.Outcome{Result: lock.Unknown}, err})
}

// RefuseCommit makes the log refuse the nth commit from now with a conflict.
func (c *Cluster) RefuseCommit(n int, why string) {
	c.inject(n, fault{outcome: state.Outcome{Result: lock.Conflict, Text: why}})
}

func (c *Cluster) inject(n int, f fault) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.faults[c.attempts+n] = f
}

// OnCommit has react called with each accepted command before Commit returns. It may call the cluster.
func (c *Cluster) OnCommit(react func(*state.Command)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.onCommit = react
}

// Wait implements snapshot.News. Every change of the cluster counts as a log entry.
func (c *Cluster) Wait(ctx context.Context, done func() bool) bool {
	for {
		c.mu.Lock()
		changed := c.changed
		c.mu.Unlock()
		if ok, stopped := done(), c.Stopped(); ok || stopped {
			return !stopped
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// Stopped reports whether Stop was called.
func (c *Cluster) Stopped() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stopped != nil
}

// Reached implements snapshot.News.
func (c *Cluster) Reached(index uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.index >= index
}

// WaitJoined returns when the state admits incarnation 1 of this member, as it does from the start.
func (c *Cluster) WaitJoined(ctx context.Context) error {
	if c.Wait(ctx, func() bool { return c.Snapshot().Joined() }) {
		return nil
	}
	return cmp.Or(c.Snapshot().Err(), ctx.Err())
}
