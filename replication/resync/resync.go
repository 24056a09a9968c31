// Package resync makes the tree of a follower equal to that of a running source (docs/internals/replication.md), compares two trees without changing
// them (Verify), and keeps what a copy has that nobody else will have (SetAside).
//
// # Why the result is right although the source changes meanwhile
//
// A tree is a set of registers (package tree): directory entries, and the bytes and attributes of inodes. The source notes its position S0 and from there on
// streams every operation, which the follower journals and does not apply yet. Then this package brings each register of the follower to the value
// that it had on the source at some time at or after S0, each at a time of its own. After that the follower applies its journal from S0 on, and the argument of
// package tree does the rest.
//
// So what must be shown here is that no register keeps a value from before S0. Entries: every directory that is reached is compared whole.
// Inodes: an inode that moved from a directory not yet walked into one already walked is met by no listing. If the follower has it, it is
// among the ids that were not visited, and is asked for by its id; if the source has it, it is visited, and waits in limbo for the operation that gives it its place.
// If the follower lacks it, the redo says so (tree.Applied.Missing), and another Run with an S0 of its own follows, until nothing is missing.
// Inodes without a name that are open on the source are asked for at the end.
//
// # Bounds
//
// A follower keeps per run: a bit (in words of 64) for each id visited, 8 bytes for each directory found and not yet listed, 8 bytes for each name of the
// directories that are being listed, 40 bytes for each file whose content is yet to be compared, the requests that are under way, and at most maxBacklog
// bytes of answers that wait to be processed. Every length read from the channel is checked before anything is allocated.
//
// # Long links
//
// No step waits for one answer before it sends the next request: listings, inodes and content are all pipelined. The windows for requests are large, because
// a request costs little memory. The flow control of the channel and maxBacklog bound the answers.
package resync

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/intent"
	"github.com/hanode/hanode/replication/tree"
)

// FileID is the identity of an inode.
type FileID = replication.FileID

// Channel carries frames between the two sides, in order. Whoever multiplexes it gives each resync a pair of its own.
type Channel interface {
	Send(frame []byte) error // from several goroutines; the frame may be used again afterwards; it waits when the other side does not read
	Recv() ([]byte, error)   // the next frame, good until the next call
	Close() error            // Send and Recv of both sides return. After success the channel is left open
}

// MaxFrame bounds a frame in bytes.
const MaxFrame = 1 << 20

// SourceOptions are of the side that is copied from.
type SourceOptions struct {
	Volume   uint8
	Position func() uint64         // the last sequence submitted; Verify needs it
	Carried  func(context.Context) // returns when all that was submitted before is in the tree, as a standby may be ahead of it; Verify needs it
	Rate     func() int64          // the current limit in bytes of content read per second; nil or 0: as fast as Busy allows
	Busy     func() bool           // applications wait: the source makes way for them; nil: never
	Workers  int                   // 0: 2

	part int // bytes in a part of a listing, for tests; 0: partMost
}

// TargetOptions are of the side that is changed.
type TargetOptions struct {
	Volume   uint8
	Full     bool            // compare all content; else files with the same ID and version are skipped, which requires a consistent replica
	Tail     *Tail           // not nil: the tree is that of S0 with this applied, and nothing else is compared (undo.go)
	Only     *intent.Changes // not nil: all other content of the files that exist here is known to be that of S0
	Workers  int             // 0: 2
	Window   int64           // bytes of content that are requested and not yet written; 0: 128 MiB
	Progress func(Progress)
}

// Progress is how far a resync is.
type Progress struct {
	Inodes, InodesAll int64 // visited; on the source, as of the beginning
	Bytes, BytesAll   int64 // of content compared; found to be compared so far
	Holes, HolesAll   int64 // the parts of Bytes and BytesAll that are holes, and take no time; HolesAll is an estimate
	Received          int64 // bytes of frames
	Written           int64 // bytes of content that differed
	Walked            bool  // the metadata is done: BytesAll is final
	Took              time.Duration
}

// inodeCost is what an inode counts for beside its content, in bytes.
const inodeCost = 16 << 10

// Left estimates the time to the end; 0: unknown.
func (p Progress) Left() time.Duration {
	p.Bytes, p.BytesAll = p.Bytes-p.Holes, p.BytesAll-p.HolesAll
	all := p.InodesAll*inodeCost + p.BytesAll
	done := min(p.Inodes, p.InodesAll)*inodeCost + p.Bytes
	if done <= 0 || all <= done || p.Took < 100*time.Millisecond {
		return 0
	}
	left := float64(all-done) / float64(done)
	if p.Bytes > 0 { // on a slow link, the scan runs far ahead of the content
		left = max(left, float64(p.BytesAll-p.Bytes)/float64(p.Bytes))
	}
	if left *= float64(p.Took); left >= 1<<63 { // too little is done to tell
		return 0
	}
	return time.Duration(left)
}

// Since returns the progress as if the resync had begun at an earlier report.
func (p Progress) Since(earlier Progress) Progress {
	p.Inodes, p.InodesAll = p.Inodes-earlier.Inodes, max(p.InodesAll-earlier.Inodes, 0)
	p.Bytes, p.BytesAll = p.Bytes-earlier.Bytes, p.BytesAll-earlier.Bytes
	p.Holes, p.HolesAll = p.Holes-earlier.Holes, p.HolesAll-earlier.Holes
	p.Received, p.Written, p.Took = p.Received-earlier.Received, p.Written-earlier.Written, p.Took-earlier.Took
	return p
}

// Result is what a resync did.
type Result struct {
	Progress
	Sent    int64 // bytes of frames
	Created int64 // inodes
	Placed  int64 // names given to inodes that were here
	Taken   int64 // names taken away
	Changed int64 // inodes whose attributes differed
	Files   int64 // whose content was compared
	ByID    int64 // inodes that no listing showed
}

// Tree is what is needed of a tree.Tree.
type Tree = tree.Tree

// idSet is a set of file ids: dense ones, as a volume gives them, cost a few bits each, the worst case 24 bytes.
type idSet struct {
	m map[uint64]uint64
	n int64
}

func (s *idSet) has(id FileID) bool { return s.m[uint64(id)>>6]&(1<<(uint64(id)&63)) != 0 }

// add says whether the id was new.
func (s *idSet) add(id FileID) bool {
	if s.m == nil {
		s.m = map[uint64]uint64{}
	}
	w, bit := uint64(id)>>6, uint64(1)<<(uint64(id)&63)
	if s.m[w]&bit != 0 {
		return false
	}
	s.m[w] |= bit
	s.n++
	return true
}

func (s *idSet) drop(id FileID) {
	if s.has(id) {
		s.m[uint64(id)>>6] &^= 1 << (uint64(id) & 63)
		s.n--
	}
}

// link is one end of the channel: messages go out in batches, sent by a goroutine of its own.
type link struct {
	ch   Channel
	most int // waits to be sent before post waits
	mu   sync.Mutex
	more sync.Cond
	room sync.Cond
	buf  []byte // space for the head of a frame, and the messages that wait to be sent
	err  error
	done bool

	sent, received atomic.Int64
}

func newLink(ch Channel, most int) *link {
	l := &link{ch: ch, most: most, buf: make([]byte, frameHead)}
	l.more.L, l.room.L = &l.mu, &l.mu
	return l
}

// post takes a message.
func (l *link) post(m message) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.buf) > l.most && l.err == nil {
		l.room.Wait()
	}
	if l.err != nil {
		return l.err
	}
	l.buf = m.append(l.buf)
	l.more.Signal()
	return nil
}

// fail ends the link for whoever posts.
func (l *link) fail(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err == nil {
		l.err = err
	}
	l.more.Broadcast()
	l.room.Broadcast()
}

// finish makes send return when everything posted is sent.
func (l *link) finish() {
	l.mu.Lock()
	l.done = true
	l.more.Broadcast()
	l.mu.Unlock()
}

// send sends what is posted until finish or fail.
func (l *link) send() error {
	spare := make([]byte, frameHead)
	for {
		l.mu.Lock()
		for len(l.buf) == frameHead && l.err == nil && !l.done {
			l.more.Wait()
		}
		if l.err != nil || len(l.buf) == frameHead {
			defer l.mu.Unlock()
			return l.err
		}
		out := l.buf
		l.buf, spare = spare[:frameHead], out
		l.room.Broadcast()
		l.mu.Unlock()
		for len(out) > frameHead { // the head of each later frame overwrites the end of the one that was sent before it
			n := whole(out[frameHead:], MaxFrame-frameHead)
			frame := out[:frameHead+n]
			putHead(frame)
			if err := l.ch.Send(frame); err != nil {
				err = fmt.Errorf("cannot send to the resync peer: %w", err)
				l.fail(err)
				return err
			}
			l.sent.Add(int64(len(frame)))
			out = out[n:]
		}
	}
}

// endWith tells the other side why this one ends, if it listens, and closes the channel.
func endWith(ch Channel, err error) {
	m := message{kind: mFail, text: err.Error()}
	told := make(chan struct{})
	go func() { // ends with the channel at the latest
		_ = ch.Send(seal(nil, m.append(nil))) // the channel may be what failed
		close(told)
	}()
	t := time.NewTimer(time.Second)
	defer t.Stop()
	select {
	case <-told:
	case <-t.C:
	}
	_ = ch.Close()
	<-told
}

// recv calls fn with each message until it says to stop.
func (l *link) recv(fn func(message) (stop bool, err error)) error {
	for {
		frame, err := l.ch.Recv()
		if err != nil {
			return fmt.Errorf("cannot receive from the resync peer: %w", err)
		}
		l.received.Add(int64(len(frame)))
		body, err := unseal(frame)
		if err != nil {
			return err
		}
		for len(body) > 0 {
			var m message
			if m, body, err = parse(body); err != nil {
				return err
			}
			if m.kind == mFail {
				return fmt.Errorf("the resync peer reported an error: %w", errors.New(m.text))
			}
			if stop, err := fn(m); stop || err != nil {
				return err
			}
		}
	}
}
