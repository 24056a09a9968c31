package recorder

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/archive"
	"github.com/hanode/hanode/replication/delta"
)

// ErrNotRunning is the error of a request to a recorder that has exited or was never started.
var ErrNotRunning = errors.New("the recorder is not running")

// Refusal is an error that the caller's input has caused. Nothing was changed.
type Refusal string

func (r Refusal) Error() string { return string(r) }

// Client makes requests to a recorder. A When that selects no restore point fails with a *delta.Miss.
type Client struct{ Socket string }

type conn struct {
	net.Conn
	mu  sync.Mutex
	enc *gob.Encoder
	dec *gob.Decoder
}

// begin connects and makes the first request.
func (c Client) begin(ctx context.Context, q request) (*conn, response, error) {
	raw, err := archive.Dial(ctx, c.Socket)
	if err != nil {
		return nil, response{}, errors.Join(ErrNotRunning, ctx.Err())
	}
	s := &conn{Conn: raw, enc: gob.NewEncoder(raw), dec: gob.NewDecoder(raw)}
	a, err := s.call(ctx, q)
	if err != nil {
		raw.Close()
	}
	return s, a, err
}

func (c Client) once(ctx context.Context, q request) (response, error) {
	s, a, err := c.begin(ctx, q)
	if err == nil {
		s.Close()
	}
	return a, err
}

func (c *conn) call(ctx context.Context, q request) (a response, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	if err = c.enc.Encode(q); err == nil {
		err = c.dec.Decode(&a)
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return a, fmt.Errorf("the recorder did not respond: %w", context.Cause(ctx))
	case err != nil:
		return a, fmt.Errorf("%w: %w", ErrNotRunning, err)
	case a.Miss != nil:
		return a, a.Miss
	case a.Refused:
		return a, Refusal(a.Err)
	case a.Err != "":
		return a, errors.New(a.Err)
	}
	return a, nil
}

// Status returns the state of the archive. A hung disk delays it by at most statusWait.
func (c Client) Status(ctx context.Context) (Status, error) {
	a, err := c.once(ctx, request{Kind: kindStatus})
	return a.Status, err
}

// Resolve selects a restore point. Its position then selects the same point on this node, until it expires.
func (c Client) Resolve(ctx context.Context, w delta.When) (delta.Found, error) {
	a, err := c.once(ctx, request{Kind: kindResolve, When: w})
	return a.Point, err
}

// WaitFor waits until the recorder has passed the bookmark at a position, and has written it to disk. It fails if the bookmark fell into a gap.
func (c Client) WaitFor(ctx context.Context, bookmark cluster.Position) error {
	_, err := c.once(ctx, request{Kind: kindWaitFor, Pos: bookmark})
	return err
}

// Find lists the latest changes of a path.
func (c Client) Find(ctx context.Context, volume uint8, path []string, limit int) (archive.History, error) {
	a, err := c.once(ctx, request{Kind: kindFind, Volume: volume, Path: path, Limit: limit})
	return a.History, err
}

// Restore copies a file or a directory into the directory to. If to is empty, it only counts.
func (c Client) Restore(ctx context.Context, w delta.When, volume uint8, path []string, to string) (archive.Restored, error) {
	a, err := c.once(ctx, request{Kind: kindRestore, When: w, Volume: volume, Path: path, To: to})
	return a.Restored, err
}

// Unmount closes a snapshot that has a time limit, or all of them if id is empty. It returns those that it has closed.
func (c Client) Unmount(ctx context.Context, id string) ([]MountInfo, error) {
	a, err := c.once(ctx, request{Kind: kindUnmount, ID: id})
	return a.Mounts, err
}

// Mount is a mounted snapshot. Inode numbers are the volume's, so they are the same on every node.
type Mount struct {
	MountInfo
	conn halfCloser
	done chan struct{}
	err  error
}

// Mount mounts a snapshot. ctx limits only the call. The caller must call Close, which leaves a mount with a time limit in place.
func (c Client) Mount(ctx context.Context, r MountRequest) (*Mount, error) {
	s, a, err := c.begin(ctx, request{Kind: kindMount, Mount: r})
	if err != nil {
		return nil, err
	}
	m := &Mount{MountInfo: a.Mounts[0], conn: s.Conn.(halfCloser), done: make(chan struct{})}
	go func() {
		defer close(m.done)
		defer s.Close()
		var last response
		if s.dec.Decode(&last) != nil {
			m.err = ErrNotRunning
		} else if last.Err != "" {
			m.err = errors.New(last.Err)
		}
	}()
	return m, nil
}

// Done is closed when the snapshot has been closed, for example to free disk space. Its mounts then fail every request.
func (m *Mount) Done() <-chan struct{} { return m.done }

// Err says why the snapshot was closed before Close was called, or which read has failed. It is nil while the snapshot is mounted.
func (m *Mount) Err() error {
	select {
	case <-m.done:
		return m.err
	default:
		return nil
	}
}

// Close unmounts the snapshot, even if it is in use.
func (m *Mount) Close() {
	m.conn.CloseWrite()
	m.conn.SetReadDeadline(time.Now().Add(10 * time.Second))
	<-m.done
}

// Snapshot is a restore point that is read through the socket. It keeps the point from expiring until it is closed.
type Snapshot struct {
	Point delta.Found
	ctx   context.Context
	conn  *conn
}

var _ delta.State = (*Snapshot)(nil)

// Open opens a snapshot without mounting it. ctx also limits all reads.
func (c Client) Open(ctx context.Context, w delta.When) (*Snapshot, error) {
	s, a, err := c.begin(ctx, request{Kind: kindOpen, When: w})
	if err != nil {
		return nil, err
	}
	return &Snapshot{Point: a.Point, ctx: ctx, conn: s}, nil
}

// Close releases the snapshot.
func (s *Snapshot) Close() { s.conn.Close() }

// Diff lists what may differ between the snapshot and everything that the recorder has received.
func (s *Snapshot) Diff() (delta.Diff, error) {
	a, err := s.conn.call(s.ctx, request{Kind: kindDiff})
	return a.Diff, err
}

func (s *Snapshot) Inode(r delta.Ref) (*delta.Inode, error) {
	a, err := s.conn.call(s.ctx, request{Kind: kindInode, Ref: r})
	return a.Inode, err
}

func (s *Snapshot) Entry(n delta.Name) (replication.FileID, error) {
	a, err := s.conn.call(s.ctx, request{Kind: kindEntry, Ref: n.Dir, Name: n.Name})
	return a.ID, err
}

func (s *Snapshot) List(dir delta.Ref, after uint64, limit int) ([]delta.Entry, error) {
	a, err := s.conn.call(s.ctx, request{Kind: kindList, Ref: dir, After: after, Limit: limit})
	return a.Entries, err
}

func (s *Snapshot) Names(r delta.Ref) ([]delta.Name, error) {
	a, err := s.conn.call(s.ctx, request{Kind: kindNames, Ref: r})
	return a.Names, err
}

func (s *Snapshot) Read(first delta.Block, buf []byte) error {
	a, err := s.conn.call(s.ctx, request{Kind: kindRead, Block: first, Limit: len(buf)})
	copy(buf, a.Data)
	return err
}

func (s *Snapshot) Extents(content uint64, within delta.Extent) ([]delta.Extent, error) {
	a, err := s.conn.call(s.ctx, request{Kind: kindExtents, Block: delta.Block{Content: content}, Within: within})
	return a.Extents, err
}

type halfCloser interface {
	net.Conn
	CloseWrite() error
}
