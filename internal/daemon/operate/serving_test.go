package operate

import (
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/internal/daemon/member"
)

// granted is a service whose runner serves epoch 7, and has not noticed if its lease has expired.
type granted struct {
	local.Service
	expired bool
}

func (granted) Serving() (cluster.Epoch, <-chan struct{}) { return 7, nil }
func (granted) Spec() *cluster.ServiceSpec                { return new(cluster.ServiceSpec) }
func (g granted) MayServe(cluster.Instant) bool           { return !g.expired }

func TestClientsAreNotSentToANodeWhoseLeaseHasExpired(t *testing.T) {
	b := &Backend{cfg: Config{Member: new(member.Member), Dir: new(member.Dir)}}
	for expired, want := range map[bool]uint64{false: 7, true: 0} {
		if place, _ := b.placeOf(granted{expired: expired}); place.Epoch != want {
			t.Errorf("expired %v: got epoch %d, want %d", expired, place.Epoch, want)
		}
	}
}
