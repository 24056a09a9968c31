package stream

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/hanode/hanode/replication/insync"
)

// relay is a session in which this copy stands in for the other site's active, towards a neighbour.
//
// It lasts no longer than this copy's own session with the active. Within that session a whole copy
// only grows, as a prefix of the active's. So the relay checks after each reading that the session
// still lasts, and only then sends what it has read.
type relay struct {
	*wire
	copy *standbyCopy
	up   *source
	mux  *channel
	old  bool // the neighbour does not know rewinds (R8)

	// With copyRun.mu held.
	acked ack
	again int
	ended bool
}

var errNoRelay = errors.New("this replica is not currently replicating from the active node at the other site")

// relayTo serves a neighbour until it is near the active.
func (s *standbyCopy) relayTo(ctx context.Context, w *wire, peer *hello) error {
	s.mu.Lock()
	r := &relay{wire: w, copy: s, up: s.source, mux: newChannel(w), old: peer.Max < protoRewind}
	may := s.away != nil && r.up != nil && r.up.relay == 0 && s.cfg.Resync != nil
	s.mu.Unlock()
	if !may {
		w.refuse(refusal{Why: errNoRelay.Error(), Later: true})
		return errNoRelay
	}
	ctx, end := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { s.beats(ctx, w, nil) })
	wg.Go(func() { end(r.hear()) })
	wg.Go(func() {
		st, err := r.begin(peer)
		if err == nil && st.Plan == insync.PlanResync {
			wg.Go(func() { end(r.serveResync(ctx, peer, st)) })
		}
		if err == nil {
			err = r.feed(st.Fork.Seq + 1)
		}
		end(err)
	})
	<-ctx.Done()
	cut(w.conn)
	r.mux.close(io.ErrUnexpectedEOF)
	r.change(func() { r.ended = true })
	wg.Wait()
	if err := context.Cause(ctx); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

func (r *relay) change(f func()) {
	r.copy.mu.Lock()
	defer r.copy.mu.Unlock()
	f()
	r.copy.news.Broadcast()
}

// await waits until ok, which is called with mu held, says so while the relay may go on.
func (r *relay) await(ok func() bool) error {
	s := r.copy
	s.mu.Lock()
	defer s.mu.Unlock()
	for !r.ended && !r.up.ended && !r.up.over && s.failed == nil && s.trees.err == nil {
		if r.up.have.whole && s.trees.settled && ok() {
			return nil
		}
		s.news.Wait()
	}
	return errNoRelay
}

// begin waits until this copy is whole and ahead of the neighbour, and tells it how it goes on.
func (r *relay) begin(peer *hello) (st start, err error) {
	s := r.copy
	err = r.await(func() bool {
		history, applied := s.disk.state.History, s.trees.applied
		if !insync.MayRelay(history.Last(applied), peer.History.Last(peer.Last)) {
			return false
		}
		plan, fork, undo := s.planLocked(peer, s.away.Facts.Tenure(), applied, applied)
		switch {
		case undo:
			st = resyncAfter(history, fork)
		case plan == insync.PlanResync:
			st = resyncAfter(history, applied)
			st.Bounded = s.mayBoundLocked(peer, fork, s.disk.state.ExactFrom)
		default:
			st = start{Plan: plan, Fork: history.Last(fork)}
		}
		st.Common, st.Undo, st.Origin, st.ExactFrom = fork, undo, s.disk.state.Origin, s.disk.state.ExactFrom
		st.UncleanAt = s.disk.state.UncleanAt
		return true
	})
	if err != nil {
		return st, err
	}
	s.cfg.Log.Info("another node at this site is catching up from this replica", "member", peer.Run.Member, "fork", st.Common, "plan", st.Plan, "undo", st.Undo)
	return st, r.tell(st)
}

// have is what this copy has of the active's.
func (r *relay) have() (a ack, err error) {
	err = r.await(func() bool { a = r.up.have; return true })
	return a, err
}

func (r *relay) tell(st start) error {
	have, err := r.have()
	if err != nil {
		return err
	}
	b, err := control(frameStart, have.epoch, have.gen, st)
	if err != nil {
		return err
	}
	return r.write(b)
}

// feed sends the records from next on, until the neighbour has all that the active last told of.
func (r *relay) feed(next uint64) error {
	s := r.copy
	records, err := s.cfg.Journal.Read(next)
	if err != nil {
		return err
	}
	defer records.Close()
	b := make([]byte, frameHead, frameHead+feedChunk)
	for {
		near := false
		if err := r.await(func() bool {
			near = r.acked.whole && r.up.echo != 0 && r.acked.accepted >= s.reach.Last
			return near || r.up.have.accepted >= next
		}); err != nil || near {
			return err
		}
		got, err := records.Next(b[frameHead:frameHead])
		if err != nil {
			return err
		}
		if r.old && hasRewind(got) {
			return errOldNeighbour
		}
		b = append(b[:frameHead], got...)
		last := lastOf(got)
		if err := r.await(func() bool {
			head{frameData, len(got), r.up.have.epoch, r.up.have.gen, next}.put(b)
			return r.up.have.accepted >= last
		}); err != nil {
			return err
		}
		if err := r.write(b); err != nil {
			return err
		}
		next = last + 1
	}
}

// serveResync walks until the neighbour misses nothing.
func (r *relay) serveResync(ctx context.Context, peer *hello, first start) error {
	s := r.copy
	if first.Bounded {
		if err := r.sendChanges(ctx, first); err != nil {
			return err
		}
	}
	for walks := 1; ; walks++ {
		if err := s.cfg.Resync.Serve(ctx, peer.Run.Member, r.mux); err != nil {
			return err
		}
		end := s.cfg.Journal.Last().Seq
		if r.old && s.cfg.minVersion() >= protoRewind { // if a patch is gone by now, feed meets the operation that removed it
			return errOldNeighbour
		}
		if _, err := r.have(); err != nil {
			return err
		}
		if err := r.frame(head{typ: frameEnd, seq: end}); err != nil {
			return err
		}
		var st start
		if err := r.await(func() bool {
			st = resyncAfter(s.disk.state.History, s.trees.applied)
			return r.again >= walks
		}); err != nil {
			return err
		}
		st.Again = true
		r.mux.rewind()
		if err := r.tell(st); err != nil {
			return err
		}
	}
}

// hear reads the neighbour's frames.
func (r *relay) hear() error {
	for {
		h, err := r.next()
		if err != nil {
			return err
		}
		switch h.typ {
		case frameAck:
			err = r.hearAck(h)
		case frameAgain:
			r.change(func() { r.again++ })
		case frameBeat:
			r.change(func() {}) // the active's last word may have come meanwhile
		case frameChunk, frameCredit, frameEnd:
			err = r.mux.receive(r.wire, h)
		case frameRefuse:
			err = r.copy.refusedBy(r.wire, h)
		default:
			err = fmt.Errorf("%w: unexpected type %d from a replica at this site", errFrame, h.typ)
		}
		if err != nil {
			return err
		}
	}
}

func (r *relay) hearAck(h head) error {
	b := make([]byte, h.n)
	if _, err := io.ReadFull(r.r, b); err != nil {
		return err
	}
	a, err := parseAck(h, b)
	r.change(func() { r.acked.accepted, r.acked.whole = max(r.acked.accepted, a.accepted), r.acked.whole || a.whole })
	return err
}
