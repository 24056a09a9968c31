package data

import (
	"testing"

	"github.com/hanode/hanode/cluster"
)

func TestADaemonIsNotStoppedForACopyThatIsCatchingUpUnlessAnotherIsWhole(t *testing.T) {
	resyncs := cluster.Copy{Member: 2, Connected: true, State: "resync"}
	for name, c := range map[string]struct {
		others []cluster.Copy
		inSync cluster.MemberSet
		want   cluster.MemberNo
	}{
		"a resync":                      {[]cluster.Copy{resyncs}, cluster.SetOf(1), 2},
		"a third node has everything":   {[]cluster.Copy{resyncs, {Member: 3, Connected: true}}, cluster.SetOf(1, 3), 0},
		"the other is away":             {[]cluster.Copy{{Member: 2}}, cluster.SetOf(1), 0},
		"the other has a full disk":     {[]cluster.Copy{{Member: 2, Connected: true, Why: "no room"}}, cluster.SetOf(1), 0},
		"one is away, another resyncs":  {[]cluster.Copy{{Member: 3}, resyncs}, cluster.SetOf(1), 2},
		"there is no other copy at all": {nil, cluster.SetOf(1), 0},
	} {
		if r, coming := comingCopy(c.others, c.inSync); r.Member != c.want || coming != (c.want != 0) {
			t.Errorf("%s: %+v, %v", name, r, coming)
		}
	}
}
