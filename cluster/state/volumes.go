package state

import (
	"fmt"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
)

// degradeForVolumes leaves only the holder in sync for each service whose set of volumes the next spec changes. An added volume may
// already have files on the holder, which no other replica has (D16).
func (s *State) degradeForVolumes(next *cluster.Spec) {
	if s.FeatureLevel < KnowsMachines {
		return
	}
	for i := range s.Services {
		v := &s.Services[i]
		v.Lock.Heir = 0 // T17 was decided for the volumes and modes of the old spec
		if l := &v.Lock; cluster.ChangesInSync(s.compiled.Service(v.Name), next.Service(v.Name)) && l.Holder.Node != 0 && l.InSync.Has(l.Holder.Node) {
			l.Degrade(lock.Degrade{Epoch: l.Epoch, Gen: l.Gen, Out: l.InSync})
		}
	}
}

// WhyDatabaseSplits returns why a spec would let several copies of a database serve without their replication block, or "".
func (s *State) WhyDatabaseSplits(next *cluster.Spec) string {
	for i := range s.Services {
		v := &s.Services[i]
		is := next.Service(v.Name)
		if !v.Lock.Durable || is == nil || is.Replication != nil || v.Lock.Holder.Node == 0 {
			continue
		}
		if primary := s.MemberName(v.Lock.Holder.Node); !slices.Equal(is.Nodes, []string{primary}) {
			return fmt.Sprintf(`without its replication block, %s could fail over to an outdated database; to remove the block, also set nodes = [%q]`, v.Name, primary)
		}
	}
	return ""
}
