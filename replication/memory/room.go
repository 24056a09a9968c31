package memory

import (
	"errors"
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/memory/image"
	"github.com/hanode/hanode/replication/memory/store"
	"github.com/hanode/hanode/replication/memory/wire"
)

// fit makes sure that nothing will lack memory when an image of size bytes is made here, or comes, and that there is a region for it; anew: an empty one. The buffer gets
// what an ordinary checkpoint needs; one of more blocks asks for more when it is made. An error changes nothing (r.mu is held).
func (s *Server) fit(r *region, size uint64, layout uint32, anew bool) error {
	had := r.buf.Most()
	err := r.buf.Reserve(0, 0, min(store.BufferSize(size), store.Spare))
	if err != nil {
		return fmt.Errorf("cannot allocate region %s (%d bytes): %w", r.spec.Name, size, err)
	}
	if r.img != nil && !anew {
		err = r.img.Reserve(size)
	} else if img, e := s.store.Make(r.spec.Name, size, r.spec.Size, layout); e == nil {
		r.img = img
	} else {
		err = e
	}
	if err != nil {
		r.buf.Release(had)
	}
	return err
}

// keep does that for the buffer alone, and quickly: where it is used only when this member leads, nobody must wait until it is filled (r.mu is held).
func (r *region) keep(size uint64) error {
	if err := r.buf.Keep(min(store.BufferSize(size), store.Spare)); err != nil {
		return fmt.Errorf("cannot allocate region %s (%d bytes): %w", r.spec.Name, size, err)
	}
	return nil
}

// refuse tells the active why a region cannot be held here, and whether the whole image would help. Where the reason may go, everything begins anew as soon as it has: the
// active does not ask again by itself (w.mu is held).
func (w *follower) refuse(p *peer, e cluster.Epoch, region string, err error, again bool) error {
	need := store.Lacks(err)
	if errors.Is(err, image.ErrLayout) {
		w.unread = true
	}
	if need > 0 && p.lacks == nil {
		p.lacks = map[string]error{}
		p.s.wg.Go(func() {
			t := time.NewTicker(lookForRoom)
			defer t.Stop()
			for {
				select {
				case <-t.C:
				case <-p.done:
					return
				}
				if p.s.store.Left() >= need {
					p.conn.Close()
					return
				}
			}
		})
	}
	if need > 0 {
		p.lacks[region] = err
	}
	return p.sendJSON(wire.PeerRefuse, e, wire.Refusal{Epoch: e, Region: region, Again: again && need == 0 && !errors.Is(err, image.ErrLayout), Text: err.Error()})
}

// lookForRoom is how often a standby looks for the memory that it lacked.
const lookForRoom = time.Second

// fit makes sure that an image of this size can be held here (w.mu is held).
func (w *follower) fit(s *Server, r *region, size uint64, layout uint32) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	fresh := r.img == nil
	if err := image.CheckSize(r.spec.Name, size, r.spec.Size); err != nil {
		return err
	}
	had := r.buf.Most()
	if err := r.keep(size); err != nil {
		return err
	}
	if err := s.fit(r, size, layout, false); err != nil {
		r.buf.Release(had)
		return err
	}
	if fresh {
		w.keeper.Hold(r.spec.Name, r.img.Head())
		w.next++
		name := fmt.Sprintf("%s.in%d", r.spec.Name, w.next)
		s.wg.Go(func() { w.prepare(s, r, name, size) })
	}
	return nil
}

// prepare makes the buffer of a new region's first image before that comes. Where there is no memory for it, the image says so.
func (w *follower) prepare(s *Server, r *region, name string, size uint64) {
	b, err := s.store.NewBuffer(name, store.BufferSize(r.spec.Size))
	if err != nil {
		return
	}
	b.Reserve(0, r.data(), min(r.data()+size, store.Spare))
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.free[r]) > 0 {
		b.Close()
		return
	}
	w.free[r] = append(w.free[r], b)
}
