package memory

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"net"
	"sync"
	"time"
	"unsafe"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/boottime"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/memory/image"
	"github.com/hanode/hanode/replication/memory/socket"
	"github.com/hanode/hanode/replication/memory/store"
	"github.com/hanode/hanode/replication/memory/wire"
)

const (
	// window is how many bytes may be under way to a member before its regions are brought up to date in the background instead.
	window = 64 << 20
	// writeTimeout ends a connection whose other side does not read. Checkpoints stand still meanwhile, also where nobody waits for that member: no longer than for one that
	// is in sync (rule D4).
	writeTimeout = 2 * time.Second
	helloTimeout = 5 * time.Second
)

var le = binary.LittleEndian

// peer is the connection to another member's server.
type peer struct {
	s      *Server
	member cluster.MemberNo
	added  uint64              // its place among all connections
	inc    cluster.Incarnation // of its run, as it says
	conn   net.Conn
	in     *bufio.Reader // of conn: a small checkpoint arrives whole in one piece
	kick   chan struct{} // something is to be brought up to date
	done   chan struct{} // the connection has ended

	eager *socket.Eager // below conn; nil: nobody but the reader reads
	turn  sync.Mutex    // is held by who reads; taken before all others
	call  chan struct{} // the reader is to come back

	// lacks holds the regions that were refused for lack of memory (follow.mu). Their images that were in transit are refused too,
	// because they would take the memory that refuse waits for.
	lacks map[string]error

	tenure cluster.Epoch // see wire.Asking; used by the reading goroutine

	head  [wire.FrameHeader]byte // used by the reading goroutine
	table [wire.PagesFixed + wire.PageBlocks*store.EntrySize]byte

	wmu   sync.Mutex // writes
	out   []byte
	body  []byte
	armed time.Time     // when the time-out of writes was set last
	epoch cluster.Epoch // of the frames that are sent

	mu        sync.Mutex // below; taken after a region's lock, never held while writing
	following bool       // it takes images from this server
	state     map[*region]*peerRegion
	tx        uint64
	sent      []sent          // not acknowledged yet, oldest first
	bytes     int             // of them
	moving    bool            // regions are being sent whole, and their records after them: sent does not tell of all
	syncs     int             // whole images that it refused, one after the other
	heard     bool            // who waits for an acknowledgement would read it himself
	others    cluster.Instant // up to when the reader leaves it to them, and
	stays     cluster.Instant // before when he does not

	// s.mu:
	session uint64       // by which the rule knows it; 0: by none
	have    *wire.Having // what it holds, until it is sent what it lacks
	goOn    bool         // the rule lets it follow
	lost    string       // why it lacks images that the log believes it to hold
}

// peerRegion is what is known of a region at the other member.
type peerRegion struct {
	defined bool
	synced  bool       // every checkpoint was sent since one that it holds
	full    bool       // not synced: whole image; otherwise the blocks in dirty
	dirty   blocks     // that it lacks
	base    image.Head // what was sent last
	acked   uint64     // number of the newest image that it holds
	logged  uint64     // the last record that it holds
	refused string     // why it cannot hold the region
}

type sent struct {
	no    uint64 // of the question for which it was sent; 0: a region itself, which nobody need have asked for in this tenure
	tx    uint64
	regs  []*region
	heads []image.Head
	seq   uint64 // of a record; 0: an image
	bytes int
	at    time.Time
}

// AddConn gives the server a connection of channel memory with another member, after TLS. It belongs to the server from now on and takes the place
// of an older one.
func (s *Server) AddConn(m cluster.MemberNo, conn net.Conn) {
	p := &peer{s: s, member: m, conn: conn, in: bufio.NewReaderSize(conn, 16<<10), kick: make(chan struct{}, 1), done: make(chan struct{}), eager: eagerOf(conn), call: make(chan struct{}, 1), state: map[*region]*peerRegion{}}
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		conn.Close()
		return
	}
	s.added++
	p.added = s.added
	s.wg.Go(p.run)
	s.mu.Unlock()
}

func (p *peer) run() {
	s := p.s
	err := p.greet()
	if err == nil {
		err = p.serve()
	}
	p.conn.Close()
	close(p.done)
	s.follow.lost(p)
	s.mu.Lock()
	s.perform(s.act.Lost(boottime.Now(), p.member, p.session))
	done := s.settle()
	if s.peers[p.member] == p {
		delete(s.peers, p.member)
	}
	if f := s.cfg.Events.Dial; f != nil && !s.closed {
		s.event(func() { f(p.member) })
	}
	closed := s.closed
	s.mu.Unlock()
	answer(done)
	if !closed {
		s.log.Info("memory replication connection closed", "peer", p.member, "err", err)
	}
}

var errReplaced = errors.New("replaced by a newer connection")

// replaces reports whether p, which may be nil, is a newer connection to the same member.
func (p *peer) replaces(other *peer) bool {
	return p != nil && p.member == other.member && p.added > other.added
}

// serve speaks with the member, in the place of an earlier connection.
func (p *peer) serve() error {
	s := p.s
	s.mu.Lock()
	old := s.peers[p.member]
	if old.replaces(p) { // else each side could end the one that the other has kept
		s.mu.Unlock()
		return errReplaced
	}
	s.peers[p.member] = p
	active, e := s.act.Leads(), s.led
	if active {
		s.meet(p)
	}
	closed := s.closed
	s.mu.Unlock()
	if old != nil {
		old.conn.Close()
	}
	if closed {
		p.conn.Close()
	}
	s.wg.Go(p.sync)
	if active {
		p.ask(e, false)
	}
	return p.read()
}

// greet makes sure that both speak of the same service in the same version.
func (p *peer) greet() error {
	s := p.s
	p.conn.SetDeadline(time.Now().Add(helloTimeout))
	mine := wire.Greeting{Cluster: s.cfg.Cluster, Service: s.cfg.Service, Member: s.cfg.Self.Member, Inc: s.cfg.Self.Inc, Oldest: wire.FrameVersion, Newest: wire.FrameVersion}
	sent := make(chan error, 1)
	go func() { sent <- p.sendJSON(wire.PeerHello, 0, mine) }()
	var theirs wire.Greeting
	h, err := p.readFrame()
	if err == nil && h.Kind != wire.PeerHello {
		err = fmt.Errorf("%w: the first frame is not a handshake", wire.ErrFrame)
	}
	if err == nil {
		err = said(&h, &theirs)
	}
	if e := <-sent; err == nil {
		err = e
	}
	switch {
	case err != nil:
		return err
	case theirs.Cluster != mine.Cluster || theirs.Service != mine.Service:
		return fmt.Errorf("member %d is replicating a different service (%s of cluster %s)", p.member, theirs.Service, theirs.Cluster)
	case theirs.Member != p.member:
		return fmt.Errorf("member %d identifies itself as member %d", p.member, theirs.Member)
	case theirs.Oldest > mine.Newest || theirs.Newest < mine.Oldest:
		return fmt.Errorf("member %d supports memory protocol versions %d to %d, but this node supports %d to %d: upgrade the older node", p.member, theirs.Oldest, theirs.Newest, mine.Oldest, mine.Newest)
	}
	p.armed = time.Time{} // nobody else writes yet
	p.inc = theirs.Inc
	return p.conn.SetDeadline(time.Time{})
}

// readFrame reads a frame; of one with blocks only the head.
func (p *peer) readFrame() (h wire.Head, err error) {
	if h, err = wire.ReadHead(p.in, &p.head); err != nil || h.Kind == wire.PeerPages {
		return h, err
	}
	h.Body = make([]byte, h.Len)
	if _, err := io.ReadFull(p.in, h.Body); err != nil {
		return h, err
	}
	return h, h.Check(h.Body)
}

// said reads what a frame says in JSON.
func said(h *wire.Head, v any) error {
	if err := json.Unmarshal(h.Body, v); err != nil {
		return fmt.Errorf("%w: %w", wire.ErrFrame, err)
	}
	return nil
}

// next serves a frame (the turn is held).
func (p *peer) next() error {
	h, err := p.readFrame()
	if err != nil {
		return err
	}
	return p.frame(&h)
}

func (p *peer) frame(h *wire.Head) error {
	w := &p.s.follow
	switch h.Kind {
	case wire.PeerPages:
		return w.pages(p, h)
	case wire.PeerAck, wire.PeerLogged:
		p.onAck(h)
		return nil
	case wire.PeerHave:
		var have wire.Having
		err := said(h, &have)
		if err == nil {
			p.onHave(&have)
		}
		return err
	case wire.PeerRefuse:
		var r wire.Refusal
		err := said(h, &r)
		if err == nil {
			p.onRefuse(&r)
		}
		return err
	case wire.PeerAsk:
		return w.ask(p, h)
	case wire.PeerDefine:
		return w.define(p, h)
	case wire.PeerCommit:
		return w.commit(p, h)
	case wire.PeerRecord:
		return w.record(p, h)
	}
	return fmt.Errorf("%w: unknown frame type %d", wire.ErrFrame, h.Kind)
}

// write sends bytes; a failure ends the connection.
func (p *peer) write(b []byte) error {
	if now := time.Now(); now.Sub(p.armed) > time.Second {
		p.armed = now
		p.conn.SetWriteDeadline(now.Add(writeTimeout))
	}
	_, err := p.conn.Write(b)
	if err != nil {
		p.conn.Close()
		p.mu.Lock()
		p.following = false // it lacks what was to be written, and must not be taken for one that has caught up
		p.mu.Unlock()
	}
	return err
}

func (p *peer) sendFrame(f *wire.Frame) error {
	p.wmu.Lock()
	defer p.wmu.Unlock()
	p.out = wire.AppendFrame(p.out[:0], f)
	return p.write(p.out)
}

func (p *peer) sendJSON(kind wire.FrameKind, e cluster.Epoch, v any) error {
	body, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return p.sendFrame(&wire.Frame{Kind: kind, Epoch: e, Body: body})
}

// ask tells the other member that this one leads.
func (p *peer) ask(e cluster.Epoch, again bool) {
	p.sendNow(wire.PeerAsk, e, wire.Asking{Again: again, Tenure: cluster.Epoch(p.s.promoted.Load())})
}

// sendNow sends in the newest epoch, which is e at least.
func (p *peer) sendNow(kind wire.FrameKind, e cluster.Epoch, v any) error {
	body, err := json.Marshal(v)
	if err != nil {
		return err
	}
	p.wmu.Lock()
	defer p.wmu.Unlock()
	p.epoch = max(p.epoch, e)
	p.out = wire.AppendFrame(p.out[:0], &wire.Frame{Kind: kind, Epoch: p.epoch, Body: body})
	return p.write(p.out)
}

// raise lets frames of a Bump's epoch be preceded by its announcement, although SetFacts has not come to it yet (p.wmu is held).
func (p *peer) raise(e cluster.Epoch) {
	if e > p.epoch {
		p.epoch = e
		p.out = wire.AppendFrame(p.out, &wire.Frame{Kind: wire.PeerAsk, Epoch: e, Body: fmt.Appendf(nil, `{"again":true,"tenure":%d}`, p.s.promoted.Load())})
	}
}

// onHave: the other member follows this one. If it lacks images that the log believes it to hold, it has to leave the in-sync set first.
func (p *peer) onHave(have *wire.Having) {
	s := p.s
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.act.Leads() {
		return
	}
	plan := insync.PlanTail
	if have.Lost != "" {
		plan = insync.PlanResync
	}
	p.have, p.lost = have, have.Lost
	s.compared(p, plan)
	p.poke()
}

// begin lets the member follow, if it may and does not yet. What it holds decides what it is sent.
func (p *peer) begin() {
	s := p.s
	s.mu.Lock()
	have := p.have
	if !p.goOn || have == nil {
		s.mu.Unlock()
		return
	}
	p.have, p.lost = nil, ""
	s.mu.Unlock()
	held := map[string]wire.Held{}
	for _, h := range have.Regions {
		held[h.Name] = h
	}
	lock(s.list)
	p.mu.Lock()
	p.following, p.sent, p.bytes = true, nil, 0
	for _, r := range s.list {
		if r.img == nil {
			continue
		}
		// Everything begins with a moment: all regions or none, because they may have been taken together. What it holds already is not sent again.
		st := &peerRegion{full: true}
		if h, ok := held[r.spec.Name]; ok && h.Head.Same(r.img.Head()) {
			st.full, st.base, st.dirty = false, h.Head, newBlocks(r)
		}
		p.state[r] = st
	}
	p.mu.Unlock()
	unlock(s.list)
}

// blocks is a set of blocks of a region, a bit each.
type blocks []uint64

func newBlocks(r *region) blocks { return make(blocks, (image.Blocks(r.spec.Size)+63)/64) }

func (b blocks) add(entries []store.Entry) {
	for _, e := range entries {
		b[e.Block/64] |= 1 << (e.Block % 64)
	}
}

func (b blocks) count() (n int) {
	for _, w := range b {
		n += bits.OnesCount64(w)
	}
	return n
}

func (p *peer) poke() {
	select {
	case p.kick <- struct{}{}:
	default:
	}
}

// lose notes that the other member needs the whole region (r.mu is held).
func (p *peer) lose(r *region) {
	p.mu.Lock()
	if p.following {
		p.state[r] = &peerRegion{full: true}
	}
	p.mu.Unlock()
	p.poke()
}

// sendImage sends a checkpoint, if the member is up to date in all its regions; if not, it notes what the member lacks (the regions' locks are held).
func (p *peer) sendImage(no uint64, regs []*region, t *taking) {
	p.mu.Lock()
	if !p.following {
		p.mu.Unlock()
		return
	}
	size, synced := 0, true
	for i, r := range regs {
		st := p.state[r]
		if st == nil {
			st = &peerRegion{full: true}
			p.state[r] = st
		}
		synced = synced && st.synced
		size += len(t.changes[i].Data)
	}
	if !synced || p.bytes > window {
		for i, r := range regs {
			p.state[r].lack(r, t.changes[i].Entries)
		}
		p.mu.Unlock()
		p.poke()
		return
	}
	p.tx++
	tx := p.tx
	p.mu.Unlock()
	p.wmu.Lock()
	defer p.wmu.Unlock()
	p.out = p.out[:0]
	p.raise(t.changes[0].Head.Epoch)
	for i, r := range regs {
		ch := &t.changes[i]
		if p.blocks(r.no, tx, 0, ch.Entries, ch.Data, func(n int) { t.upTo(i, n) }) != nil {
			return
		}
	}
	t.finish()
	body := wire.AppendCommit(p.body[:0], p.complete(no, tx, regs, t.changes, size), false)
	p.out = wire.AppendFrame(p.out, &wire.Frame{Kind: wire.PeerCommit, Epoch: p.epoch, Tx: tx, Body: body})
	p.body = body
	p.write(p.out)
}

// complete notes that an image was sent, whose acknowledgement is waited for, and says what it consists of. If the member has begun anew while the blocks were written, it
// gets them again, and refuses the image or holds it: both is well.
func (p *peer) complete(no, tx uint64, regs []*region, changes []store.Change, size int) (parts []wire.CommitPart) {
	p.mu.Lock()
	defer p.mu.Unlock()
	sn, synced := sent{no: no, tx: tx, regs: regs, bytes: size, at: time.Now()}, true
	for i, r := range regs {
		part := wire.CommitPart{Region: r.no, Blocks: uint32(len(changes[i].Entries)), Head: changes[i].Head}
		if st := p.state[r]; st != nil {
			part.Base = st.base
			if !st.synced {
				st.lack(r, changes[i].Entries)
			} else {
				st.base = part.Head
			}
			synced = synced && st.synced
		}
		parts = append(parts, part)
		sn.heads = append(sn.heads, part.Head)
	}
	if synced && p.following {
		p.sent = append(p.sent, sn)
		p.bytes += size
		if size > small { // its acknowledgement comes while the image is being kept here
			p.recall()
		}
	}
	return parts
}

// lack notes blocks that the member does not have.
func (st *peerRegion) lack(r *region, entries []store.Entry) {
	st.synced = false
	if st.full && st.dirty == nil {
		return // everything is still to come
	}
	if st.dirty == nil {
		st.dirty = newBlocks(r)
	}
	st.dirty.add(entries)
}

// small is up to where blocks are copied behind their header, so that one write takes all.
const small = 64 << 10

// blocks writes frames of blocks; small ones are left in p.out for the next write (p.wmu is held). ready is called before the first n of them are looked at.
func (p *peer) blocks(no uint32, tx uint64, flags uint32, entries []store.Entry, data []byte, ready func(n int)) error {
	for at := 0; len(entries) > 0; {
		n := min(len(entries), wire.PageBlocks)
		at += n
		ready(at)
		head := wire.PagesHead(n)
		begin := len(p.out)
		p.out = append(p.out, make([]byte, wire.FrameHeader+head)...)
		b := p.out[begin+wire.FrameHeader:]
		le.PutUint32(b, uint32(n))
		le.PutUint32(b[4:], flags)
		copy(b[wire.PagesFixed:], unsafe.Slice((*byte)(unsafe.Pointer(&entries[0])), n*store.EntrySize))
		wire.PutHeader(p.out[begin:], &wire.Frame{Kind: wire.PeerPages, Region: no, Epoch: p.epoch, Tx: tx}, head+n*image.Block, b)
		if len(data) <= small {
			p.out = append(p.out, data[:n*image.Block]...)
		} else {
			if err := p.write(p.out); err != nil {
				return err
			}
			p.out = p.out[:0]
			if err := p.write(data[:n*image.Block]); err != nil {
				return err
			}
		}
		entries, data = entries[n:], data[n*image.Block:]
	}
	return nil
}

// sendRecord sends a record of a message log, which goes with the files at this sequence, if the member is up to date in the region (r.mu is held).
func (p *peer) sendRecord(no uint64, r *region, seq, files uint64, data []byte) {
	p.mu.Lock()
	st := p.state[r]
	if !p.following || st == nil || !st.synced {
		p.mu.Unlock()
		return // it comes with the region's image
	}
	p.sent = append(p.sent, sent{no: no, regs: []*region{r}, seq: seq, bytes: len(data), at: time.Now()})
	p.bytes += len(data)
	p.mu.Unlock()
	p.wmu.Lock()
	defer p.wmu.Unlock()
	p.body = wire.AppendRecord(p.body[:0], files, data)
	p.out = wire.AppendFrame(p.out[:0], &wire.Frame{Kind: wire.PeerRecord, Region: r.no, Epoch: p.epoch, Tx: seq, Body: p.body})
	p.write(p.out)
}
