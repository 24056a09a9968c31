package members

import (
	"context"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
)

// TransferLeader hands the leadership over. The leader does it if it is this member; one that another node holds is asked for there; and what a witness holds,
// which takes no orders, the member that shall lead takes by becoming a candidate, as it does when a leader has gone silent.
func (b *Handlers) TransferLeader(ctx context.Context, r api.LeaderRequest, p api.Progress) (*api.Outcome, error) {
	if err := b.Commits.CheckBase(ctx, r.Order); err != nil {
		return nil, err
	}
	target, leads := "", ""
	var leader, to state.Member
	c := b.Cluster.Snapshot()
	if m := c.State().MemberByName(r.To); m != nil && c.State().Group.IsVoter(m.No) {
		target, to = m.ServerID(), *m
	}
	if m := c.State().Member(c.Leader()); m != nil {
		leader, leads = *m, m.Name
	}
	_, mine, _ := b.Raft.Leader()
	switch {
	case target == "":
		return nil, api.Errorf(api.CodeNotFound, "%s is not a voting member; see hanode member list", r.To)
	case leads == "" && !mine:
		return nil, api.Errorf(api.CodeNoQuorum, "the cluster currently has no leader; see hanode status")
	case leads == r.To:
		return &api.Outcome{Text: r.To + " is already the leader", Next: []string{"hanode leader"}}, nil
	case r.Plan:
		return &api.Outcome{Plan: b.Commits.Based(&api.Plan{Order: "leader, " + leads + " to " + r.To, Steps: []api.Step{{N: 1, Of: 1, Text: "transfer leadership to " + r.To}}, Risk: api.NoReplicaAffected})}, nil
	case mine:
		if err := b.Raft.TransferTo(ctx, target); err != nil {
			return nil, api.Errorf(api.CodeFailed, "%v", err)
		}
	case leader.Role == cluster.RoleWitness && r.To == b.Self:
		// A witness takes no orders: whoever is to lead makes itself a candidate.
		if err := b.Raft.Kick(); err != nil {
			return nil, api.Errorf(api.CodeFailed, "%v", err)
		}
		return b.led(ctx, r, p, true)
	case r.Via != "":
		return nil, api.Errorf(api.CodeFailed, "the leader has just changed; check hanode leader and try again")
	default:
		if leader.Role == cluster.RoleWitness {
			leader = to
		}
		c := b.Peers.Forward(&leader)
		defer c.Close()
		return api.OpTransferLeader.Call(ctx, c, r, p)
	}
	return b.led(ctx, r, p, false)
}

// leadsWithin is how long a member that is to lead may need for it: some elections of the slowest profile.
const leadsWithin = 20 * time.Second

// electAgainAfter is the pause between this node's elections against a witness.
const electAgainAfter = 2 * time.Second

// led waits until the member leads, and records who ordered it. If this node is a candidate, it loses an election
// while it is missing the last log entry, and then starts another one.
func (b *Handlers) led(ctx context.Context, r api.LeaderRequest, p api.Progress, candidate bool) (*api.Outcome, error) {
	elected := time.Now()
	if err := b.Reporter.Until(ctx, leadsWithin, p, func(st *api.Status) (bool, string) {
		if leader := st.Cluster.Leader; candidate && leader != "" && leader != r.To && time.Since(elected) >= electAgainAfter {
			elected = time.Now()
			_ = b.Raft.Kick() // the timeout reports a lasting failure
		}
		return st.Cluster.Leader == r.To, "waiting for " + r.To + " to become the leader"
	}); err != nil {
		return nil, err
	}
	return b.Commits.CommitOne(ctx, api.Order{Who: r.Who, Reason: r.Reason}, "leader", "transfer leadership to "+r.To, r.To+" was made the leader by "+r.Who, r.To+" is now the leader", &state.Command{})
}
