package memory

import (
	"context"
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/memory/image"
)

// recycle gives the buffers of an image back (w.mu is held).
func (w *follower) recycle(in *incoming) {
	if in == nil {
		return
	}
	for _, a := range in.parts {
		if a.buf == nil {
			continue
		}
		if len(w.free[a.r]) >= 2 {
			a.buf.Close()
			continue
		}
		a.buf.Used(a.r.data() + uint64(len(a.entries))*image.Block)
		w.free[a.r] = append(w.free[a.r], a.buf)
	}
	in.parts = nil
}

// abandon drops what is arriving from the active of before (w.mu is held). Its connection ends, and with it the reader that fills the buffers.
func (w *follower) abandon() {
	if w.from != nil {
		w.from.conn.Close()
		w.from = nil
	}
}

// lost is called by the reader of a connection when it has ended.
func (w *follower) lost(p *peer) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.from == p {
		w.from = nil
	}
	for tx, in := range w.open {
		if in.p == p {
			w.recycle(in)
			delete(w.open, tx)
		}
	}
}

// watchFiles looks for images whose files have arrived, while there are such that wait for them.
func (s *Server) watchFiles(ctx context.Context) {
	w := &s.follow
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.late:
		}
		t := time.NewTicker(2 * time.Millisecond)
		for waiting := true; waiting && ctx.Err() == nil; <-t.C {
			w.mu.Lock()
			if err := w.use(s, w.keeper.Files(s.filesHeld())); err != nil {
				s.log.Warn("cannot use a memory image", "err", err)
				w.abandon()
			}
			waiting = w.keeper.Waiting() > 0
			w.mu.Unlock()
		}
		t.Stop()
	}
}

// rebase makes the newest images go with the files as they are. They are never newer, unless the files were set back since and an operator has this copy serve all the same:
// then it says so.
func (s *Server) rebase() (newer []string) {
	held, now := s.filesHeld(), s.fileSeq()
	for _, r := range s.list {
		r.mu.Lock()
		if r.img != nil {
			if at := r.img.Files(); at > held {
				newer = append(newer, fmt.Sprintf("region %s is newer than the volumes: it matches file operation %d, but the volumes were rolled back to operation %d, so it may refer to data that no longer exists", r.spec.Name, at, held))
			}
			if r.img.Files() > now {
				r.img.Rebase(now)
			}
		}
		r.mu.Unlock()
	}
	return newer
}

// promote ends following: complete images whose files are there are used, the others left.
func (s *Server) promote(e cluster.Epoch) (left []string, err error) {
	w := &s.follow
	w.mu.Lock()
	defer w.mu.Unlock()
	if e < w.keeper.Epoch() {
		return nil, fmt.Errorf("cannot promote the memory of service %s in epoch %d: already seen epoch %d", s.cfg.Service, e, w.keeper.Epoch())
	}
	usable, rest := w.keeper.Promote(s.filesHeld())
	err = w.use(s, usable)
	records := map[*region]int{}
	for _, c := range rest {
		if rec := w.waiting[c.ID].record; rec != nil && !rec.r.hasRecord(w.waiting[c.ID].tx) { // a catch-up repeats records
			records[rec.r]++
		}
		for _, r := range c.Regions {
			left = append(left, fmt.Sprintf("image %d of region %s was discarded: it requires file operation %d, but the volumes are at operation %d", r.Head.Number, r.Name, r.Head.FileSeq, s.filesHeld()))
		}
		w.recycle(w.waiting[c.ID])
		delete(w.waiting, c.ID)
	}
	for r, n := range records {
		left = append(left, fmt.Sprintf("%d records in the message log of region %s were discarded: they are newer than the volumes, which are at operation %d", n, r.spec.Name, s.filesHeld()))
	}
	w.abandon()
	if err != nil {
		return left, err
	}
	left = append(left, s.rebase()...)
	for _, r := range s.list {
		r.mu.Lock()
		if r.img != nil {
			r.img.SetLogTenure(e)
		}
		r.mu.Unlock()
	}
	_, err = w.keeper.Admit(e, false)
	return left, err
}
