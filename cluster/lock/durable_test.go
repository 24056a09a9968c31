package lock

import (
	"testing"

	"github.com/hanode/hanode/cluster"
)

func TestTheInSyncSetOfADatabaseAfterAGrant(t *testing.T) {
	g := &Group{Admitted: []Admission{{}, {Inc: 2, Boot: cluster.BootID{1}}, {Inc: 2, Boot: cluster.BootID{2}}}}
	a, b, both := Holder{1, 2}, Holder{2, 2}, cluster.SetOf(1, 2)
	for name, c := range map[string]struct {
		to             Holder
		sticky, forced bool
		want           cluster.MemberSet
	}{
		"to the rebooted standby": {to: b, want: cluster.SetOf(2)},
		"to the rebooted holder":  {to: a, want: both},
		"while sticky":            {to: a, sticky: true, want: cluster.SetOf(1)},
		"by force":                {to: a, forced: true, want: cluster.SetOf(1)},
	} {
		s := Service{Data: true, Durable: true, Epoch: 1, Holder: Holder{1, 1}, Eligible: both, InSync: both, Sticky: c.sticky, Boots: []MemberBoot{{Node: 1}, {Node: 2}}}
		grant, result := Grant{Epoch: 1, To: c.to, Promises: []Promise{a}}, Accepted
		if c.forced {
			result = s.Force(g, ForceGrant{Grant: grant})
		} else {
			result = s.Grant(g, grant)
		}
		if result != Accepted || s.InSync != c.want || s.AllRebooted(g) {
			t.Errorf("%s: %v, in sync %v", name, result, s.InSync.List())
		}
	}
}
