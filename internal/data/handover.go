package data

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/server"
)

// handOver is a planned move of the data to a node of the other site.
type handOver struct {
	to    string
	grant cluster.Epoch // of the tenure that it ends
	last  cluster.Position
	err   error // nil: that node holds everything up to last, and nothing was written after it
}

var errNotDrained = errors.New("the service has not stopped here in good order")

func (s *farSide) voidHandOver() {
	if s.handOver != nil {
		s.handOver.err = errNotDrained
	}
}

const (
	handOverWait   = 10 * time.Second // writers are held meanwhile
	lastWritesWait = 2 * time.Second  // a stop takes so much longer at most
	nearEvery      = 20 * time.Millisecond
)

// guestNo is the member number of a node of the other site; 0: it has no copy.
func (v *Copy) guestNo(name string) cluster.MemberNo {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, p := range v.facts.Peers {
		if p.Remote && p.Name == name {
			return p.Member
		}
	}
	return 0
}

// Near waits, on the active, until the copy of a guest follows and lacks nothing older than within.
func (v *Copy) Near(ctx context.Context, guest string, within time.Duration) error {
	for len(v.Spec().Volumes) > 0 {
		v.Refresh(ctx)
		st, _, _ := v.Status()
		how := "it is not connected"
		for _, r := range st.Remotes {
			if r.Member != v.guestNo(guest) {
				continue
			}
			if r.Connected && r.Good && r.LagMs <= within.Milliseconds() {
				return nil
			}
			how = behindText(r) + server.SlowLine(&r)
		}
		select {
		case <-time.After(nearEvery):
		case <-ctx.Done():
			return fmt.Errorf("the copy on %s has not come within %v of the active: %s", guest, within, how)
		}
	}
	return nil
}

// HandTo makes the Drain that ends this tenure wait until a guest holds every operation durably.
// The caller calls done after the tenure's end, or when it gives up. After nil nothing is lost if
// the guest takes the service.
func (v *Copy) HandTo(guest string) (done func() (cluster.Position, error)) {
	if len(v.Spec().Volumes) == 0 {
		return func() (cluster.Position, error) { return cluster.Position{}, nil }
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	h := &handOver{to: guest, grant: v.grant, err: errNotDrained}
	v.far.voidHandOver()
	v.far.handOver = h
	return func() (cluster.Position, error) {
		v.mu.Lock()
		defer v.mu.Unlock()
		if v.far.handOver == h {
			v.far.handOver = nil
		}
		if h.err != nil {
			return h.last, fmt.Errorf("the copy on %s may lack the last writes: %w", guest, h.err)
		}
		return h.last, nil
	}
}

// sendLastWrites lets the other site's copies catch up with a service that is being stopped. No
// active will feed them afterwards. A move within the site never waits for this.
func (v *Copy) sendLastWrites(ctx context.Context, srv *server.Server) {
	if len(v.Spec().Remotes) == 0 || !v.IsStopped(v.No) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lastWritesWait)
	defer cancel()
	st, err := srv.Status(ctx)
	if err != nil {
		return
	}
	for _, far := range st.Remotes {
		if far.Connected { // a copy that stays behind shows in site status, and takes no planned move
			_, _ = srv.Order(ctx, server.Order{What: server.OrderHandTo, Args: fmt.Appendf(nil, "%d", far.Member)})
		}
	}
}

// finishHandOver waits for the guest that HandTo has named, if any. The server is drained.
func (v *Copy) finishHandOver(ctx context.Context, srv *server.Server) {
	v.mu.Lock()
	h := v.far.handOver
	v.mu.Unlock()
	if h == nil {
		v.sendLastWrites(ctx, srv)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, handOverWait)
	defer cancel()
	var last cluster.Position
	b, err := srv.Order(ctx, server.Order{What: server.OrderHandTo, Args: fmt.Appendf(nil, "%d", v.guestNo(h.to))})
	if err == nil {
		err = json.Unmarshal(b, &last)
	} else if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("it has not confirmed them within %v", handOverWait)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.far.handOver == h && v.grant == h.grant && v.facts.Grant == h.grant {
		h.last, h.err = last, err
	}
}
