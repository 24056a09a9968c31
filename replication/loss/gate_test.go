package loss

import (
	"testing"

	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/replication"
)

func TestOnlyAFailoverWithinASiteInheritsAllWrites(t *testing.T) {
	const nextTerm = 1 << 40
	for name, c := range map[string]struct {
		Candidate
		want replication.Guarantee
	}{
		"failover":         {Candidate{Last: 5, Grant: 6}, replication.AllAcknowledged},
		"an earlier force": {Candidate{Last: 5, Grant: 6, Forced: 5}, replication.AllAcknowledged},
		"restore":          {Candidate{Last: 5, Grant: 6 + lock.ForkEpochs}, replication.NoGuarantee},
		"the other site":   {Candidate{Last: nextTerm - 1, Grant: nextTerm + 1}, replication.NoGuarantee},
	} {
		if got, err := Promote(c.Candidate); got != c.want || err != nil {
			t.Errorf("%s: got %d, %v, want %d", name, got, err, c.want)
		}
	}
}
