package memory

import (
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/memory/image"
	"github.com/hanode/hanode/replication/memory/store"
	"github.com/hanode/hanode/replication/memory/wire"
)

// prepare makes sure that there is an image of the region that fits what the application asked for.
func (s *Server) prepare(r *region, o *opened, ask *wire.Opening) error {
	s.follow.mu.Lock()
	defer s.follow.mu.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	s.mu.Lock()
	role := s.role
	s.mu.Unlock()
	if role == wire.Fenced {
		return s.fencedError()
	}
	discard := ask.Flags&wire.OpenDiscard != 0 && role == wire.Active
	fresh := r.img == nil || discard
	var lastRecord uint64
	if r.img != nil {
		lastRecord = r.img.Log().Last()
	}
	if err := s.fit(r, o.size, o.layout, discard); err != nil {
		return err
	}
	if fresh {
		if role == wire.Active {
			return s.begin(r, lastRecord)
		}
		s.follow.keeper.Hold(r.spec.Name, r.img.Head())
	}
	h := r.img.Head()
	if role == wire.Standby {
		want := ask.Layout
		if ask.Flags&wire.OpenAnyLayout != 0 {
			want = 0
		}
		s.follow.keeper.Want(r.spec.Name, want)
		if s.follow.unread { // it may be read now
			s.follow.unread = false
			s.follow.abandon()
		}
	}
	if h.Number > 0 && h.Layout != ask.Layout && ask.Flags&wire.OpenAnyLayout == 0 {
		return refuse(wire.Layout, "region %s contains an image with layout version %d, but this application uses version %d: start the version that wrote the image, open it with the any-layout option and convert it, or discard it", r.spec.Name, h.Layout, ask.Layout)
	}
	o.size = max(o.size, h.Size)
	return nil
}

// begin commits the empty image of a region that is new on the active (r.mu). The image covers the records of a discarded region, so that
// the standbys drop them too.
func (s *Server) begin(r *region, lastRecord uint64) error {
	h := r.img.Head()
	r.img.SetLogTenure(cluster.Epoch(s.promoted.Load()))
	h.Made, h.LogSeq = time.Now().UnixNano(), lastRecord
	s.mu.Lock()
	s.number++
	h.Epoch, h.Gen, h.Number = s.led, s.act.Facts().Gen, s.number
	_, peers := s.snapshot()
	r.since = time.Now()
	s.mu.Unlock()
	if err := s.store.Commit([]store.Change{{Region: r.img, Full: true, Head: h}}, nil); err != nil {
		return err
	}
	for _, p := range peers {
		p.lose(r)
	}
	return nil
}

// checkpoint makes what lies in staging memory the newest image of its regions, and answers when the in-sync members hold it.
func (c *session) checkpoint(m *wire.App) error {
	s := c.s
	var few [2]wire.Part
	parts, err := wire.ParseParts(m.Body, few[:0])
	if err != nil {
		return refuse(wire.Invalid, "service %s: %v", s.cfg.Service, err)
	}
	if err := s.mayAct(); err != nil {
		return err
	}
	slices.SortFunc(parts, func(a, b wire.Part) int { return int(a.Region) - int(b.Region) })
	regs := make([]*region, len(parts))
	for i, p := range parts {
		o := c.open[p.Region]
		if o == nil || i > 0 && parts[i-1].Region == p.Region {
			return refuse(wire.Unknown, "service %s: region %d is not open on this connection, or is listed twice", s.cfg.Service, p.Region)
		}
		regs[i] = o.r
	}
	lock(regs)
	f, done, err := c.commit(m, parts, regs)
	unlock(regs)
	if err != nil {
		return err
	}
	c.finish(f, done)
	return nil
}

// finish answers what may be answered now, and waits for a moment if f is not among it.
func (c *session) finish(f *flight, done []*flight) {
	answer(done)
	if !f.over.Load() {
		c.hear(f)
	}
}

func lock(regs []*region) {
	for _, r := range regs {
		r.mu.Lock()
	}
}

func unlock(regs []*region) {
	for _, r := range regs {
		r.mu.Unlock()
	}
}

// commit does the work of checkpoint (the regions' locks are held).
func (c *session) commit(m *wire.App, parts []wire.Part, regs []*region) (*flight, []*flight, error) {
	s := c.s
	t := &taking{changes: make([]store.Change, len(parts)), from: make([]source, len(parts))}
	news := false
	for i, p := range parts {
		o := c.open[p.Region]
		if err := t.begin(i, o, p); err != nil {
			return nil, nil, err
		}
		ch, old := &t.changes[i], o.r.img.Head()
		ch.Head = old
		ch.Head.Size, ch.Head.Layout, ch.Head.LogSeq = o.size, o.layout, o.r.img.Log().Last()
		news = news || len(ch.Entries) > 0 || ch.Head != old
	}
	f := &flight{c: c, regs: regs, m: wire.App{Kind: m.Kind | wire.Answer, ID: m.ID}}
	if !news { // the newest image is this one
		for i := range t.changes {
			f.numbers = append(f.numbers, t.changes[i].Head.Number)
			f.m.Value = max(f.m.Value, t.changes[i].Head.Number)
		}
		t = nil
	}
	done, err := s.fly(f, t)
	return f, done, err
}

// fileSeq is up to where the files are that the application may have seen: what it checkpoints or appends now goes with them.
func (s *Server) fileSeq() uint64 {
	if s.cfg.FileSeq == nil {
		return 0
	}
	return s.cfg.FileSeq()
}

// fly gives an image its number, sends it and keeps it. Without changes it only waits for the newest one.
func (s *Server) fly(f *flight, t *taking) ([]*flight, error) {
	files := s.fileSeq()
	now := time.Now()
	f.begun = now
	s.mu.Lock()
	if !s.act.Leads() {
		defer s.mu.Unlock()
		return nil, s.fencedError()
	}
	if s.tooManyPending(f.c) {
		defer s.mu.Unlock()
		return nil, refuse(wire.Busy, "service %s: %d checkpoints are waiting for the standby; wait for one to complete before starting another", s.cfg.Service, maxPending)
	}
	if f.kept.Store(t == nil); t != nil {
		s.number++
		f.m.Value = s.number
		for i := range t.changes {
			h := &t.changes[i].Head
			f.numbers = append(f.numbers, s.number)
			h.Epoch, h.Gen, h.Number, h.FileSeq, h.Made = s.led, s.act.Facts().Gen, s.number, files, now.UnixNano()
		}
		for _, r := range f.regs {
			r.since = now
		}
	}
	s.enter(f)
	var few [4]*peer
	peers := few[:0]
	for _, p := range s.peers {
		peers = append(peers, p)
	}
	s.mu.Unlock()
	if t != nil {
		for _, p := range peers {
			p.sendImage(f.no, f.regs, t)
		}
		t.finish()
		if err := s.store.Commit(t.changes, func() { f.kept.Store(true) }); err != nil {
			panic("the store rejected a verified image: " + err.Error()) // stopping beats guessing: the standby holds it already
		}
		for i := range t.changes {
			f.regs[i].buf.Used(t.changes[i].DataOff + uint64(len(t.changes[i].Data)))
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.settle(), nil
}

// append adds a record to the message log beside the region.
func (c *session) append(m *wire.App, o *opened) error {
	s, r := c.s, o.r
	if err := s.mayAct(); err != nil {
		return err
	}
	r.mu.Lock()
	seq, files := r.img.Log().Last()+1, s.fileSeq()
	if err := r.img.Log().Append(seq, m.Body); err != nil {
		r.mu.Unlock()
		return refuse(wire.LogFull, "region %s: %v", r.spec.Name, err)
	}
	r.img.NoteFiles(files)
	f := &flight{c: c, regs: []*region{r}, seq: seq, m: wire.App{Kind: m.Kind | wire.Answer, ID: m.ID, Region: r.no, Value: seq}, begun: time.Now()}
	s.mu.Lock()
	if !s.act.Leads() {
		s.mu.Unlock()
		r.mu.Unlock()
		return s.fencedError()
	}
	s.enter(f)
	_, peers := s.snapshot()
	s.mu.Unlock()
	for _, p := range peers {
		p.sendRecord(f.no, r, seq, files, m.Body)
	}
	f.kept.Store(true) // not before it counts as sent: a member that nobody waits for could pass for one that holds everything
	r.mu.Unlock()
	s.mu.Lock()
	done := s.settle()
	s.mu.Unlock()
	c.finish(f, done)
	return nil
}

func (c *session) grow(m *wire.App, o *opened) error {
	s, r := c.s, o.r
	if err := s.mayAct(); err != nil {
		return err
	}
	if err := image.CheckSize(r.spec.Name, m.Value, r.spec.Size); err != nil {
		return refuse(wire.TooBig, "%v", err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if m.Value < o.size {
		return refuse(wire.Invalid, "region %s has %d bytes and cannot shrink to %d", r.spec.Name, o.size, m.Value)
	}
	if err := s.fit(r, m.Value, 0, false); err != nil {
		return err
	}
	if err := o.live.Truncate(int64(round(m.Value))); err != nil {
		return fmt.Errorf("cannot grow region %s to %d bytes: %w", r.spec.Name, m.Value, err)
	}
	o.size = m.Value
	info := s.info(o)
	c.send(&wire.App{Kind: m.Kind | wire.Answer, ID: m.ID, Region: r.no, Value: o.size, Body: info.Append(nil)})
	return nil
}

// take brings the application's memory to the newest image: on a standby, what has changed since the last time.
func (c *session) take(m *wire.App, o *opened) error {
	if err := c.s.settled(c, o.r); err != nil {
		return err
	}
	if err := o.show(m.Flags&1 != 0 || o.own); err != nil {
		return err
	}
	o.own = false
	o.r.mu.Lock()
	info := c.s.info(o)
	o.r.mu.Unlock()
	c.send(&wire.App{Kind: m.Kind | wire.Answer, ID: m.ID, Region: o.r.no, Value: info.Number, Body: info.Append(nil)})
	return nil
}

// replay gives the records that the newest image does not contain.
func (c *session) replay(m *wire.App, o *opened) error {
	r := o.r
	r.mu.Lock()
	defer r.mu.Unlock()
	last := r.img.Head().LogSeq
	err := r.img.Log().Each(last, func(seq uint64, data []byte) error {
		last = seq
		c.send(&wire.App{Kind: wire.Record | wire.Answer, ID: m.ID, Region: r.no, Value: seq, Body: data})
		return nil
	})
	if err != nil {
		return err
	}
	c.send(&wire.App{Kind: m.Kind | wire.Answer, ID: m.ID, Region: r.no, Value: last})
	return nil
}

// show copies blocks of the newest image into the application's memory: all of them, or those that changed since the last time.
func (o *opened) show(all bool) error {
	r := o.r
	r.mu.Lock()
	defer r.mu.Unlock()
	r.told = false
	h := r.img.Head()
	if h.Size > o.size {
		if err := o.live.Truncate(int64(round(h.Size))); err != nil {
			return fmt.Errorf("cannot grow region %s to %d bytes: %w", r.spec.Name, h.Size, err)
		}
		o.size = h.Size
	}
	n := image.Blocks(h.Size)
	if !all && o.stale == nil {
		return nil
	}
	if all {
		if err := zero(o.live); err != nil {
			return fmt.Errorf("region %s: %w", r.spec.Name, err)
		}
	}
	data := r.img.Data()
	for i := uint64(0); i < n; i++ {
		if !all && o.stale[i/64] == 0 {
			i |= 63
			continue
		}
		if all && r.img.BlockSum(uint32(i)) == 0 || !all && o.stale[i/64]&(1<<(i%64)) == 0 {
			continue
		}
		if _, err := o.live.WriteAt(data[i*image.Block:][:image.Block], int64(i*image.Block)); err != nil {
			return fmt.Errorf("region %s: cannot write block %d of image %d: %w", r.spec.Name, i, h.Number, err)
		}
	}
	o.stale = nil
	r.view = o
	return nil
}

// zero empties memory that may have anything in it.
func zero(f *os.File) error {
	st, err := f.Stat()
	if err != nil {
		return err
	}
	return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, st.Size())
}
