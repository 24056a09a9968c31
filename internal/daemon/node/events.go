package node

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster/state"
)

// eventEvery is how often a node records the same kind of event about one object. A crash loop must not displace all other events.
const eventEvery = time.Minute

// recentEvents remembers when each kind of event was last recorded for each object.
type recentEvents struct {
	mu sync.Mutex
	at map[[2]string]time.Time
}

func (r *recentEvents) admit(e *state.Event, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.at, func(_ [2]string, at time.Time) bool { return now.Sub(at) >= eventEvery })
	key := [2]string{e.Kind, e.Object}
	if _, recent := r.at[key]; recent {
		return false
	}
	if r.at == nil {
		r.at = map[[2]string]time.Time{}
	}
	r.at[key] = now
	return true
}

// recordEvent adds an event to the cluster's log in the background. Without a quorum, the event is lost.
func (n *Node) recordEvent(e state.Event) {
	if !n.events.admit(&e, time.Now()) {
		return
	}
	go func() { // not in n.run, because the ledger reports before and after the daemon's goroutines exist
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		if _, err := n.m.Commit(ctx, &state.Command{Who: "policy", Event: &e}); err != nil {
			n.log.Debug("cannot record an event", "kind", e.Kind, "object", e.Object, "err", err)
		}
	}()
}
