package loss

import (
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
)

// ending is a consistent replica that ends at last. turns are pairs of an epoch and its first sequence.
func ending(node string, last uint64, turns ...uint64) Replica {
	r := Replica{Node: node, Reachable: true, HasData: true, Consistent: true, Origin: "o", JournalFrom: 1}
	for i := 0; i < len(turns); i += 2 {
		r.History = append(r.History, replication.Turn{Epoch: cluster.Epoch(turns[i]), Gen: cluster.Generation(turns[i]), First: turns[i+1]})
	}
	r.Position = r.History.Last(last)
	return r
}

func TestFollowingIsSafeOnlyIfTheDivergentSetKeepsEverything(t *testing.T) {
	const term1 = 1 << 40
	for what, c := range map[string]struct {
		r, source   Replica
		journalFrom uint64
		forced      cluster.Epoch
		safe        bool
	}{
		"far behind":                         {ending("r", 50, 1, 1), ending("s", 9000, 1, 1, 2, 100), 40, 0, true},
		"the tail fits":                      {ending("r", 150, 1, 1), ending("s", 9000, 1, 1, 2, 100), 100, 2, true},
		"one operation does not fit":         {ending("r", 150, 1, 1), ending("s", 9000, 1, 1, 2, 100), 101, 2, false},
		"older than the source's history":    {ending("r", 150, 1, 1), ending("s", 9000, 1500, 5000), 101, 0, true},
		"the same, with a force since":       {ending("r", 150, 1, 1), ending("s", 9000, 1500, 5000), 101, 2, false},
		"the same, with a site change since": {ending("r", 150, 1, 1), ending("s", 9000, term1+5, 5000), 101, 0, false},
		"the source began empty":             {ending("r", 150, 1, 1), ending("s", 9000, 2, 1), 1, 0, false},
	} {
		c.r.JournalFrom = c.journalFrom
		if a := Follow("db", c.r, c.source, c.forced); a.Safe() != c.safe {
			t.Errorf("%s: %s", what, a.Sentence)
		}
	}
}

func TestHistoriesShowARollback(t *testing.T) {
	const term1, term2 = 1 << 40, 2 << 40
	for what, c := range map[string]struct {
		r, active Replica
		want      bool
	}{
		"behind":                              {ending("r", 50, 1, 1), ending("a", 200, 1, 1, 2, 100), false},
		"level":                               {ending("r", 200, 1, 1, 2, 100), ending("a", 200, 1, 1, 2, 100), false},
		"a failover left a tail":              {ending("r", 150, 1, 1, 2, 120), ending("a", 200, 1, 1, 3, 100), false},
		"each site was declared off in turn":  {ending("r", 150, 1, 1, term1, 100), ending("a", 200, 1, 1, 2, 100, term2, 120), false},
		"the active has a lower epoch":        {ending("r", 150, 1, 1, 3, 120), ending("a", 200, 1, 1, 2, 100), true},
		"its epochs have caught up since":     {ending("r", 150, 1, 1, 2, 120), ending("a", 200, 1, 1, 2, 100, 9, 110), true},
		"it has less of its own present turn": {ending("r", 150, 1, 1, 2, 100), ending("a", 101, 1, 1, 2, 100), true},
	} {
		if got := RolledBack(c.r, c.active); got != c.want {
			t.Errorf("%s: rolled back = %v", what, got)
		}
	}
}
