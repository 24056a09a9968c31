package services

import (
	"cmp"
	"context"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/admit"
	"github.com/hanode/hanode/internal/daemon/commit"
)

// openWait is how long a start waits for a node to open files that have just been adopted or mounted.
const openWait = 10 * time.Second

// checkRestored refuses the first start after a restore while the node that the service starts from cannot open its data.
// That start could only fail, and would leave a node without data recorded as the active one.
func (b *Handlers) checkRestored(ctx context.Context, service string) error {
	st := b.Cluster.Snapshot().State()
	s := st.ServiceByName(service)
	if s == nil || !s.AwaitsFirstStart() || s.Lock.Ticket.Elsewhere() || s.Lock.InSync == 0 {
		return nil
	}
	node := st.MemberName(s.Lock.InSync.List()[0])
	_, err := commit.Persist(ctx, nil, func() (any, error) {
		inv := b.Replicas.Inventory(ctx, service)
		first := inv.Find(node)
		if first == nil || first.Reachable {
			return nil, nil
		}
		do := "start the service when " + node + " has opened its data (hanode volume status " + service + ")"
		if s.Lock.Durable {
			do = "restore the database on " + node + ", then start the service"
		}
		if !b.Peers.IsHeard(node) && node != b.Self {
			do += ". If that node is lost, run " + api.OpMemberReplace.Command(api.MemberRequest{Name: node}).String() + ", and provide the files on its replacement"
		}
		refusal := api.Refusal("start of "+service+" refused", cmp.Or(first.Why, node+" is unreachable"), do)
		if newest := inv.Newest(); newest != nil && newest.HasData && newest.Site == first.Site {
			refusal.Offer("to use the replica on "+newest.Node+" instead, first", admit.ForceCommand(service, newest.Node, ""))
		}
		return nil, commit.Passing(refusal, "the data on "+node, openWait)
	})
	return err
}

// addRestoreRisk states what the first start after a restore can lose. The backup does not know which node was active last.
func addRestoreRisk(plan *api.Plan, st *state.State, service string) {
	s, spec := st.ServiceByName(service), st.Compiled().Service(service)
	if s == nil || spec == nil || !s.AwaitsFirstStart() || s.Lock.Forced != 0 || s.Lock.InSync == 0 || len(spec.Nodes) < 2 {
		return
	}
	node := st.MemberName(s.Lock.InSync.List()[0])
	plan.Risk = api.Risk{Unknown: true, Verdict: api.RiskUnknown,
		Text: "unknown, because " + service + " starts from the data on " + node + ", and another node may have newer writes from before the restore"}
	plan.Warnings = append(plan.Warnings, "to start from another node's data, join that node and first run "+admit.ForceCommand(service, "NODE", "").String())
}
