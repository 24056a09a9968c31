package memory

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"
	"unsafe"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/memory/image"
	"github.com/hanode/hanode/replication/memory/store"
	"github.com/hanode/hanode/replication/memory/wire"
)

// follower is a server as a standby: what comes from the active.
type follower struct {
	mu      sync.Mutex // taken before a region's lock
	keeper  image.Keeper
	from    *peer                 // the active that is followed
	open    map[arrival]*incoming // images that are arriving
	waiting map[uint64]*incoming  // complete, and newer than the files
	late    chan struct{}         // there are some
	free    map[*region][]*store.Buffer
	next    int
	records uint64 // that have come
	unread  bool   // a region was refused because the application here reads another layout
}

// maxOpen bounds the images that arrive at the same time, maxWaiting those that wait for the files, and maxRecords these and the records of message logs that do.
const (
	maxOpen    = 8
	maxWaiting = 64
	maxRecords = 1024
)

// arrival names an image that is arriving: each connection counts its own, and the one before may still be read.
type arrival struct {
	p  *peer
	tx uint64
}

// incoming is an image that is arriving, or a record of a message log.
type incoming struct {
	p      *peer
	tx     uint64
	epoch  cluster.Epoch
	tenure cluster.Epoch // of the sender; 0: it runs an earlier release
	moment bool
	parts  map[uint32]*arriving
	commit []wire.CommitPart
	record *record
}

// arriving is one region of it.
type arriving struct {
	r       *region
	buf     *store.Buffer
	entries []store.Entry
	slots   map[uint32]int // only where blocks may come again
	full    error          // there is no memory for it: the rest is read, and the image refused at its end
}

// data is where the blocks of a buffer begin.
func (r *region) data() uint64 { return store.TableRoom(int(image.Blocks(r.spec.Size))) }

func (w *follower) close() {
	for _, bufs := range w.free {
		for _, b := range bufs {
			b.Close()
		}
	}
	w.free = nil
}

// ask is the active's word that it leads. It is followed if the log says the same; if the log does not say it yet, this waits.
func (w *follower) ask(p *peer, h *wire.Head) error {
	s := p.s
	var ask wire.Asking
	if err := said(h, &ask); err != nil {
		return err
	}
	if why, err := s.judge(p, h.Epoch); err != nil {
		return err
	} else if why != "" {
		return p.refuseEpoch(why)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.from.replaces(p) { // the request was read before its connection was closed
		return errReplaced
	}
	if ok, why := s.takes(h); !ok {
		return p.refuseEpoch(why)
	}
	p.tenure = ask.Tenure
	again := ask.Again && w.from == p
	dropped, err := w.keeper.Admit(h.Epoch, again)
	if err != nil {
		return err
	}
	if !again {
		dropped = append(dropped, w.keeper.Restart()...)
	}
	for _, c := range dropped {
		w.recycle(w.waiting[c.ID])
		delete(w.waiting, c.ID)
	}
	s.store.SetEpoch(h.Epoch)
	if again {
		return nil
	}
	if w.from != p {
		w.abandon()
	}
	w.from = p
	have := wire.Having{Lost: s.changedHere()}
	for _, r := range s.list {
		r.mu.Lock()
		if r.img != nil {
			w.keeper.Hold(r.spec.Name, r.img.Head())
			have.Regions = append(have.Regions, wire.Held{Name: r.spec.Name, Head: r.img.Head(), LastSeq: r.img.Log().Last()})
		}
		r.mu.Unlock()
	}
	return p.sendJSON(wire.PeerHave, h.Epoch, have)
}

// judge says why the other member's wish to be followed in an epoch is refused; "": it is not. It waits for the log, which a frame may be ahead of, and where this member has promised the epoch
// away, for what comes of that.
func (s *Server) judge(p *peer, e cluster.Epoch) (why string, err error) {
	const patience = 10 * time.Second
	late := false
	t := time.AfterFunc(patience, func() {
		s.mu.Lock()
		late = true
		s.changed.Broadcast()
		s.mu.Unlock()
	})
	defer t.Stop()
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		if s.role != wire.Standby {
			return "this member is not a standby", nil
		}
		v, why := s.stb.Begin(insync.Run{Member: p.member, Inc: p.inc}, e)
		switch {
		case v == insync.Accept:
			s.stb.Stored(e)
			return "", nil
		case v != insync.Later:
			return why, nil
		case late || s.closed:
			return "", fmt.Errorf("cannot replicate the memory of service %s from member %d after waiting %v: %s", s.cfg.Service, p.member, patience, why)
		}
		s.changed.Wait()
	}
}

// refuseEpoch tells the other member why it is not followed, and the newest epoch that is known here.
func (p *peer) refuseEpoch(why string) error {
	p.s.mu.Lock()
	e := p.s.stb.Epoch()
	p.s.mu.Unlock()
	return p.sendJSON(wire.PeerRefuse, e, wire.Refusal{Epoch: e, Text: why})
}

// followed says whether frames of this connection count; if not, the sender is told why (w.mu is held).
func (w *follower) followed(p *peer, h *wire.Head) bool {
	ok, why := p.s.takes(h)
	if ok = ok && w.from == p; !ok {
		p.refuseEpoch("replication frames rejected: " + why)
	}
	return ok
}

// takes says whether frames of this epoch count, and otherwise why not. What is under way when this member promises the epoch away is taken: it can only make the copy newer.
func (s *Server) takes(h *wire.Head) (ok bool, why string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v, store, why := s.stb.Frame(h.Epoch, 0, 1, 0) // images have no order that it could judge
	if store {
		s.stb.Stored(h.Epoch)
	}
	return s.role == wire.Standby && v <= insync.Later, why
}

func (w *follower) region(s *Server, no uint32) (*region, error) {
	if no == 0 || int(no) > len(s.list) {
		return nil, fmt.Errorf("%w: region %d", wire.ErrFrame, no)
	}
	return s.list[no-1], nil
}

// define: the active has this region.
func (w *follower) define(p *peer, h *wire.Head) error {
	s := p.s
	var d wire.Definition
	if err := said(h, &d); err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.followed(p, h) {
		return nil
	}
	r := s.regions[d.Name]
	var err error
	switch {
	case r == nil:
		err = fmt.Errorf("region %s is not in this member's spec: the members have different spec versions; wait, or apply the spec again", d.Name)
	case r.no != d.Number:
		err = fmt.Errorf("region %s has number %d on this node and %d on the active node: the members have different spec versions; wait, or apply the spec again", d.Name, r.no, d.Number)
	default:
		if err = image.CheckSize(d.Name, d.Size, r.spec.Size); err == nil {
			err = w.keeper.CheckLayout(d.Name, d.Layout)
		}
	}
	if err != nil {
		return w.refuse(p, h.Epoch, d.Name, err, false)
	}
	if err := w.fit(s, r, d.Size, d.Layout); err != nil {
		return w.refuse(p, h.Epoch, d.Name, err, false)
	}
	if p.lacks[d.Name] != nil { // it fits now, and only a new connection ends the refusal
		p.conn.Close()
	}
	return nil
}

// pages takes blocks into the buffer of their image.
func (w *follower) pages(p *peer, h *wire.Head) error {
	fixed := &p.table
	if _, err := io.ReadFull(p.in, fixed[:wire.PagesFixed]); err != nil {
		return err
	}
	n, again := le.Uint32(fixed[:]), le.Uint32(fixed[4:])&1 != 0
	if err := wire.CheckPages(h.Len, n); err != nil {
		return err
	}
	table := fixed[wire.PagesFixed : wire.PagesFixed+int(n)*store.EntrySize]
	if _, err := io.ReadFull(p.in, table); err != nil {
		return err
	}
	if err := h.Check(fixed[:wire.PagesFixed+len(table)]); err != nil {
		return err
	}
	w.mu.Lock()
	if !w.followed(p, h) {
		w.mu.Unlock()
		_, err := io.CopyN(io.Discard, p.in, int64(n)*image.Block)
		return err
	}
	a, err := w.arriving(p, h)
	w.mu.Unlock()
	if err != nil {
		return err
	}
	if a.full == nil {
		at := a.r.data()
		a.full = a.buf.Reserve(at, at, at+uint64(len(a.entries)+int(n))*image.Block)
	}
	if a.full != nil {
		_, err := io.CopyN(io.Discard, p.in, int64(n)*image.Block)
		return err
	}
	entries := make([]store.Entry, n)
	for i := range entries {
		entries[i] = store.Entry{Block: le.Uint32(table[8*i:]), Sum: le.Uint32(table[8*i+4:])}
		if uint64(entries[i].Block) >= image.Blocks(a.r.spec.Size) {
			return fmt.Errorf("%w: block %d is out of range for region %s (at most %d blocks)", wire.ErrFrame, entries[i].Block, a.r.spec.Name, image.Blocks(a.r.spec.Size))
		}
	}
	return a.take(p.in, entries, again)
}

// arriving finds or makes the buffer of a region of an image that is arriving (w.mu is held). The buffer belongs to the connection's reader until the image is
// complete.
func (w *follower) arriving(p *peer, h *wire.Head) (*arriving, error) {
	r, err := w.region(p.s, h.Region)
	if err != nil {
		return nil, err
	}
	in, err := w.incoming(p, h)
	if err != nil {
		return nil, err
	}
	a := in.parts[h.Region]
	if a == nil {
		a = &arriving{r: r, full: p.lacks[r.spec.Name]}
		if a.full == nil { // recycling an unused buffer would shrink it, which looks as if memory had been freed
			if a.buf, err = w.buffer(p.s, r); err != nil {
				return nil, err
			}
		}
		in.parts[h.Region] = a
	}
	return a, nil
}

func (w *follower) incoming(p *peer, h *wire.Head) (*incoming, error) {
	in := w.open[arrival{p, h.Tx}]
	if in == nil {
		if w.opened(p) >= maxOpen {
			return nil, fmt.Errorf("%w: more than %d images are in transit", wire.ErrFrame, maxOpen)
		}
		in = &incoming{p: p, tx: h.Tx, epoch: h.Epoch, parts: map[uint32]*arriving{}}
		w.open[arrival{p, h.Tx}] = in
	}
	return in, nil
}

// opened counts the images that are arriving by a connection (w.mu is held).
func (w *follower) opened(p *peer) (n int) {
	for a := range w.open {
		if a.p == p {
			n++
		}
	}
	return n
}

func (w *follower) buffer(s *Server, r *region) (*store.Buffer, error) {
	if free := w.free[r]; len(free) > 0 {
		b := free[len(free)-1]
		w.free[r] = free[:len(free)-1]
		return b, nil
	}
	w.next++
	return s.store.NewBuffer(fmt.Sprintf("%s.in%d", r.spec.Name, w.next), store.BufferSize(r.spec.Size))
}

// take reads blocks from the connection into the buffer, each to the place of its number if it came before, and verifies them.
func (a *arriving) take(conn io.Reader, entries []store.Entry, again bool) error {
	at := len(a.entries)
	if again && a.slots == nil {
		a.slots = map[uint32]int{}
		for i, e := range a.entries {
			a.slots[e.Block] = i
		}
	}
	for i, e := range entries {
		slot := len(a.entries)
		if a.slots != nil {
			if have, ok := a.slots[e.Block]; ok {
				slot = have
			}
			a.slots[e.Block] = slot
		}
		if slot == len(a.entries) {
			if uint64(slot) >= image.Blocks(a.r.spec.Size) {
				return fmt.Errorf("%w: received more than %d blocks for region %s", wire.ErrFrame, slot, a.r.spec.Name)
			}
			a.entries = append(a.entries, e)
		} else {
			a.entries[slot] = e
		}
		if a.slots != nil {
			if err := a.read(conn, slot, 1); err != nil {
				return err
			}
		} else if i == len(entries)-1 {
			return a.read(conn, at, len(entries))
		}
	}
	return nil
}

func (a *arriving) read(conn io.Reader, slot, n int) error {
	for ; n > 0; slot, n = slot+atOnce, n-atOnce {
		entries := a.entries[slot:][:min(n, atOnce)]
		b := a.buf.Mem[a.r.data()+uint64(slot)*image.Block:][:len(entries)*image.Block]
		if _, err := io.ReadFull(conn, b); err != nil {
			return err
		}
		for i, e := range entries {
			if image.BlockSum(b[i*image.Block:][:image.Block]) != e.Sum {
				return fmt.Errorf("%w: checksum mismatch in block %d of region %s", wire.ErrFrame, e.Block, a.r.spec.Name)
			}
		}
	}
	return nil
}

// commit: the image is complete.
func (w *follower) commit(p *peer, h *wire.Head) error {
	parts, moment, err := wire.ParseCommit(h.Body)
	if err != nil {
		return err
	}
	s := p.s
	w.mu.Lock()
	defer w.mu.Unlock()
	w.room(p, maxWaiting)
	if !w.followed(p, h) {
		return nil
	}
	in, err := w.incoming(p, h)
	if err != nil {
		return err
	}
	delete(w.open, arrival{p, h.Tx})
	in.commit, in.moment, in.epoch, in.tenure = parts, moment, h.Epoch, p.tenure
	c := image.Complete{ID: h.Tx, Epoch: h.Epoch, Moment: moment}
	var full error // why one of the regions cannot be held
	var which *region
	for _, pt := range parts {
		r, err := w.region(s, pt.Region)
		if err != nil {
			return err
		}
		if a := in.parts[pt.Region]; a == nil {
			in.parts[pt.Region] = &arriving{r: r}
		} else if !moment && a.full == nil && uint32(len(a.entries)) != pt.Blocks {
			return fmt.Errorf("%w: image %d of region %s declares %d blocks, but %d were received", wire.ErrFrame, pt.Head.Number, r.spec.Name, pt.Blocks, len(a.entries))
		}
		if full == nil {
			full, which = cmp.Or(in.parts[pt.Region].full, p.lacks[r.spec.Name]), r
		}
		if full == nil {
			full = w.fit(s, r, pt.Head.Size, pt.Head.Layout)
		}
		c.Regions = append(c.Regions, image.Region{Name: r.spec.Name, Full: pt.Full, Base: pt.Base, Head: pt.Head})
	}
	if full != nil {
		w.recycle(in)
		return w.refuse(p, h.Epoch, which.spec.Name, full, false)
	}
	w.waiting[h.Tx] = in
	usable, err := w.keeper.Take(c, s.filesHeld())
	if err != nil {
		delete(w.waiting, h.Tx)
		w.recycle(in)
		return w.refuse(p, h.Epoch, c.Regions[0].Name, err, true)
	}
	w.watch()
	return w.use(s, usable)
}

// watch has the files looked at while something waits for them (w.mu is held).
func (w *follower) watch() {
	if w.keeper.Waiting() > 0 {
		select {
		case w.late <- struct{}{}:
		default:
		}
	}
}

// room reads no more from the active while too much waits for the files (w.mu is held, and let go meanwhile).
func (w *follower) room(p *peer, most int) {
	for s := p.s; w.keeper.Waiting() >= most && w.from == p; {
		w.mu.Unlock()
		time.Sleep(time.Millisecond)
		s.mu.Lock()
		over := s.closed || s.role != wire.Standby
		s.mu.Unlock()
		w.mu.Lock()
		if over {
			return
		}
	}
}

func (s *Server) filesHeld() uint64 {
	if s.cfg.FilesHeld == nil {
		return 1<<64 - 1
	}
	return s.cfg.FilesHeld()
}

// use makes complete images the newest ones, adds records to their logs, in order, and acknowledges them (w.mu is held).
func (w *follower) use(s *Server, usable []image.Complete) error {
	var errs []error
	for _, c := range usable {
		in := w.waiting[c.ID]
		delete(w.waiting, c.ID)
		keep := w.keep
		if in.record != nil {
			keep = w.keepRecord
		}
		if err := keep(s, in); err != nil {
			errs = append(errs, err)
		}
		w.recycle(in)
	}
	return errors.Join(errs...)
}

func (w *follower) keep(s *Server, in *incoming) error {
	regs := make([]*region, 0, len(in.commit))
	slices.SortFunc(in.commit, func(a, b wire.CommitPart) int { return int(a.Region) - int(b.Region) })
	for _, pt := range in.commit {
		regs = append(regs, in.parts[pt.Region].r)
	}
	lock(regs)
	defer unlock(regs)
	changes := make([]store.Change, len(regs))
	for i, pt := range in.commit {
		a := in.parts[pt.Region]
		if a.r.img == nil {
			return fmt.Errorf("%w: region %s was not defined", wire.ErrFrame, a.r.spec.Name)
		}
		ch := store.Change{Region: a.r.img, Full: pt.Full, Head: pt.Head, Entries: a.entries, DataOff: a.r.data()}
		if a.buf != nil {
			ch.Buffer = a.buf.Name
			ch.Data = a.buf.Mem[a.r.data():][:len(a.entries)*image.Block]
			copy(a.buf.Mem, entryBytes(a.entries))
		}
		if sum := a.r.img.SumAfter(pt.Full, a.entries); sum != pt.Head.Sum {
			return fmt.Errorf("%w: checksum mismatch in image %d of region %s: %016x on this node, %016x on the active node", wire.ErrFrame, pt.Head.Number, a.r.spec.Name, sum, pt.Head.Sum)
		}
		changes[i] = ch
	}
	for i, r := range regs { // before the commit, so that no crash leaves an image of this tenure with the log of another
		if in.moment && !image.KeepsLog(r.img.Head(), r.img.LogTenure(), cmp.Or(in.tenure, in.epoch)) {
			r.img.Log().Reset(in.commit[i].Head.LogSeq)
		}
	}
	err := s.store.Commit(changes, func() {
		in.p.sendFrame(&wire.Frame{Kind: wire.PeerAck, Epoch: in.epoch, Tx: in.tx})
	})
	if err != nil {
		return err
	}
	for i, r := range regs {
		if in.moment {
			r.img.SetLogTenure(in.tenure)
		}
		r.noteView(in.commit[i].Full, changes[i].Entries)
	}
	s.shown(regs)
	return nil
}

func entryBytes(e []store.Entry) []byte {
	if len(e) == 0 {
		return nil
	}
	return unsafe.Slice((*byte)(unsafe.Pointer(&e[0])), len(e)*store.EntrySize)
}

// noteView notes what the waiting application's memory lacks now (r.mu is held).
func (r *region) noteView(full bool, entries []store.Entry) {
	o := r.view
	if o == nil {
		return
	}
	if o.stale == nil {
		o.stale = newBlocks(r)
	}
	o.stale.add(entries)
	for i := range o.stale {
		if full {
			o.stale[i] = ^uint64(0)
		}
	}
}

// shown tells the waiting applications of new images, and of none before they have taken the one before: one that does not read must not hold the next images up
// (the regions' locks are held).
func (s *Server) shown(regs []*region) {
	now := time.Now()
	for _, r := range regs {
		s.mu.Lock()
		r.since = now
		var ears []*session
		if r.owner != nil && r.view != nil && !r.told {
			ears = r.owner.ears()
			r.told = len(ears) > 0
		}
		s.mu.Unlock()
		for _, c := range ears {
			c.send(&wire.App{Kind: wire.Image, Region: r.no, Value: r.img.Head().Number})
		}
	}
}
