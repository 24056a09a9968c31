package admit

import (
	"fmt"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// SpecChanges refuses to change a service that is pinned to an unreachable node. That node would keep the addresses and resources of
// the old spec, which a later spec could give to another service. The node list may change, so that the service can be forced elsewhere.
func SpecChanges(c *snapshot.Snapshot, next *cluster.Spec) error {
	st := c.State()
	if !slices.ContainsFunc(st.Services, func(s state.Service) bool { return MayRunAlone(c, &s) }) {
		return nil
	}
	for _, d := range spec.Diff(st.Compiled(), next) {
		if s := st.ServiceByName(d.Service); s != nil && d.Block() != "nodes" && MayRunAlone(c, s) {
			holder := st.MemberName(s.Lock.Holder.Node)
			return api.Refusal("apply refused", fmt.Sprintf("%s is pinned to %s, which is unreachable and may still be running it with the old spec", s.Name, holder),
				fmt.Sprintf("leave %s unchanged until %s is back, or first take it over as hanode status shows", s.Name, holder))
		}
	}
	return nil
}
