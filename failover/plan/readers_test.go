package plan

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
)

func TestReadersLeaveThePrimaryAndOutdatedReplicas(t *testing.T) {
	both, ready := cluster.SetOf(a, b), Report{Ready: true}
	for name, c := range map[string]struct {
		primary  cluster.MemberNo
		inSync   cluster.MemberSet
		other    Report
		outdated string
		moves    bool
	}{
		"on a current standby":                  {b, both, ready, "", false},
		"on an outdated standby":                {b, cluster.SetOf(b), ready, "it lags", true},
		"no node is current":                    {0, both, Report{Unhealthy: true}, "it lags", false},
		"on the primary":                        {a, both, ready, "", true},
		"the standby lags":                      {a, both, Report{Unhealthy: true}, "", false},
		"the standby has just been the primary": {a, cluster.SetOf(a), ready, "", false},
		"the standby has just had the readers":  {a, both, Report{Ready: true, Serving: true}, "", false},
	} {
		v, s := scene(a)
		_, db := neighbours(v)
		db.Active, db.Facts = c.primary, &Service{Lock: &lock.Service{InSync: c.inSync}}
		s.Spec.Readers, s.Spec.Failover, s.Reports[b] = &cluster.ReadersSpec{Database: "db"}, "manual", c.other
		if to, kind, _ := v.Leave(s, Active{Outdated: c.outdated}); (to != nil) != c.moves || c.moves && (to.No != b || kind != "failback") {
			t.Errorf("%s: %s to %+v", name, kind, to)
		}
	}
}

func TestAMoveOfReadersWaitsForAStandbyThatHasJustJoined(t *testing.T) {
	for inSync, soon := range map[cluster.MemberSet]bool{cluster.SetOf(a, b): true, cluster.SetOf(a): false} {
		v, s := scene(a)
		_, db := neighbours(v)
		db.Active, db.Facts = a, &Service{Lock: &lock.Service{InSync: inSync}}
		s.Spec.Readers, s.Reports[b] = &cluster.ReadersSpec{Database: "db"}, Report{Unhealthy: true}
		if _, r := v.Switchover(s, ""); r == nil || r.Soon != soon || !strings.Contains(r.Why, "current replica of db") {
			t.Errorf("in sync %v: %+v", inSync, r)
		}
	}
}
