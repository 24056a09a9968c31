package plan

import (
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
)

// In each case, a has released the service for a restart, and b is in sync.
func TestAGrantDependsOnTheStateOfTheReplica(t *testing.T) {
	for name, c := range map[string]struct {
		state                   cluster.ReplicaState
		logged, manual, unknown bool
		behind                  cluster.Epoch
		to, awaited             cluster.MemberNo
	}{
		"open":                     {state: cluster.ReplicaOpen, to: a},
		"open before the tenure":   {state: cluster.ReplicaOpen, behind: 1, awaited: a},
		"closed":                   {state: cluster.ReplicaClosed, awaited: a},
		"not reported":             {unknown: true, awaited: a},
		"failed":                   {state: cluster.ReplicaFailed, to: b},
		"failed, manual":           {state: cluster.ReplicaFailed, manual: true},
		"remount not yet recorded": {state: cluster.ReplicaRemounted, awaited: a},
		"remounted":                {state: cluster.ReplicaRemounted, logged: true, to: b},
		"remounted, manual":        {state: cluster.ReplicaRemounted, logged: true, manual: true},
	} {
		v, s := scene(w)
		s.Lock.Data, s.AllReport, s.Spec.Volumes = true, true, []cluster.VolumeSpec{{Mode: "sync"}}
		s.Released, s.Kind, s.Target, s.By = true, "restart", a, "policy"
		if s.Reports[a] = (Report{Epoch: s.Lock.Epoch - c.behind, Serving: true, Replica: c.state}); c.unknown {
			delete(s.Reports, a)
		}
		if c.logged {
			s.Lock.Remount(v.Group, lock.Remount{Epoch: s.Lock.Epoch, Gen: s.Lock.Gen, Node: s.Lock.Holder})
		}
		if c.manual {
			s.Spec.Failover = "manual"
		}
		if d := v.Decide(s); d.To.Node != c.to || d.Awaited != c.awaited || d.Blocked != c.manual || (d.Kind == "failover") != (c.to == b) {
			t.Errorf("%s: %+v", name, d)
		}
		if v.HolderVerified(s) != (c.to == a) {
			t.Errorf("%s: HolderVerified is %v", name, v.HolderVerified(s))
		}
	}
}
