package lock

import "testing"

func TestVacatedByRulesOutAnotherTenure(t *testing.T) {
	earlier := Service{Epoch: 4, Gen: 7, Holder: Holder{Node: 1, Inc: 1}}
	for name, x := range map[string]struct {
		now  Service
		want bool
	}{
		"Vacate":          {Service{Epoch: 5, Gen: 8}, true},
		"Bump, Vacate":    {Service{Epoch: 6, Gen: 8}, true},
		"Degrade, Vacate": {Service{Epoch: 5, Gen: 9}, true},
		"Grant, Vacate":   {Service{Epoch: 6, Gen: 9}, false},
		"Grant":           {Service{Epoch: 5, Gen: 8, Holder: Holder{Node: 2, Inc: 1}}, false},
	} {
		if x.now.VacatedBy(1, &earlier) != x.want || x.now.VacatedBy(2, &earlier) {
			t.Errorf("after %s: want %v, and only for the earlier holder", name, x.want)
		}
	}
}
