package node

import (
	"context"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
)

func TestAnUnverifiedStandbyEndsThePauseBetweenRechecks(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		const round = 100 * time.Millisecond
		paused := make(chan time.Duration, 1)
		pause := func() {
			began := time.Now()
			n.restAfterRecheck(r.Context(), round)
			paused <- time.Since(began)
		}
		pause()
		r.equal("the pause while nothing waits", <-paused, 20*round)
		go pause()
		pass(round * 3 / 2)
		r.host(cluster.ServiceSpec{Name: "db", Verifies: []cluster.VerifySpec{{Name: "license"}}})
		r.equal("the pause with a new standby", <-paused, 2*round)
	})
}

func TestVerificationDoesNotCompeteWithAFailover(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		began := time.Now()
		wake(n.recheckNow)
		n.paceRechecks(ctx, func() bool { cancel(); return false })
		r.equal("the time until the first verification", time.Since(began), 100*time.Millisecond)
	})
}
