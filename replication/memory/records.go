package memory

import (
	"fmt"

	"github.com/hanode/hanode/replication/memory/wire"
)

// isRecord is the bit that keeps the numbers of records apart from those of images, where both wait.
const isRecord = 1 << 63

// record is one of the message log beside r.
type record struct {
	r     *region
	files uint64 // it goes with the service's files at this sequence
	data  []byte
}

// record takes a record of a message log. As an image does, it waits for the files that it goes with.
func (w *follower) record(p *peer, h *wire.Head) error {
	files, data, err := wire.ParseRecord(h.Body)
	if err != nil {
		return err
	}
	s := p.s
	w.mu.Lock()
	defer w.mu.Unlock()
	w.room(p, maxRecords)
	if !w.followed(p, h) {
		return nil
	}
	r, err := w.region(s, h.Region)
	if err != nil {
		return err
	}
	r.mu.Lock()
	defined := r.img != nil
	r.mu.Unlock()
	if !defined {
		return fmt.Errorf("%w: received a record for undefined region %s", wire.ErrFrame, r.spec.Name)
	}
	w.records++
	id := isRecord | w.records
	w.waiting[id] = &incoming{p: p, tx: h.Tx, epoch: h.Epoch, record: &record{r, files, data}}
	usable := w.keeper.Record(id, files, s.filesHeld())
	w.watch()
	return w.use(s, usable)
}

// hasRecord reports whether the message log of a defined region has reached a sequence number.
func (r *region) hasRecord(seq uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return seq <= r.img.Log().Last()
}

// keepRecord adds a record to its log, and acknowledges it (w.mu is held).
func (w *follower) keepRecord(_ *Server, in *incoming) error {
	r := in.record.r
	r.mu.Lock()
	defer r.mu.Unlock()
	if in.tx > r.img.Log().Last() {
		if err := r.img.Log().Append(in.tx, in.record.data); err != nil {
			return w.refuse(in.p, in.epoch, r.spec.Name, err, true)
		}
		r.img.NoteFiles(in.record.files)
	}
	_ = in.p.sendFrame(&wire.Frame{Kind: wire.PeerLogged, Region: r.no, Epoch: in.epoch, Tx: in.tx}) // it is held, also where the active has gone and this member takes over
	return nil
}
