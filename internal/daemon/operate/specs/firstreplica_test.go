package specs

import (
	"encoding/json"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	. "github.com/hanode/hanode/internal/test/handlertest"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/loss"
)

// storedUpTo is a node's report of a replica of the service "shop" that ends at an operation.
func storedUpTo(node string, seq uint64) json.RawMessage {
	encoded, _ := json.Marshal(map[string]loss.Stored{"shop": {Replica: loss.Replica{Filled: []string{"logs"}, Node: node, Reachable: true, HasData: true,
		Consistent: true, History: replication.History{{Epoch: 1, First: 1}}, Position: cluster.Position{Epoch: 1, Seq: seq}}}})
	return encoded
}

func TestARecreatedServiceStartsFromItsNewestReplica(t *testing.T) {
	when := applying(t)
	aFirst, bFirst := Block("shop", "a b", logs), Block("shop", "b a", logs)
	bIsNewer := bFinds(api.Validation{Stored: storedUpTo("b", 8)})
	discard := apply(aFirst)
	discard.Discard = []string{"shop"}
	when("equal", apply(aFirst), "log", bFinds(api.Validation{Stored: storedUpTo("b", 5)}))
	when("older first", apply(aFirst), "refused~list b first in the nodes of shop", bIsNewer)
	when("plan", preview(aFirst), "Plan.Risk.Text~the replica on b is newer by 3 operations", bIsNewer)
	when("newer first", apply(bFirst), "log", bIsNewer)
	when("discarded", discard, "log", bIsNewer)
}
