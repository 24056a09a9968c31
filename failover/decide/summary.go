package decide

import (
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/failover/plan"
)

// Summary is the cluster's status as one member's core sees it. hanode simulate builds its simulated
// cluster from the summary of a real member, and then requires the simulated member to return the same one.
type Summary struct {
	Self        cluster.MemberNo      `json:"self"`
	Leader      cluster.MemberNo      `json:"leader"`
	Quorum      bool                  `json:"quorum"`
	Unreachable cluster.MemberSet     `json:"unreachable"` // by every member that this one can ask
	Partitions  [][2]cluster.MemberNo `json:"partitions"`  // pairs of reachable members that cannot communicate directly
	Services    []ServiceSummary      `json:"services"`

	LeaderUp time.Duration `json:"leader_up,omitempty"` // the leader has been running for at least this long
}

// ServiceSummary is one service in a Summary.
type ServiceSummary struct {
	Name    string            `json:"name"`
	Active  cluster.MemberNo  `json:"active"` // 0: no reachable node has the lease
	Epoch   cluster.Epoch     `json:"epoch"`
	InSync  cluster.MemberSet `json:"in_sync"`
	Sticky  bool              `json:"sticky"`
	Held    bool              `json:"held"`
	Stopped bool              `json:"stopped"`
	Moving  bool              `json:"moving"`

	// What the nodes report about the service. A node that has not reported is in none of the sets.
	Ready      cluster.MemberSet `json:"ready"`
	Unhealthy  cluster.MemberSet `json:"unhealthy"`
	FenceDoubt cluster.MemberSet `json:"fence_doubt"`
	Unusable   cluster.MemberSet `json:"unusable,omitempty"` // the replica cannot be opened, or is distrusted
	Durable    []lock.Durable    `json:"durable,omitempty"`  // after a power loss of all replicas

	VerifyFailed cluster.MemberSet `json:"verify_failed,omitempty"`

	// What happens if the active node fails. Both are empty without an active node.
	Fate    plan.Fate `json:"fate"`
	Outlook string    `json:"outlook"`
}

// Summarize returns the status as this member sees it now.
func (c *Core) Summarize(now cluster.Instant, wall int64) Summary {
	view := c.View(now, wall)
	_, _, _, quorum := c.Quorum()
	out := Summary{Self: c.self, Leader: c.leader, Quorum: quorum, LeaderUp: c.now.Sub(max(c.started, c.peers[c.leader].run))}
	for _, m := range view.Members {
		if view.Silent(m.No) {
			out.Unreachable = out.Unreachable.With(m.No)
			continue
		}
		for _, other := range m.Cut.List() {
			if other > m.No && !view.Silent(other) {
				out.Partitions = append(out.Partitions, [2]cluster.MemberNo{m.No, other})
			}
		}
	}
	for i := range c.st.Services {
		s := &c.st.Services[i]
		look, ok := c.Look(view, s.No)
		if !ok {
			continue
		}
		l, facts := &s.Lock, look.Facts
		one := ServiceSummary{Name: s.Name, Epoch: l.Epoch, InSync: l.InSync, Sticky: l.Sticky, Held: l.Held, Stopped: s.Stopped, Moving: c.find(s.No).order != nil && !facts.Released, Durable: facts.Durable}
		for _, m := range view.Members {
			r := facts.Reports[m.No]
			if r.Ready {
				one.Ready = one.Ready.With(m.No)
			}
			if r.Unhealthy {
				one.Unhealthy = one.Unhealthy.With(m.No)
			}
			if r.Replica == cluster.ReplicaFailed || r.Replica == cluster.ReplicaDistrusted {
				one.Unusable = one.Unusable.With(m.No)
			}
			if r.VerifyFailed {
				one.VerifyFailed = one.VerifyFailed.With(m.No)
			}
			if r.FenceDoubt {
				one.FenceDoubt = one.FenceDoubt.With(m.No)
			}
		}
		if look.Active != 0 {
			one.Active, one.Fate, one.Outlook = look.Active, look.Outlook.Fate, look.Outlook.Text
		}
		out.Services = append(out.Services, one)
	}
	return out
}
