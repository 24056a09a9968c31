package data

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/hanode/hanode/replication/server"
)

// pollWait bounds the wait for a volume server's status.
const pollWait = 500 * time.Millisecond

// poll reads the status, for people and metrics.
func (v *Copy) poll(ctx context.Context, srv *server.Server) {
	ctx, cancel := context.WithTimeout(ctx, pollWait)
	defer cancel()
	v.mu.Lock()
	before := v.facts.Facts
	v.mu.Unlock()
	st, err := srv.Status(ctx)
	if err != nil {
		return
	}
	v.mu.Lock()
	v.last, v.lastAt = st, time.Now()
	v.pace.note(v.lastAt, st.Volumes)
	v.noteRewind()
	current := v.server == srv
	v.remounted = v.remounted && (st.Remounted || !current)
	if current {
		v.distrusted = st.Distrusted
	}
	own := v.ownReplica(&before)
	v.mu.Unlock()
	if current {
		v.Member.Step(own)
	}
	v.watchAlarms(&st)
	v.noteImages(&st)
}

// Refresh queries the volume server again, so that the status is current.
func (v *Copy) Refresh(ctx context.Context) {
	v.mu.Lock()
	srv := v.server
	v.mu.Unlock()
	if srv != nil {
		v.poll(ctx, srv)
	}
}

// Status is the last one, and its age.
func (v *Copy) Status() (server.Status, time.Duration, string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.lastAt.IsZero() {
		return server.Status{}, 0, v.why
	}
	return v.last, time.Since(v.lastAt), v.why
}

// Late says whether the volume server has not answered in time.
func (v *Copy) Late() bool {
	_, age, _ := v.Status()
	return age > pollWait // else it was asked right now
}

// Order has an operator's order carried out by the volume server.
func (v *Copy) Order(ctx context.Context, o server.Order) (json.RawMessage, error) {
	v.mu.Lock()
	srv, why := v.server, v.why
	v.mu.Unlock()
	if srv == nil {
		return nil, fmt.Errorf("the volumes of %s are not available on this node: %s", v.Service, why)
	}
	return srv.Order(ctx, o)
}
