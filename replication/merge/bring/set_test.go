package bring

import (
	"errors"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
)

// A merge would build the file from its records, and so fill it with zeros.
func TestASetWithADiscardedWriteIsRefused(t *testing.T) {
	f := newFork(t, func(*side) {})
	f.theirs.does("create", "large", "text")
	outline := replication.Op{Kind: replication.Write, Volume: 1, ID: f.theirs.id("large"), Len: 1 << 20}
	var err error
	f.theirs.records, err = replication.AppendRecord(f.theirs.records, cluster.Position{Epoch: 1, Gen: 1, Seq: 1}, &outline)
	must(t, err)
	f.setAside()
	if _, err := f.tries(Options{}); !errors.Is(err, ErrNoData) {
		t.Errorf("the merge returned %v", err)
	}
}
