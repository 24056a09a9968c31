package verification

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/verify"
)

// checkSlack is the time to reach a node, in addition to the timeout of its check.
const checkSlack = 3 * time.Second

// checkReplication runs the standby checks of programs that replicate their own data on the targets of planned moves. The
// scheduled runs are not enough, because they tolerate several failures and may be paused.
func (v *Verifier) checkReplication(ctx context.Context, what string, f *verify.Facts, moves []inventory.Move) error {
	var runs errgroup.Group
	runs.SetLimit(probesAtOnce)
	for _, m := range moves {
		spec, now := f.Spec.Service(m.Service), f.Status.Service(m.Service)
		// Such a check cannot pass while the primary is down. The planner then decides by the standby's earlier readiness.
		if !plan.KeepsOwnState(spec) || !slices.Contains(spec.Nodes, m.To) || now != nil && now.State != api.StateActive {
			continue
		}
		if to := v.Cluster.Snapshot().State().MemberByName(m.To); to == nil || to.Level < cluster.LevelEvidence {
			continue // an older version would run the check in the active role
		}
		for _, k := range spec.Checks {
			if !plan.TestsStandby(&k, spec.VIPs) {
				continue
			}
			runs.Go(func() error {
				if err := v.runCheck(ctx, m, &k); err != nil {
					return api.Refusal(what+" refused", m.To+" may be missing writes of "+m.Service+": "+api.AsError(err).What,
						"try again when the check "+k.Name+" passes on "+m.To+". To move anyway and risk losing those writes, add --skip-verify")
				}
				return nil
			})
		}
	}
	return runs.Wait()
}

func (v *Verifier) runCheck(ctx context.Context, m inventory.Move, k *cluster.CheckSpec) error {
	target := v.API
	if m.To != v.Self {
		c, err := v.Peers.Peer(m.To)
		if err != nil {
			return err
		}
		defer c.Close()
		target = c
	}
	ctx, cancel := context.WithTimeout(ctx, k.Timeout+checkSlack)
	defer cancel()
	_, err := api.OpCheck.Get(ctx, target, api.CheckRequest{Order: api.Order{Who: "policy"}, Service: m.Service, Check: k.Name, Action: api.CheckRun, Local: true})
	return err
}
