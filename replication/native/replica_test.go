package native

import (
	"testing"

	"github.com/hanode/hanode/cluster"
)

func TestWhatAReplicaMayDo(t *testing.T) {
	type change = func(*Replica, *Comparison)
	var (
		inSync    change = func(r *Replica, _ *Comparison) { r.Facts.InSync = cluster.SetOf(1, 2) }
		only      change = func(r *Replica, _ *Comparison) { r.Facts.InSync = cluster.SetOf(2) }
		forced    change = func(r *Replica, _ *Comparison) { r.Facts.Forced = 5 }
		empty     change = func(r *Replica, _ *Comparison) { r.Stored = Stored{Empty: true} }
		primary   change = func(r *Replica, _ *Comparison) { r.Stored.Standby = false }
		restored  change = func(r *Replica, _ *Comparison) { r.Stored.Reached = false }
		replaced  change = func(r *Replica, c *Comparison) { r.Stored.Identity, c.Relation = "other", Unrelated }
		recreated change = func(r *Replica, _ *Comparison) { r.Lifetime = 3 }
		unknown   change = func(r *Replica, _ *Comparison) { r.Receipt = Receipt{} }
		repairing change = func(r *Replica, _ *Comparison) { r.Receipt.Rewinding, r.Stored.Directory = 7, 7 }
		backup    change = func(r *Replica, _ *Comparison) { r.Stored.Directory = 8 }
		restarted change = func(r *Replica, _ *Comparison) { r.Stored.Restarted = true }
		counted   change = func(_ *Replica, c *Comparison) { c.Counted = true }
		accepted  change = func(r *Replica, _ *Comparison) { r.Receipt.Tenure = 5 }
		altered   change = func(r *Replica, _ *Comparison) { r.Receipt.Altered = true }
		followed  change = func(r *Replica, _ *Comparison) { r.Receipt.Standby = true }
		served    change = func(r *Replica, _ *Comparison) { r.Stored.Served = true }
	)
	relation := func(is Relation) change { return func(_ *Replica, c *Comparison) { c.Relation = is } }
	tenure := func(e cluster.Epoch) change { return func(_ *Replica, c *Comparison) { c.Tenure = e } }
	for name, c := range map[string]struct {
		changes   []change
		condition Condition
		action    Action
	}{
		"a standby":                            {nil, Intact, Follow},
		"in sync":                              {[]change{inSync}, Intact, Follow},
		"diverged":                             {[]change{relation(Diverged)}, Intact, Rewind},
		"diverged and in sync":                 {[]change{relation(Diverged), inSync}, Intact, Wait},
		"too far behind":                       {[]change{relation(Gap)}, Intact, Clone},
		"unrelated":                            {[]change{relation(Unrelated)}, Intact, SetAside},
		"after a force":                        {[]change{forced}, Intact, SetAside},
		"a primary from before the force":      {[]change{forced, tenure(4)}, Intact, Wait},
		"a primary that the log has not seen":  {[]change{tenure(6)}, Intact, Wait},
		"a deposed primary":                    {[]change{tenure(3)}, Intact, Wait},
		"empty":                                {[]change{empty}, Missing, Clone},
		"empty and in sync":                    {[]change{empty, inSync}, Missing, Wait},
		"empty and forced":                     {[]change{empty, only, forced}, Missing, Wait},
		"half rewound":                         {[]change{repairing}, Broken, Clone},
		"half rewound and forced":              {[]change{repairing, only, forced}, Broken, Wait},
		"a backup instead of the half rewound": {[]change{repairing, backup, only, forced}, Adoptable, Wait},
		"restored":                             {[]change{restored}, Restored, Follow},
		"restored and in sync":                 {[]change{restored, inSync}, Restored, Wait},
		"restored and forced":                  {[]change{restored, only, forced}, Adoptable, Wait},
		"restarted":                            {[]change{restarted}, Intact, Follow},
		"restarted while it joins":             {[]change{restarted, counted}, Intact, Wait},
		"restarted and in sync":                {[]change{restarted, inSync}, Restarted, Wait},
		"restarted before its promotion":       {[]change{restarted, only}, Restarted, Wait},
		"restarted and forced":                 {[]change{restarted, only, forced, accepted}, Intact, Follow},
		"replaced":                             {[]change{replaced}, Replaced, Hold},
		"promoted by hand":                     {[]change{altered}, Altered, SetAside},
		"started by hand":                      {[]change{followed, served}, Altered, SetAside},
		"started by hand and in sync":          {[]change{followed, served, inSync}, Altered, Wait},
		"started by hand and forced":           {[]change{followed, served, only, forced}, Adoptable, Wait},
		"a standby that has run":               {[]change{followed}, Intact, Follow},
		"a former primary":                     {[]change{served, primary}, Intact, Follow},
		"an existing standby":                  {[]change{unknown}, Unmanaged, Follow},
		"an existing standby that diverged":    {[]change{unknown, relation(Diverged)}, Unmanaged, Hold},
		"an existing primary":                  {[]change{unknown, primary}, Unmanaged, Hold},
		"the first node":                       {[]change{unknown, primary, only}, Adoptable, Wait},
		"a standby on the first node":          {[]change{unknown, only}, NotPrimary, Wait},
		"the same in a recreated service":      {[]change{recreated, only}, NotPrimary, Wait},
	} {
		r := Replica{Self: 2, Lifetime: 1, Facts: cluster.Facts{Epoch: 5, Grant: 5, InSync: cluster.SetOf(1)},
			Receipt: Receipt{Lifetime: 1, Identity: "db", Tenure: 4}, Stored: Stored{Identity: "db", Standby: true, Reached: true}}
		source := Comparison{Tenure: 5, Identity: "db"}
		for _, change := range c.changes {
			change(&r, &source)
		}
		if condition, action := r.Judge(), r.Rejoin(source); condition != c.condition || action != c.action {
			t.Errorf("%s: condition %d and action %d, want %d and %d", name, condition, action, c.condition, c.action)
		}
	}
}
