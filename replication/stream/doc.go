// Package stream is the log of a service at work: it gives operations their positions, journals
// them, sends them to every other copy, receives, acknowledges and waits. What must be where before
// what is acknowledged is decided by replication/insync; this package has its clock, its
// connections, its journal and its trees.
//
// # The active
//
// Submit appends the record to a bounded buffer (activeLog). Whoever finds nobody flushing flushes
// everything that is there, with one write to each connection (followers) and then one to the
// journal, so that a single writer hands nothing over and many share. A follower that is behind, or
// to which more is in flight than its window allows, is served from the journal by a goroutine of
// its own until it has caught up. An operation is applied only after it is in the own journal and,
// in mode sync, accepted by every member that the core calls needed. Submit holds writers back
// while the buffer is full.
//
// # The standby
//
// One goroutine reads a connection (standbyCopy): it verifies every record, appends to the journal
// (page cache), and answers when nothing more is there to be read. Sync requests are carried out
// beside it. The applier reads the journal behind it. What was appended is applied at the latest at
// promotion, which waits for it: so no more is accepted than the applier can do in that time
// (behind.go).
//
// # The lock
//
// Stream joins these three parts and the disk that they share (ownDisk). Each alone writes its
// fields; the others read them. One lock guards all of them, copyRun.mu, because an operation is in
// the buffer, counted by the core and known to its waiter at once. Nobody writes records to a disk
// or a connection with it held. The name of a method says how it deals with the lock:
//
//	…Locked      the caller holds it all the time
//	…Unlocking   the caller holds it, and it is let go for a while: what was read before may have changed
//	…ThenUnlock  the caller holds it, and does not afterwards
//	others       the caller does not hold it, or need not
//
// # Callers
//
// Run owns every goroutine and returns when ctx has ended. The service's trees and journal are used
// by nobody else; the caller opens and closes them. AddConn takes a connection after TLS. Facts
// come before Lead. Nothing here proposes anything: the callbacks of Events ask the daemon to.
package stream

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/intent"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/loss"
	"github.com/hanode/hanode/replication/tree"
)

// Tree is what the stream needs of a volume's backing directory.
type Tree interface {
	ApplyRecord(op *replication.Op, seq uint64) (tree.Applied, error)
	Settle() error
	PrepareMarker() bool // false: links, unlinks and renames must be durable before they are applied
	Ahead() bool         // of the journal: a checkpoint must precede Settle
	Unsettle()
	InLimbo() []replication.FileID // settled: what is without a name and open on the active
	Sync() error
	SyncChanged() error // Sync, for a caller that a program waits for
	StoreTimes() error  // what is applied survives the death of the process
	WriteBehind()
	Count() int // inodes, including the root
	MaxID() replication.FileID
	SetIDBase(replication.FileID)
	Statfs() (unix.Statfs_t, error)
}

// Volume is one volume of the service; records carry its place in Config.Volumes, from 1.
type Volume struct {
	Name string
	Mode insync.Mode
	Tree Tree
}

// Resyncer compares and copies trees. Both sides have a channel of their own within the connection.
type Resyncer interface {
	// Serve is the source's side: every inode is sent in the state that it is in, while the service runs.
	Serve(ctx context.Context, peer cluster.MemberNo, ch io.ReadWriter) error
	// Fetch is the follower's side: its trees are written to. When it returns nil they hold, of each inode that it was told of, a state at or after its beginning. full: no
	// content of this copy may be trusted without comparing it.
	Fetch(ctx context.Context, peer cluster.MemberNo, ch io.ReadWriter, full bool) error
}

// Comparer is the source's side of a verification of a volume. It reads at most rate bytes of content per second; 0: as it likes.
type Comparer func(ctx context.Context, ch io.ReadWriter, volume uint8, rate int64) error

// Events is what the stream tells; each may be nil. They are called one at a time, and may call back.
type Events struct {
	CaughtUp    func(r insync.Run, epoch cluster.Epoch, gen cluster.Generation) // propose InSync
	WantDegrade func(member cluster.MemberNo, why string)                       // propose Degrade
	Dial        func(member cluster.MemberNo)                                   // a connection is wanted
	Call        func()                                                          // ... to the active of the other site, for AddHostConn
	Higher      func(epoch cluster.Epoch, why string)                           // a standby refused with an epoch that the log has not said here: the daemon judges whether the tenure is over
	Failed      func(err error)                                                 // the own disk does not do what it must
	Deposed     func(why string)                                                // nothing is acknowledged any more; this process has to end
}

// Config is what a stream is made of.
type Config struct {
	Self             insync.Run
	Cluster, Service string
	Volumes          []Volume
	AloneDisk        bool // alone_ack = "disk"
	Journal          *journal.Journal
	State            journal.State             // as found; History is cut to the journal
	Store            func(journal.State) error // replaces it durably
	Complete         cluster.Instant           // of a copy at another site: up to when it is known to be complete; 0: not known
	Dirty            bool                      // the host was rebooted since an unclean end: the trees may hold more than the journal says
	Now              func() cluster.Instant
	Serves           func() bool                                // the lease of this tenure has not run out; nil: it never does
	Rest             func(time.Duration)                        // sleeps for a moment; nil: in the kernel
	Resync           Resyncer                                   // nil: a copy that needs one is refused
	Undo             Undoer                                     // nil: every resync walks
	Intent           *intent.Log                                // nil: a resync after a power failure compares all content
	Suspect          []intent.Range                             // what Intent contained at the start, if State.Suspect
	Bounded          BoundedFetcher                             // nil: this replica offers no bounded resync
	Snapshots        Snapshots                                  // nil: a replica cannot be promoted during a repair
	Room             func() int64                               // bytes that the journal may keep for another site, beyond its size; nil: none
	Compare          Comparer                                   // nil: a follower that wants to verify its copy is refused
	SetAside         func(loss.Tail) error                      // saves these records and the files that they touch as a divergent set; the journal may begin after the first
	WriteSerials     func(uint64) error                         // stores journal.State.Serial in the further volumes; nil: there are none
	Explain          func(error) string                         // what people are told of an error of this copy, as how much room its disk has; nil: the error
	MayRewind        func() bool                                // other replicas may get a patch from this one; nil: they cannot
	Bulk             func() bool                                // no archive reads the journal, so it may discard the data of large writes; nil: it may not
	Watch            func(bytes int64, sync func() error) error // runs a sync of so many bytes, and reports a disk that hangs; may be nil
	Events           Events
	Checkpoint       time.Duration // how often; 0: 10 s
	Buffer           int           // bytes of records that may wait to be flushed; 0: 1 MiB
	Window           int           // bytes that may be in flight to one follower; 0: 4 MiB
	Backlog          int           // bytes of sync-on-fsync volumes that an in-sync standby may be behind; 0: 32 MiB, or half of a smaller journal
	Behind           time.Duration // how long a promotion may wait for what is journalled and not applied; 0: 250 ms
	Log              *slog.Logger
}

func (c *Config) volumeNames() (names []string) {
	for _, v := range c.Volumes {
		names = append(names, v.Name)
	}
	return names
}

// strictest is the mode of the volume that waits for most.
func (c *Config) strictest() insync.Mode {
	m := insync.Async
	for _, v := range c.Volumes {
		m = min(m, v.Mode)
	}
	return m
}

// loosest is the mode of the volume that waits for least.
func (c *Config) loosest() insync.Mode {
	m := insync.Sync
	for _, v := range c.Volumes {
		m = max(m, v.Mode)
	}
	return m
}

func (c *Config) check() error {
	var errs []error
	if c.Journal == nil || c.Store == nil || c.Now == nil {
		errs = append(errs, errors.New("a replication stream requires a journal, a state store and a clock"))
	}
	if len(c.Volumes) == 0 || len(c.Volumes) > 255 {
		errs = append(errs, errors.New("a service must have 1 to 255 volumes"))
	}
	for _, v := range c.Volumes {
		if v.Mode < insync.Sync || v.Mode > insync.Async || v.Tree == nil {
			errs = append(errs, errors.New("volume "+v.Name+" has no tree or no mode"))
		}
	}
	if c.Checkpoint == 0 {
		c.Checkpoint = 10 * time.Second
	}
	if c.Buffer == 0 {
		c.Buffer = 1 << 20
	}
	if c.Window == 0 {
		c.Window = 4 << 20
	}
	if c.Backlog == 0 && c.Journal != nil {
		c.Backlog = int(min(32<<20, c.Journal.Size()/2))
	}
	if c.Behind == 0 {
		c.Behind = 250 * time.Millisecond
	}
	if need := max(c.Buffer, replication.MaxRecord) + frameHead; c.Journal != nil && c.Journal.MaxAppend() < need {
		errs = append(errs, fmt.Errorf("journal segments accept at most %d bytes per write, but %d are required", c.Journal.MaxAppend(), need))
	}
	if c.Watch == nil {
		c.Watch = func(_ int64, sync func() error) error { return sync() }
	}
	if c.Rest == nil {
		c.Rest = rest
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	if c.SetAside == nil {
		c.SetAside = func(loss.Tail) error {
			return errors.New("cannot save divergent writes: no location is configured for them")
		}
	}
	return errors.Join(errs...)
}
