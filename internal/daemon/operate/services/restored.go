package services

import (
	"context"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/daemon/commit"
)

// adoptionNoticed bounds how long a node takes to notice files that have just been adopted or mounted.
const adoptionNoticed = 2 * time.Second

// checkRestored refuses the first start after a restore while the node that the service starts from cannot open its data.
// That start could only fail, and would leave a node without data recorded as the active one.
func (b *Handlers) checkRestored(ctx context.Context, service string) error {
	st := b.Cluster.Snapshot().State()
	s := st.ServiceByName(service)
	if s == nil || !s.AwaitsFirstStart() || s.Lock.Ticket.Elsewhere() || s.Lock.InSync == 0 {
		return nil
	}
	node := st.MemberName(s.Lock.InSync.List()[0])
	_, err := commit.Persist(ctx, nil, func() (any, error) {
		inv := b.Replicas.Inventory(ctx, service)
		first := inv.Find(node)
		if first == nil || !strings.Contains(first.Why, "cannot be opened") {
			return nil, nil
		}
		do := "provide the data on " + node + ", then start the service"
		if newest := inv.Newest(); newest != nil && newest.HasData && newest.Site == first.Site {
			do += ". To use the replica on " + newest.Node + " instead, first run hanode force " + service + " --to " + newest.Node + " --accept-loss"
		}
		return nil, commit.Passing(commit.Refused("start of "+service+" refused", first.Why, do), "the data on "+node, adoptionNoticed)
	})
	return err
}
