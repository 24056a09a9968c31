package raft

//lint:file-ignore SA1019 Leader and Candidate, which Raft fills for members of older protocols only, carry the marks

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"strings"
	"sync"

	hraft "github.com/hashicorp/raft"
)

// Marks says, by ServerID, up to which index a member has held every committed entry. Whoever acknowledged an entry had it on its disk before, and a committed one is
// never taken back, so a member whose log ends below its mark is not late: it has forgotten. Its disk was set back, or never kept what it was told to keep. With the
// entries it has forgotten how it voted, and a majority that counts it may elect a leader who lacks what was committed by its word.
//
// A term has no mark of its own: each new leader's first entry raises the index.
//
// A mark is from before the log is looked at; otherwise an entry that arrives between the two would make a liar of an honest member.
type Marks map[string]uint64

// Saw notes that id holds everything that is committed up to index.
func (m Marks) Saw(id string, index uint64) {
	if index > m[id] {
		m[id] = index
	}
}

// Forgot says whether a log of id that ends at last lacks what id once held.
func (m Marks) Forgot(id string, last uint64) bool { return last < m[id] }

// ErrSetBack ends a member that learned from another one that it has forgotten entries. It must join anew.
type ErrSetBack struct{ Ends, Held uint64 }

func (e ErrSetBack) Error() string {
	return fmt.Sprintf("this member's log ends at entry %d but previously reached entry %d, so its record of votes is lost; the disk or machine was restored to an older state, or the disk lost synced writes", e.Ends, e.Held)
}

// past is what the instances of a Group share of the members' marks.
type past struct {
	self string

	mu     sync.Mutex
	marks  Marks
	out    map[string]bool // members that are cut off
	forgot chan error      // capacity 1: it is this member itself
}

func newPast(self string, known Marks) *past {
	p := &past{self: self, marks: Marks{}, out: map[string]bool{}, forgot: make(chan error, 1)}
	maps.Copy(p.marks, known)
	return p
}

func (p *past) mark(id string) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.marks[id]
}

func (p *past) saw(id string, index uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.marks.Saw(id, index)
}

func (p *past) isOut(id string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.out[id]
}

// judge compares a mark of id, from before, with where its log ends. For one that has forgotten it answers false, and the first time true for news.
func (p *past) judge(id string, mark, last uint64) (good, news bool) {
	if !(Marks{id: mark}).Forgot(id, last) {
		return true, false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	news = !p.out[id]
	p.out[id] = true
	if news && id == p.self {
		p.forgot <- ErrSetBack{Ends: last, Held: mark}
	}
	return false, news
}

// keep forgets those that are no longer in the group, and returns those among them that were cut off.
func (p *past) keep(servers []Server) (gone []string) {
	in := map[string]bool{}
	for _, s := range servers {
		in[s.ID] = true
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for id := range p.marks {
		if !in[id] {
			delete(p.marks, id)
		}
	}
	for id := range p.out {
		if !in[id] && id != p.self {
			delete(p.out, id)
			gone = append(gone, id)
		}
	}
	return gone
}

// Marks travel in fields that hashicorp/raft keeps for peers of before 2016 and does not read if the header names the sender, which it always does here. Older members
// ignore them.
const marksMagic = "\x00held1"

func (m Marks) encode() []byte {
	b := []byte(marksMagic)
	for id, index := range m {
		if len(id) > 0 && len(id) < 256 {
			b = append(append(b, byte(len(id))), id...)
			b = binary.BigEndian.AppendUint64(b, index)
		}
	}
	return b
}

var errMarks = errors.New("malformed list of log positions")

// decodeMarks reads what encode wrote; nil: these are none.
func decodeMarks(b []byte) (Marks, error) {
	if !strings.HasPrefix(string(b), marksMagic) {
		return nil, nil
	}
	m := Marks{}
	for b = b[len(marksMagic):]; len(b) > 0; {
		n := int(b[0])
		if len(b) < 1+n+8 {
			return nil, errMarks
		}
		m.Saw(string(b[1:1+n]), binary.BigEndian.Uint64(b[1+n:]))
		b = b[1+n+8:]
	}
	return m, nil
}

func (p *past) all() Marks {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.marks)
}

// Held returns what this member knows of how far the others' logs have come, for Config.Held of its next run.
func (g *Group) Held() Marks { return g.past.all() }

// look cuts a member off for good if its log, which ends at last now, lacks what mark said before, and raises the alarm once. The error says that it is cut off.
func (g *Group) look(id string, mark, last uint64) error {
	good, news := g.past.judge(id, mark, last)
	if good {
		return nil
	}
	if news && id != g.cfg.ServerID {
		g.cfg.OnAlarm(Alarm{Kind: AlarmSetBack, Member: id, Text: fmt.Sprintf("the log of %s ends at entry %d but previously reached entry %d. Its disk or machine was rolled back to an older state, or the disk lost synced writes. It has lost its record of votes and no longer participates in the cluster", id, last, mark)})
	}
	return errOut
}

var errOut = errors.New("this member was rolled back to an older state and no longer participates in the cluster")

// followMembers ends what is remembered of members that have left the group.
func (g *Group) followMembers() {
	servers := g.Servers()
	if len(servers) == 0 {
		return // not known yet
	}
	for _, id := range g.past.keep(servers) {
		g.cfg.OnAlarm(Alarm{Kind: AlarmReplaced, Member: id, Text: id + ", which was rolled back, has left the cluster"})
	}
}

// examine stands between the transport and an instance. It refuses votes to a member that was set back, and everything if this one was.
func (g *Group) examine(in *instance, from <-chan hraft.RPC, to chan<- hraft.RPC) {
	defer in.wg.Done()
	for {
		select {
		case rpc := <-from:
			if !g.admits(in, rpc) {
				continue
			}
			select {
			case to <- rpc:
			case <-in.over.Done():
				return
			}
		case <-in.over.Done():
			return
		}
	}
}

// admits answers a call itself, and returns false, if it must not reach the instance. What a call says of its sender's log may have waited for long: it costs the sender
// this vote and no more. Only whoever looks at its own log, or hears of another's in an answer, knows that a mark is older.
func (g *Group) admits(in *instance, rpc hraft.RPC) bool {
	self := g.cfg.ServerID
	head := hraft.RPCHeader{ProtocolVersion: hraft.ProtocolVersionMax, ID: []byte(self), Addr: []byte(self)}
	last, term := in.raft.LastIndex(), in.raft.CurrentTerm()
	whole := func(mark uint64) bool { return g.look(self, mark, last) == nil && !g.past.isOut(self) }
	switch q := rpc.Command.(type) {
	case *hraft.AppendEntriesRequest:
		marks := g.decode(q.Leader)
		if !whole(min(marks[self], q.LeaderCommitIndex)) {
			rpc.Respond(&hraft.AppendEntriesResponse{RPCHeader: head, Term: term, LastLog: last}, nil)
			return false
		}
		for id, index := range marks {
			g.past.saw(id, min(index, q.LeaderCommitIndex))
		}
		g.past.saw(string(q.ID), q.LeaderCommitIndex)
	case *hraft.RequestVoteRequest:
		if !whole(g.decode(q.Candidate)[self]) {
			rpc.Respond(&hraft.RequestVoteResponse{RPCHeader: head, Term: term, Peers: Marks{self: last}.encode()}, nil)
			return false
		}
		if mark := g.past.mark(string(q.ID)); q.LastLogIndex < mark {
			rpc.Respond(&hraft.RequestVoteResponse{RPCHeader: head, Term: term, Peers: Marks{string(q.ID): mark}.encode()}, nil)
			return false
		}
	case *hraft.RequestPreVoteRequest:
		if !whole(0) || q.LastLogIndex < g.past.mark(string(q.ID)) {
			rpc.Respond(&hraft.RequestPreVoteResponse{RPCHeader: head, Term: term}, nil)
			return false
		}
	default:
		if !whole(0) {
			rpc.Respond(nil, errOut)
			return false
		}
	}
	return true
}

func (g *Group) decode(field []byte) Marks {
	m, err := decodeMarks(field)
	if err != nil {
		g.cfg.Log.Warn("cannot decode the log positions reported by another member", "err", err)
	}
	return m
}

// recorder is the transport of one instance. With each call it says how far the called member's log has come, and looks at how far it is.
type recorder struct {
	transport
	g    *Group
	raft func() *hraft.Raft // nil until it is built
	in   chan hraft.RPC     // what was examined
}

// Consumer is where the instance hears calls.
func (t *recorder) Consumer() <-chan hraft.RPC { return t.in }

// AppendEntries sends entries, or a heartbeat.
func (t *recorder) AppendEntries(id hraft.ServerID, to hraft.ServerAddress, q *hraft.AppendEntriesRequest, a *hraft.AppendEntriesResponse) error {
	if t.g.past.isOut(t.g.cfg.ServerID) { // it has won a vote while its last answer leaves
		return errOut
	}
	mark, beat := t.g.past.mark(string(id)), isHeartbeat(q)
	if t.g.past.isOut(string(id)) { // it gets no entries, and is told why: an entry that it lacks is named as the one before
		told := &hraft.AppendEntriesRequest{RPCHeader: q.RPCHeader, Term: q.Term, Leader: Marks{string(id): mark}.encode(), PrevLogEntry: mark, PrevLogTerm: q.Term, LeaderCommitIndex: mark}
		return errors.Join(errOut, t.transport.AppendEntries(id, to, told, a))
	}
	if !beat {
		marked := *q
		marked.Leader = t.g.past.all().encode()
		q = &marked
	}
	if err := t.transport.AppendEntries(id, to, q, a); err != nil {
		return err
	}
	if err := t.g.look(string(id), mark, a.LastLog); err != nil {
		return err
	}
	if r := t.raft(); a.Success && !beat && r != nil {
		t.g.past.saw(string(id), min(q.PrevLogEntry+uint64(len(q.Entries)), r.CommitIndex()))
	}
	return nil
}

// InstallSnapshot looks at the member's log first: afterwards it would be as long as any.
func (t *recorder) InstallSnapshot(id hraft.ServerID, to hraft.ServerAddress, q *hraft.InstallSnapshotRequest, a *hraft.InstallSnapshotResponse, data io.Reader) error {
	beat := &hraft.AppendEntriesRequest{RPCHeader: q.RPCHeader, Term: q.Term}
	if err := t.AppendEntries(id, to, beat, new(hraft.AppendEntriesResponse)); err != nil {
		return err
	}
	return t.transport.InstallSnapshot(id, to, q, a, data)
}

// RequestVote asks for a vote.
func (t *recorder) RequestVote(id hraft.ServerID, to hraft.ServerAddress, q *hraft.RequestVoteRequest, a *hraft.RequestVoteResponse) error {
	self := t.g.cfg.ServerID
	if t.g.past.isOut(string(id)) || t.g.past.isOut(self) {
		return errOut
	}
	mark := t.g.past.mark(string(id))
	marked := *q
	marked.Candidate = Marks{string(id): mark}.encode()
	if err := t.transport.RequestVote(id, to, &marked, a); err != nil {
		return err
	}
	said := t.g.decode(a.Peers)
	if last, ok := said[string(id)]; ok {
		return t.g.look(string(id), mark, last)
	}
	if r := t.raft(); r != nil {
		return t.g.look(self, said[self], r.LastIndex())
	}
	return nil
}
