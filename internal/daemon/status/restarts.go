package status

import (
	"context"
	"reflect"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/internal/api"
)

// needsRestart reports whether a service has to be restarted to get from one spec to another. Either may be nil.
func needsRestart(inUse, wanted *cluster.ServiceSpec) bool {
	return inUse != nil && wanted != nil && !reflect.DeepEqual(inUse, wanted) && service.EffectOf(inUse, wanted, true) != service.TakesOver
}

// restartingNode returns a node that a goal of Wait depends on and that does not run the service with this version of the spec yet, or "".
// It asks the nodes, because their heartbeats may predate the change. A node that does not answer is judged by its heartbeats alone.
func (b *Reporter) restartingNode(ctx context.Context, v *api.Service, goal string, version uint64) string {
	if v.State != api.StateActive || goal == api.WaitRemoteInSync {
		return ""
	}
	for _, node := range v.Nodes {
		serves := node == v.Active || slices.Contains(v.ServedBy, node)
		if !serves && (node != v.Standby || goal == api.WaitActive) {
			continue
		}
		for range 2 { // a status reads the state before the spec in use, so a single one can miss a restart that begins in between
			st := b.localStatusOf(ctx, node)
			if st == nil && ctx.Err() != nil {
				return node
			}
			if st == nil {
				break
			}
			there := st.Service(v.Name)
			if st.Cluster.SpecVersion < version || there == nil || there.RestartPending || serves && there.State != api.StateActive {
				return node
			}
		}
	}
	return ""
}

// localStatusOf is StatusOf for any node, including this one.
func (b *Reporter) localStatusOf(ctx context.Context, node string) *api.Status {
	if node != b.Self {
		return b.StatusOf(ctx, node)
	}
	st, _ := b.Status(ctx, api.StatusQuery{Local: true}) // nil if the daemon is stopping
	return st
}
