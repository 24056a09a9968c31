package archive

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/tree"
)

// Replica is the state of the local replica, as the feed reports it.
type Replica struct {
	Volumes       []string
	History       replication.History
	Lineage       uint64 // changes when the journal is truncated or reset
	Applied, Last uint64 // the trees contain every record up to Applied, and none after Last
	Unusable      string // why the trees are not a state of the stream
	Unverified    bool   // their content is in doubt, so they will be compared byte for byte
	UncleanAt     uint64 // the first record after the latest promotion that followed a power failure; 0: none
	Current       int64  // the journal has everything that was acknowledged before this time, in nanoseconds; 0: unknown
	Rewinding     bool   // the first tree has a staging directory
	Assumed       bool   // Current is true only if no records are arriving
}

// Source is the volume server's end of the feed. It only reads, and keeps nothing for the recorder.
type Source struct {
	Replica func() Replica
	Records func(from uint64) (Records, error) // journal.ErrGone if from is no longer there
	Trees   []*tree.Tree
}

// Records reads a journal, like a *journal.Reader.
type Records interface {
	Next(buf []byte) ([]byte, error)
	Close()
}

type feedKind int

const (
	feedHello feedKind = iota + 1
	feedRecords
	feedIDs
	feedInode
	feedList
	feedRead
)

type feedRequest struct {
	Kind feedKind
	Ref  delta.Ref
	From uint64 // sequence, cookie or offset
}

type feedResponse struct {
	Replica Replica // after the read; Volumes and History only for feedHello
	Writes  uint64  // changes with every record, except the one with which a failover begins a turn
	Err     string
	Gone    bool // the record or the inode no longer exists

	Data    []byte
	Off     int64 // of Data; everything from the requested offset up to here is zero
	IDs     []replication.FileID
	Item    tree.Item
	Entries []tree.Entry
}

const (
	feedChunk = 1 << 20
	feedPage  = 1024
	// feedWait is how long the recorder waits for a response before it reconnects.
	feedWait = 2 * time.Minute
)

// Serve answers a recorder until the connection closes. It holds no lock and no journal reader while it waits for the recorder.
func (s *Source) Serve(c net.Conn) {
	enc, dec := gob.NewEncoder(c), gob.NewDecoder(c)
	buf := make([]byte, feedChunk)
	for {
		var q feedRequest
		if dec.Decode(&q) != nil || enc.Encode(s.answer(q, buf)) != nil {
			return
		}
	}
}

func (s *Source) answer(q feedRequest, buf []byte) *feedResponse {
	before := s.Replica()
	a := &feedResponse{Writes: before.Last - uint64(len(before.History))}
	if before.Unusable == "" && len(s.Trees) > 0 && q.Kind <= feedRecords {
		_, st, err := s.Trees[0].Lookup(replication.RootID, replication.RewindDir)
		defer func() { a.Replica.Rewinding = err == nil && replication.IsStaging(st.Mode, st.UID) }()
	}
	var err error
	switch {
	case q.Kind == feedHello || before.Unusable != "":
		a.Replica = before
		return a
	case q.Kind == feedRecords:
		a.Data, err = s.records(q.From, before.Applied, buf)
	case q.Ref.Volume == 0 || int(q.Ref.Volume) > len(s.Trees):
		err = fmt.Errorf("there is no volume %d", q.Ref.Volume)
	default:
		err = readTree(s.Trees[q.Ref.Volume-1], q, a, buf)
	}
	a.Gone = errors.Is(err, journal.ErrGone) || errors.Is(err, unix.ESTALE)
	if err != nil && !a.Gone {
		a.Err = err.Error()
	}
	a.Replica = s.Replica()
	a.Replica.Volumes, a.Replica.History, a.Replica.Applied, a.Replica.Current = nil, nil, before.Applied, before.Current
	if before.Applied < before.Last || before.Assumed && len(a.Data) > 0 {
		a.Replica.Current = 0
	}
	return a
}

func (s *Source) records(from, last uint64, buf []byte) ([]byte, error) {
	if from > last {
		return nil, nil
	}
	r, err := s.Records(from)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	b, err := r.Next(buf)
	if err == io.EOF {
		return nil, nil
	}
	end := 0
	for err == nil && end < len(b) {
		var h replication.Head
		if h, err = replication.ParseHead(b[end:]); err != nil || h.Pos.Seq > last {
			break
		}
		end += h.Len
	}
	return b[:end], err
}

func readTree(t *tree.Tree, q feedRequest, a *feedResponse, buf []byte) (err error) {
	switch q.Kind {
	case feedIDs:
		a.IDs = make([]replication.FileID, 0, t.Count())
		t.IDs(func(id replication.FileID) bool {
			a.IDs = append(a.IDs, id)
			return true
		})
	case feedInode:
		a.Item, err = t.Inode(q.Ref.ID)
	case feedList:
		a.Entries, err = t.ReadDir(q.Ref.ID, q.From, feedPage)
		if errors.Is(err, unix.ENOENT) { // the directory was removed during the read
			err = unix.ESTALE
		}
	case feedRead:
		a.Off, a.Data, err = readData(t, q.Ref.ID, int64(q.From), buf)
	}
	return err
}

// readData reads the next data from a block boundary on. If there is none, its offset is math.MaxInt64.
func readData(t *tree.Tree, id replication.FileID, from int64, buf []byte) (int64, []byte, error) {
	f, err := t.OpenFile(id)
	if err != nil {
		return 0, nil, err
	}
	defer f.Close()
	off, err := f.Seek(from, unix.SEEK_DATA)
	if errors.Is(err, unix.ENXIO) {
		return math.MaxInt64, nil, nil
	} else if err != nil {
		return 0, nil, err
	}
	off -= off % delta.BlockSize
	n, err := f.ReadAt(buf, off)
	if err == io.EOF {
		err = nil
	}
	if n == 0 {
		off = math.MaxInt64
	}
	return off, buf[:n], err
}

// feed is the recorder's end.
type feed func(feedRequest) (*feedResponse, error)

// errNoServer is the reason for not recording while the volume server restarts.
var errNoServer = errors.New("the volume server is not available")

func dialFeed(ctx context.Context, socket string) (feed, func(), error) {
	c, err := Dial(ctx, socket)
	if err != nil {
		return nil, nil, errNoServer
	}
	stop := context.AfterFunc(ctx, func() { c.Close() })
	enc, dec := gob.NewEncoder(c), gob.NewDecoder(c)
	buf := make([]byte, 0, feedChunk)
	return func(q feedRequest) (*feedResponse, error) {
		a := &feedResponse{Data: buf} // valid until the next request
		c.SetDeadline(time.Now().Add(feedWait))
		if enc.Encode(q) != nil || dec.Decode(a) != nil {
			return nil, errNoServer
		}
		return a, nil
	}, func() { stop(); c.Close() }, nil
}
