package data

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/server"
)

// handOver is a planned move of the data to a node of the other site.
type handOver struct {
	to    string
	grant cluster.Epoch // of the tenure that it ends
	left  int64         // bytes that the node is behind, while the drain waits for it
	last  cluster.Position
	err   error // nil: that node holds everything up to last, and nothing was written after it
}

var errNotDrained = errors.New("the service did not stop gracefully on this node")

func (s *farSide) voidHandOver() {
	if s.handOver != nil {
		s.handOver.err = errNotDrained
	}
}

const (
	// A handover and a stop wait for a remote replica as long as it advances. These bound a stall.
	handOverStall   = 10 * time.Second
	lastWritesStall = 2 * time.Second

	// standbyAfterHeir is how much longer than for the heir a handover waits for the other replicas of that site (T17).
	standbyAfterHeir = time.Second

	progressEvery = 250 * time.Millisecond
	nearEvery     = 20 * time.Millisecond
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
			return fmt.Errorf("the replica on %s did not catch up to within %v of the active node: %s", guest, within, how)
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
			return h.last, fmt.Errorf("the replica on %s may be missing the latest writes: %w", guest, h.err)
		}
		return h.last, nil
	}
}

// HandOverLeft returns how many bytes the target of a running handover is behind.
func (v *Copy) HandOverLeft() (bytes int64, running bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if h := v.far.handOver; h != nil && h.left > 0 {
		return h.left, true
	}
	return 0, false
}

// ResyncProgress returns a number that changes whenever the resync of a remote replica advances.
func (v *Copy) ResyncProgress() (sum int64) {
	st, _, _ := v.Status()
	for _, r := range st.Remotes {
		if r.Resync != nil {
			sum += r.Resync.DoneBytes + r.Resync.Files
		}
	}
	return sum
}

// sendLastWrites lets the remote replicas catch up with a service that is being stopped, because no
// active will feed them afterwards. A move within the site never waits for this. A replica that
// stalls or is in a resync stays behind, which site status shows.
func (v *Copy) sendLastWrites(ctx context.Context, srv volumeServer) {
	if len(v.Spec().Remotes) == 0 {
		return
	}
	stall, ending := lastWritesStall, v.IsStopped
	if v.IsLeaving != nil && v.IsLeaving(v.No) { // with its group, whose move compares the replicas afterward
		stall, ending = handOverStall, v.IsLeaving
	}
	if ending(v.No) {
		v.awaitRemotes(ctx, srv, stall, func(int64) bool { return ending(v.No) })
	}
}

// awaitRemotes is awaitReplica for all remote replicas that are connected and need no resync.
func (v *Copy) awaitRemotes(ctx context.Context, srv volumeServer, stall time.Duration, wanted func(left int64) bool, except ...cluster.MemberNo) {
	asking, cancel := context.WithTimeout(ctx, stall)
	defer cancel()
	st, err := srv.Status(asking)
	if err != nil {
		return
	}
	var all sync.WaitGroup
	for _, far := range st.Remotes {
		if far.Connected && far.Resync == nil && !slices.Contains(except, far.Member) {
			all.Go(func() { _, _ = v.awaitReplica(ctx, srv, far.Member, stall, wanted) })
		}
	}
	all.Wait()
}

// awaitRemotesFor gives the remote replicas a limited time to receive the last writes.
func (v *Copy) awaitRemotesFor(ctx context.Context, srv volumeServer, limit time.Duration, except ...cluster.MemberNo) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	v.awaitRemotes(ctx, srv, limit, func(int64) bool { return true }, except...)
}

// finishHandOver waits for the guest that HandTo has named, if any. The server is drained.
func (v *Copy) finishHandOver(ctx context.Context, srv volumeServer) {
	v.mu.Lock()
	h := v.far.handOver
	v.mu.Unlock()
	if h == nil {
		v.sendLastWrites(ctx, srv)
		return
	}
	current := func() bool { return v.far.handOver == h && v.grant == h.grant && v.facts.Grant == h.grant }
	last, err := v.awaitReplica(ctx, srv, v.guestNo(h.to), handOverStall, func(left int64) bool {
		v.mu.Lock()
		defer v.mu.Unlock()
		h.left = left
		return current()
	})
	if err == nil {
		v.awaitRemotesFor(ctx, srv, standbyAfterHeir, v.guestNo(h.to))
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if h.left = 0; current() {
		h.last, h.err = last, err
	}
}

// volumeServer is what a handover needs of a *server.Server.
type volumeServer interface {
	Status(context.Context) (server.Status, error)
	Order(context.Context, server.Order) (json.RawMessage, error)
}

// awaitReplica waits until a remote replica has every operation on its disk. It gives up when the
// replica has confirmed nothing for stall, or when wanted, which is told the lag in bytes, returns false.
func (v *Copy) awaitReplica(ctx context.Context, srv volumeServer, to cluster.MemberNo, stall time.Duration, wanted func(left int64) bool) (last cluster.Position, _ error) {
	stall += oneRecordTime(v.Spec())
	ctx, giveUp := context.WithCancelCause(ctx)
	stalled := time.AfterFunc(stall, func() {
		giveUp(fmt.Errorf("it has not acknowledged any data for %s", human.Duration(stall.Round(time.Second))))
	})
	var watching sync.WaitGroup
	defer func() { giveUp(nil); watching.Wait(); stalled.Stop() }()
	watching.Go(func() {
		poll := time.NewTicker(progressEvery)
		defer poll.Stop()
		for confirmed := uint64(0); ; {
			select {
			case <-ctx.Done():
				return
			case <-poll.C:
			}
			st, err := srv.Status(ctx)
			i := slices.IndexFunc(st.Remotes, func(r cluster.Copy) bool { return r.Member == to })
			if err != nil || i < 0 {
				continue
			}
			r := &st.Remotes[i]
			if !wanted(r.LagBytes) {
				giveUp(errNotDrained)
			}
			if now := r.Pos.Seq + r.Durable; now > confirmed {
				confirmed = now
				stalled.Reset(stall)
				v.Member.Step(decide.Draining{Service: v.No})
			}
		}
	})
	b, err := srv.Order(ctx, server.Order{What: server.OrderHandTo, Args: fmt.Appendf(nil, "%d", to)})
	if err != nil {
		return last, cmp.Or(context.Cause(ctx), err)
	}
	err = json.Unmarshal(b, &last)
	return last, err
}

// oneRecordTime is how long max_rate can delay the largest write. A replica confirms whole records only.
func oneRecordTime(s *cluster.ServiceSpec) time.Duration {
	const leastRate = 16 << 10
	if len(s.Remotes) == 0 || s.Remotes[0].MaxRate == 0 {
		return 0
	}
	return replication.MaxData * time.Second / time.Duration(max(s.Remotes[0].MaxRate, leastRate))
}
