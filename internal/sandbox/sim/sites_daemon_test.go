package sim

import (
	"context"
	"log/slog"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/daemon/moves"
	"github.com/hanode/hanode/internal/daemon/tickets"
)

// daemon is one run of a node of two sites. It is the tickets.Env of the product's Keeper.
type daemon struct {
	h       *host
	keeper  *tickets.Keeper
	mover   *moves.SiteMover
	ctx     *timeout // ends when the daemon stops
	stopped bool

	tasks   []*task
	current *task
	changed chan struct{}
	applied int // of the log, when changed was made

	wan       wanReplica
	ordered   map[uint64]func(decide.OrderDone) // the switchovers that wait for the core, by ID
	freezesAt freezePoint
	lateGive  *tickets.Move // see stallingTickets.Give

	replicaUpTo int64  // the replica last offered for a takeover has all writes until then
	proposed    func() // called when the pending declaration has been proposed
}

func (h *host) startDaemon() {
	d := &daemon{h: h, ctx: &timeout{Context: context.Background(), w: h.w, deadline: math.MaxInt64}}
	d.keeper = tickets.NewIn(d, tickets.Config{Log: slog.New(slog.DiscardHandler), Arbiter: d, Candidates: d.candidates,
		Resume: func(ctx context.Context, service string) error { return d.mover.Resume(ctx, service) }})
	d.startMover()
	h.daemon = d
	d.Go(func() { _ = d.keeper.Run(d.ctx) }) // Run returns no error
}

func (d *daemon) Now() cluster.Instant { return d.h.now() }

func (d *daemon) Read(f func(*decide.Core)) {
	if !d.stopped {
		f(d.h.core)
	}
}

// Step may pause or crash the host between two actions.
func (d *daemon) Step(ev decide.Event) {
	if d.stopped {
		return
	}
	if a, ok := ev.(decide.Answered); ok && d.h.w.place().planted("time-from-receipt") {
		a.Sent = d.h.now()
		ev = a
	}
	if d.h.step(ev); d.h.paused && !d.stopped {
		d.h.call(d.waker())
		_ = d.block(d.ctx) // the caller's next call reports a crash
	}
}

func (d *daemon) Changed() <-chan struct{} {
	if d.changed == nil {
		d.changed, d.applied = make(chan struct{}), d.h.raft.applied
	}
	return d.changed
}

// noteChanges wakes the tasks that wait for the log.
func (d *daemon) noteChanges() {
	if d.changed != nil && d.applied != d.h.raft.applied {
		close(d.changed)
		d.changed = nil
		d.wakeReady()
	}
}

func (d *daemon) Commit(ctx context.Context, cmd *state.Command) (state.Outcome, error) {
	if err := d.err(ctx); err != nil {
		return state.Outcome{}, err
	}
	h, p := d.h, d.h.w.place()
	accepted := func() {}
	switch cmd.Ticket.Op {
	case ticket.Acknowledge:
		if p.planted("ack-without-log") {
			return state.Outcome{Result: lock.Accepted}, nil
		}
	case ticket.Declare:
		d.proposed()
		p.hush(h)
	case ticket.Seize:
		accepted = d.checkLoss(cmd.Decision)
		p.hush(h)
	}
	return d.propose(ctx, cmd, accepted)
}

// propose waits for the outcome of a command. accepted is called even if the caller has stopped waiting.
func (d *daemon) propose(ctx context.Context, cmd *state.Command, accepted func()) (state.Outcome, error) {
	if err := d.err(ctx); err != nil {
		return state.Outcome{}, err
	}
	h := d.h
	cmd.At = h.wall()
	var out state.Outcome
	var failed error
	wake := d.waker()
	h.w.propose(h, cmd.Encode(), nil, func(o state.Outcome, err error) {
		if out, failed = o, err; err == nil && o.Err() == nil {
			accepted()
		}
		wake()
	})
	if err := d.block(ctx); err != nil {
		return state.Outcome{}, err
	}
	return out, failed
}

// candidates offers this node's replicas for a takeover. The search is sometimes slow, and sometimes
// finds nothing, so that a vote comes late or is not used.
func (d *daemon) candidates(ctx context.Context, services []string) (_ []tickets.Candidate, whyNot string) {
	w := d.h.w
	if hook := w.place().onSearch; hook != nil {
		hook()
	} else if w.chance(3) {
		search, cancel := d.WithTimeout(ctx, w.between(0, 3*time.Second))
		defer cancel()
		_ = d.Wait(search, nil) // always the timeout
	}
	if d.stopped || w.chance(8) {
		return nil, "no replica is usable"
	}
	// Replication ended at about the time when the arbiter last heard the holder, or long before.
	x := &w.place().arbiter
	age := x.now().Sub(x.register.LastAck)
	if w.chance(6) {
		age += w.between(2*maxLoss, 4*maxLoss)
		w.place().res.TooOld++
	}
	d.replicaUpTo = w.t - int64(age)
	return slices.Repeat([]tickets.Candidate{{Node: d.h.name, Age: age * (100 + 2*cluster.DriftPercent) / 100}}, len(services)), ""
}

// checkLoss returns the check of an automatic takeover that is being proposed, for when the log accepts it.
func (d *daemon) checkLoss(decision *state.Decision) (accepted func()) {
	w := d.h.w
	lost := time.Duration(w.otherSite().place().lastWrite - d.replicaUpTo)
	ms, err := strconv.Atoi(decision.Values["possible_loss_ms"])
	stated := time.Duration(ms) * time.Millisecond
	return func() {
		switch {
		case w.o.Plant != "":
		case err != nil:
			w.fail("a takeover states no possible loss: %v", err)
		case stated > maxLoss:
			w.fail("a takeover may lose %v, and max_loss is %v", stated, maxLoss)
		case lost > stated:
			w.fail("a takeover states a loss of %v, and loses %v", stated, lost)
		}
		if !w.chance(4) { // a site takes over once a day at most, so let a day pass
			for _, h := range w.hosts {
				h.wallOff += (25 * time.Hour).Milliseconds()
			}
		}
	}
}
