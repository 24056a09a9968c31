package stream

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/queue"
)

// copyRun is one run of this copy, from New to the end of Run. The parts of a stream share it.
//
// A run is over when it has failed: that is set once, and from then on nothing is submitted,
// acknowledged or accepted. Only a new run begins anew.
type copyRun struct {
	cfg     Config
	ctx     context.Context // of Run
	wg      sync.WaitGroup  // what Run waits for
	clock   atomic.Int64    // what Now said at the last tick: asking it is a system call
	events  chan func()
	packing *packing
	disk    ownDisk
	whole   wholeStream

	// chores take as long as a disk takes. Their order counts: a history that was stored in another one goes backwards, and no copy follows it; an alone flag would be
	// cleared by an older order. The log gives a turn more slowly than a disk stores it.
	chores *queue.Queue

	mu     sync.Mutex // of all parts: see the package's comment
	failed error
	active *insync.Active             // decides what may be acknowledged
	lines  map[cluster.MemberNo]*line // to other sites
	away   *cluster.Source            // the site that has the service; nil: this one
	far    farCopies
}

// wholeStream is what a part asks for that concerns them all.
type wholeStream interface {
	fail(err error)                     // the own disk does not do what it must: the run is over
	performLocked(acts []insync.Action) // carries out what the core wants
}

// lately is the time, up to a tick late.
func (run *copyRun) lately() cluster.Instant { return cluster.Instant(run.clock.Load()) }

// worded is an error as people are told of it.
func (run *copyRun) worded(err error) string {
	if run.cfg.Explain != nil {
		return run.cfg.Explain(err)
	}
	return err.Error()
}

// wakeAtEnd has whoever waits for cond look again when ctx ends, unless the function that it
// returns was called before.
func (run *copyRun) wakeAtEnd(ctx context.Context, cond *sync.Cond) func() bool {
	return context.AfterFunc(ctx, func() {
		run.mu.Lock()
		cond.Broadcast()
		run.mu.Unlock()
	})
}

// queueEvent has the daemon told of something. One that finds the queue full is dropped: whoever
// reads it comes back to Status.
func (run *copyRun) queueEvent(f func()) {
	select {
	case run.events <- f:
	default:
		run.cfg.Log.Warn("dropped an event because the consumer is too slow")
	}
}

// higher tells of an epoch that the log has not said here.
func (run *copyRun) higher(e cluster.Epoch, why string) {
	if f := run.cfg.Events.Higher; f != nil {
		run.queueEvent(func() { f(e, why) })
	}
}

func (run *copyRun) runEvents(ctx context.Context) {
	for {
		select {
		case f := <-run.events:
			f()
		case <-ctx.Done():
			for {
				select {
				case f := <-run.events:
					f()
				default:
					return
				}
			}
		}
	}
}
