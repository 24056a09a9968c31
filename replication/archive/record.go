package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/delta"
)

// How long the recorder waits when its feed has nothing new. The wait doubles while the service is idle.
const (
	pollBusy  = 100 * time.Millisecond
	pollIdle  = time.Second
	redialGap = 200 * time.Millisecond
)

// Run records from the feed on a socket until ctx ends. It returns an error only if the archive has to be reopened.
func (a *Archive) Run(ctx context.Context, socket string) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() { a.watchSpace(ctx) })
	for wait := redialGap; ctx.Err() == nil; {
		f, hangUp, err := dialFeed(ctx, socket)
		if err == nil {
			err = (&session{a: a, ctx: ctx, feed: f}).run()
			hangUp()
		}
		a.mu.Lock()
		broken := a.broken
		a.mu.Unlock()
		switch {
		case broken != nil:
			return broken
		case ctx.Err() != nil:
		case errors.Is(err, errRestart):
			a.setPhase(Syncing, errRestart.Error())
		case errors.As(err, new(pause)):
			a.setPhase(Paused, err.Error())
		default:
			a.setPhase(Waiting, err.Error())
		}
		if errors.As(err, new(readError)) { // each attempt may read everything up to the same error
			wait = min(2*wait, 5*time.Minute)
		} else {
			wait = redialGap
		}
		sleep(ctx, wait, nil)
	}
	return nil
}

func sleep(ctx context.Context, d time.Duration, wake <-chan struct{}) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-wake:
	case <-ctx.Done():
	}
}

// errRestart ends a session whose successor can begin at once.
var errRestart = errors.New("the recorder has to compare its position with the replica again")

// readError is an error of the replica's disk.
type readError struct{ error }

// session is one connection to the feed, during which the journal is neither truncated nor reset.
type session struct {
	a       *Archive
	ctx     context.Context
	feed    feed
	lineage uint64
	resets  int
	phase   Phase
	why     string

	unlinked map[delta.Ref]bool    // during a comparison
	again    map[delta.Ref]bool    // files that it has to copy again, because an operation changed a part of a damaged block
	observe  func(*replication.Op) // is told about each applied operation; may be nil
	pulled   time.Duration         // uptime of the last pull
	read     int64                 // bytes read from the trees since then
}

func (s *session) run() error {
	if err := s.begin(); err != nil {
		return err
	}
	for wait := pollBusy; s.ctx.Err() == nil; {
		before := s.position()
		if err := s.pull(); err != nil {
			return err
		}
		if err := s.scrubIfDue(); err != nil {
			return err
		}
		if wait = min(2*wait, pollIdle); s.position() != before {
			wait = pollBusy
		}
		sleep(s.ctx, 10*time.Millisecond, nil)
		sleep(s.ctx, wait, s.a.board.wake)
	}
	return s.ctx.Err()
}

func (s *session) enter(p Phase, why string) {
	s.phase, s.why = p, why
	s.a.setPhase(p, why)
}

func (s *session) position() uint64 {
	s.a.mu.Lock()
	defer s.a.mu.Unlock()
	return s.a.st.Pos.Seq
}

// call makes a request, and fails if the response does not describe a consistent state of this session's journal.
func (s *session) call(q feedRequest) (*feedResponse, error) {
	r, err := s.feed(q)
	if err == nil && r.Replica.Unusable == "" {
		s.a.space.watchReplica(s.a.cfg.uptime(), r.Writes)
	}
	switch {
	case err != nil:
		return nil, err
	case r.Replica.Unusable != "":
		if r.Replica.Unverified {
			s.a.mu.Lock()
			s.a.st.Full = true
			s.a.mu.Unlock()
		}
		return nil, errors.New(r.Replica.Unusable)
	case q.Kind != feedHello && r.Replica.Lineage != s.lineage:
		return nil, errRestart
	case r.Replica.Rewinding && s.a.space.tight.Load():
		return nil, errors.New("the recorder leaves the free disk space to a rewind")
	case r.Err != "":
		return nil, readError{errors.New("cannot read the replica: " + r.Err)}
	}
	s.read += int64(len(r.Data))
	return r, nil
}

// change runs f with mu held, once the archive can be written. It calls f again after a pause, so f must be repeatable.
func (s *session) change(f func() error) error {
	a := s.a
	for paused := false; ; paused = true {
		a.mu.Lock()
		err := a.ready()
		if s.resets != a.resets {
			err = errRestart
		} else if err == nil {
			err = f()
		}
		a.mu.Unlock()
		if !errors.As(err, new(pause)) {
			if paused && s.phase != "" {
				a.setPhase(s.phase, s.why)
			}
			return err
		}
		a.setPhase(Paused, err.Error())
		if sleep(s.ctx, redialGap, nil); s.ctx.Err() != nil {
			return err
		}
		if _, err := s.call(feedRequest{Kind: feedHello}); err != nil { // shows whether the service writes; it has no Data
			return err
		}
		if err := s.skipDeleted(); err != nil {
			return err
		}
	}
}

// ready flushes if that is necessary before anything else is applied. mu is held.
func (a *Archive) ready() error {
	if a.broken != nil {
		return a.broken
	}
	if err := a.damage.frozen(); err != nil {
		return err
	}
	if a.written || a.pending.bytes >= a.cfg.flushBytes {
		return a.flush()
	}
	// Restore points in memory cannot be opened during a pause, and a restart loses them. Save them while they fit.
	if spare := a.space.free - a.space.minFree; a.savedPoints < len(a.points) && a.pending.bytes > spare/2 && a.pending.bytes < spare {
		return a.flush()
	}
	if sp := &a.space; sp.needs > 0 || sp.free-a.pending.bytes <= sp.minFree {
		if err := a.makeSpace(0); err != nil || a.shortfall(a.pending.bytes) == 0 {
			return err // only a flush deletes restore points for the pending writes, which may yet outgrow the disk
		}
		return a.makeSpace(a.pending.bytes)
	}
	return nil
}

// begin continues from the archive's position if the journal allows that, and compares otherwise.
func (s *session) begin() error {
	a := s.a
	a.mu.Lock()
	s.resets = a.resets
	a.mu.Unlock()
	hello, err := s.call(feedRequest{Kind: feedHello})
	if err != nil {
		return err
	}
	r := &hello.Replica
	s.lineage = r.Lineage
	var why string
	if err := s.change(func() (err error) { why, err = a.reconcile(r); return err }); err != nil {
		return err
	}
	if why == "" {
		next, err := s.call(feedRequest{Kind: feedRecords, From: s.position() + 1})
		if err != nil && !errors.As(err, new(readError)) {
			return err
		}
		if err != nil || next.Gone {
			why = "the recorder was too far behind, and the journal no longer had the missing writes"
		}
	}
	if why != "" {
		if err := s.compare(r, why); err != nil {
			return err
		}
	}
	s.enter(Recording, "")
	return nil
}

// reconcile moves the archive back to a fork, and returns why the archive cannot continue from its position. mu is held.
func (a *Archive) reconcile(r *Replica) (why string, err error) {
	st := &a.st
	if st.Started && !slices.Equal(st.Volumes, r.Volumes) && a.cfg.Staging().NeedsArchive() { // R9 does not cover a second site
		return "", pause{errors.New("the service has other volumes now, and an unfinished rewind may need the archive; apply the previous volumes again")}
	}
	if n := min(len(st.Volumes), len(r.Volumes)); !slices.Equal(st.Volumes[:n], r.Volumes[:n]) {
		return "", errors.Join(a.reset("the service has other volumes now"), errRestart)
	}
	if err := a.expireReplaced(r.Volumes); err != nil {
		return "", pause{err}
	}
	// The replica's last turn has not ended, so the replica may still receive records that the archive already has.
	fork, related := replication.Fork(st.History, st.Pos.Seq, r.History, max(r.Last, st.Pos.Seq))
	st.Full = st.Full || r.UncleanAt > fork // the promoted replica had writes that no record describes (D17)
	switch {
	case !st.Started:
		return "the initial copy is being made", nil
	case related && fork < st.Pos.Seq:
		why = "a failover discarded writes that this node had"
		a.interrupt(why)
		a.keepLead()
		st.Pos, st.History = st.History.Last(fork), st.History.Cut(fork)
		return why, nil
	case !related && st.Pos.Seq > 0:
		st.Full = true
		return "the replica was replaced", nil
	case st.Pos.Seq == 0: // adopting a directory changes the files without a record
		return "the service had not run yet", nil
	case st.Comparing:
		return "a comparison with the replica was interrupted", nil
	case st.Full:
		return "the node was not shut down cleanly, or its replica was verified", nil
	case st.Lineage != r.Lineage:
		return "the replica was resynchronized", nil
	case len(st.Volumes) != len(r.Volumes):
		return "a volume was added or removed", nil
	}
	return "", nil
}

// expireReplaced deletes the restore points that would show a removed volume under the name of a new one. mu is held.
func (a *Archive) expireReplaced(volumes []string) error {
	for _, v := range a.st.Removed {
		if v.Index >= len(volumes) || volumes[v.Index] == v.Name {
			continue
		}
		a.closeSnapshots(errors.New("the service has other volumes now"), func(s *Snapshot) bool { return s.Point.File <= v.File })
		if err := a.expireThrough(v.File); err != nil {
			return err
		}
	}
	a.st.Removed = slices.DeleteFunc(a.st.Removed, func(v removedVolume) bool { return v.Index < len(volumes) })
	return nil
}

// addPoint makes the present state a restore point. mu is held.
func (a *Archive) addPoint(p delta.Point) {
	a.pending.cut(a.st.NextContent)
	a.appendPoint(p)
}

func (a *Archive) appendPoint(p delta.Point) {
	if a.points, a.board.stale = append(a.points, p), true; p.Bookmark != "" {
		a.marks[p.Bookmark] = p.File
	}
}

// editLast returns the newest restore point, which is saved again with the next commit. There must be one.
func (a *Archive) editLast() *delta.Point {
	n := len(a.points) - 1
	a.savedPoints, a.board.stale = min(a.savedPoints, n), true
	return &a.points[n]
}

// interrupt keeps the present state as the last restore point before a gap. mu is held.
func (a *Archive) interrupt(why string) {
	if a.st.Comparing {
		return
	}
	if p, ok := a.head(); ok {
		a.addPoint(p)
	}
	if len(a.points) > 0 {
		a.editLast().Gap = why
	}
	a.st.Comparing, a.st.Held = true, false
}

// pull records everything that the replica has applied now.
func (s *session) pull() error {
	began := s.a.cfg.uptime()
	applied, err := s.pullBatch()
	if err == nil {
		err = s.pullThrough(applied)
	}
	if s.pulled, s.read = s.a.cfg.uptime(), 0; err == nil {
		s.a.board.update(func() { s.a.board.caughtUp = began })
	}
	return err
}

// pullThrough records up to a sequence, and waits for the replica to apply it.
func (s *session) pullThrough(seq uint64) error {
	for at := s.position(); at < seq && s.ctx.Err() == nil; {
		if _, err := s.pullBatch(); err != nil {
			return err
		}
		before := at
		if at = s.position(); at == before {
			sleep(s.ctx, 10*time.Millisecond, nil)
		}
	}
	return s.ctx.Err()
}

// pullBatch records the next batch, and returns how far the replica has applied its journal.
func (s *session) pullBatch() (applied uint64, err error) {
	a := s.a
	r, err := s.call(feedRequest{Kind: feedRecords, From: s.position() + 1})
	if err != nil {
		return 0, err
	}
	if r.Gone {
		return 0, errRestart
	}
	var op replication.Op
	err = s.change(func() error {
		defer a.publish()
		for len(r.Data) > 0 {
			h, err := replication.Parse(r.Data, &op)
			if errors.Is(err, replication.ErrUnknown) && h.Skip {
				op, err = *replication.MarkOf(0), nil
			}
			if err == nil && h.Pos.Seq != a.st.Pos.Seq+1 {
				err = fmt.Errorf("it follows record %d", a.st.Pos.Seq)
			}
			if err == nil {
				err = s.apply(&op)
			}
			if errors.As(err, new(pause)) {
				return err
			} else if err != nil {
				a.interrupt("the recorder could not apply a write")
				a.st.Full = true
				a.cfg.Log.Error("cannot record an operation", "seq", h.Pos.Seq, "err", err)
				return readError{fmt.Errorf("cannot record operation %d: %w", h.Pos.Seq, err)}
			}
			var turn replication.TurnID
			if op.Kind == replication.Mark {
				turn = replication.TurnID(op.Off)
			}
			a.st.Pos, a.st.History, r.Data = h.Pos, a.st.History.Begin(h.Pos, turn), r.Data[h.Len:]
			if p, ok := a.head(); ok && op.Kind == replication.Mark && op.Name != "" {
				p.Bookmark, p.MarkedAt, p.Until = op.Name, op.Time, p.From-1
				a.addPoint(p)
				a.unsavedMarks = append(a.unsavedMarks, p.Pos)
				if err := a.flush(); err != nil { // a bookmark that is listed must survive a crash
					return err
				}
			}
		}
		a.markDiverged(a.st.History, a.st.Pos.Seq)
		if a.st.Pos.Seq >= r.Replica.Applied && r.Replica.Current != 0 {
			a.st.Current, a.board.stale = r.Replica.Current, true
		}
		return nil
	})
	return r.Replica.Applied, err
}

// apply records one operation. If it begins a new second, the state before it becomes a restore point. mu is held.
func (s *session) apply(op *replication.Op) (err error) {
	a, st := s.a, &s.a.st
	if s.observe != nil {
		s.observe(op)
	}
	stamp := delta.Stamp(op)
	if st.Comparing {
		st.Clock, _, _, _ = st.Clock.Next(stamp)
		err := delta.Redo(store{a}, op, func(r delta.Ref) { s.unlinked[r] = true })
		if errors.Is(err, errDamaged) {
			s.again[delta.Ref{Volume: op.Volume, ID: op.ID}], err = true, nil
		}
		return err
	}
	staging := op.Parent == replication.RootID && op.Name == replication.RewindDir || op.NewParent == replication.RootID && op.NewName == replication.RewindDir
	p, whole := a.head()
	clock, until, ends, stepped := st.Clock.Next(stamp)
	switch begins := staging && op.Kind == replication.Create && replication.IsStaging(op.Mode, op.UID); {
	case st.Rewinding && stepped: // a rewind may write with old times
		clock = st.Clock
	case whole && (ends || begins):
		if p.Until = until; !ends {
			p.Until = p.From - 1
		}
		a.addPoint(p)
		st.Held = begins
	}
	if st.Clock = clock; stamp != 0 {
		st.Current = clock.Second * int64(time.Second)
	}
	if patch, err := a.isPatch(delta.Ref{Volume: op.Volume, ID: op.ID}); err != nil {
		return err
	} else if !patch || op.Kind != replication.Write {
		st.Partial = true
		if err := delta.Apply(store{a}, op); err != nil {
			return err
		}
		st.Partial = false
	}
	if st.Held && len(a.points) > 0 { // nobody is served during a rewind, so these seconds refer to the state before it
		a.editLast().Until = st.Clock.Second
	}
	if staging || st.Rewinding {
		st.RetryUntil = st.Running + delta.Recent
		st.Rewinding, err = a.rewinding()
		st.Held = st.Held && st.Rewinding
	}
	return err
}
