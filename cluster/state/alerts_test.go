package state

import (
	"slices"
	"testing"

	"github.com/hanode/hanode/cluster"
)

func TestARecreatedAlertNoLongerCombines(t *testing.T) {
	s := &State{FeatureLevel: cluster.LevelEvidence, Combining: []string{"pager", "chat"}}
	for _, alerts := range [][]cluster.AlertSpec{{{Name: "pager"}}, {{Name: "pager"}, {Name: "chat"}}} {
		compiled, err := (&cluster.Spec{Profile: "normal", Alerts: alerts}).Encode()
		if err != nil {
			t.Fatal(err)
		}
		out := s.specApply(1, &Command{SpecApply: &SpecApply{Base: s.Spec.N, Compiled: compiled}})
		if got := s.CombiningAlerts(); out.Err() != nil || !slices.Equal(got, []string{"pager"}) {
			t.Errorf("%v combine: %v", got, out.Err())
		}
	}
}
