package replicator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/replication/native"
)

// following is the state of a node that is not active. It begins again with each start of the database.
type following struct {
	asStandby  bool // the running database was started as a standby
	deferred   bool // the runner wanted to start it, and is waiting for StartStandby
	released   bool // its slots are dropped
	prepareErr error
	askedAt    time.Time // of the last StartStandby

	grant      cluster.Epoch // for which the fields below hold
	grantAt    time.Time
	attached   bool
	comparedAt time.Time
	applied    native.Position
	appliedAt  time.Time       // when the standby last made progress, or had no reason to
	saved      native.Position // the fork after which the divergent writes are saved
	retry
}

// retry remembers why the last attempt to follow has failed.
type retry struct {
	rejoinErr error
	unsaved   bool          // a comparison has found divergent data, which has not been saved yet
	repairErr error         // of the last repair; its alarm lasts through the next attempt
	pause     time.Duration // after a failed repair
	notBefore time.Time
}

// follow is one step on a node that is not active.
func (r *Replicator) follow(ctx context.Context, f *decide.Facts) time.Duration {
	if r.asStandby && r.observeErr == nil && r.sample.Primary {
		r.Log.Error("the standby was promoted outside hanode, and is being stopped")
		r.receipt.note(func(x *native.Receipt) { x.Altered = true })
		r.repairing(ctx, f, api.DatabaseStopped, func() error { return errors.Join(r.receipt.flush(), r.Runner.StopStandby(ctx)) })
		return 0
	}
	// Such a standby reconnects without hanode, and may then replace its data before that is saved (N9). It restarts idle.
	if r.hasScript() && r.asStandby && r.observeErr == nil && !r.sample.Idle && f.Holder.Member != f.Self.Member && r.evidence(f).PrecedesForce() {
		_ = r.repairing(ctx, f, api.DatabaseStopped, func() error { return r.Runner.StopStandby(ctx) }) // the next step repeats it
		return primaryPoll
	}
	if r.deferred && time.Since(r.askedAt) >= time.Second && r.whyUnusable(f) == nil && !r.evidence(f).Resumes() {
		r.askedAt = time.Now()
		r.Runner.StartStandby()
	}
	if r.sample.Streaming && !r.released {
		r.released = r.Driver.Release(ctx) == nil
	}
	if r.grant != f.Grant {
		r.grant, r.grantAt, r.attached = f.Grant, time.Now(), false
	}
	if !r.attached || r.sample.Applied != r.applied || r.sample.Streaming && f.InSync.Has(f.Self.Member) {
		r.applied, r.appliedAt = r.sample.Applied, time.Now()
	}
	hurried, interval := !r.attached && time.Since(r.grantAt) < 3*time.Second, 2*time.Second
	if hurried {
		interval = primaryPoll
	}
	switch {
	case f.Holder.Inc == 0 || f.Holder.Member == f.Self.Member || r.inspectErr != nil:
		r.rejoinErr = nil
	case r.attached && r.sample.Streaming && f.InSync.Has(f.Self.Member):
		r.retry = retry{}
	case !r.asStandby && !r.Runner.DatabaseStopped(): // the former primary is being killed
	case time.Since(r.comparedAt) >= interval && time.Now().After(r.notBefore):
		r.report(f) // the primary may be unreachable, and a Grant may be waiting for this report
		err := r.rejoin(ctx, f)
		if r.comparedAt = time.Now(); !errors.Is(err, context.Canceled) {
			r.rejoinErr = err
		}
	}
	if hurried || r.answeredAt.IsZero() && time.Since(r.startedAt) < 3*time.Second {
		return primaryPoll / 2
	}
	return standbyPoll
}

// rejoin compares the replica with the primary, and takes the next step toward streaming from it.
func (r *Replicator) rejoin(ctx context.Context, f *decide.Facts) error {
	hosts := r.Hosts(f.Holder.Member)
	replica := r.evidence(f)
	condition := replica.Judge()
	remote, cancel := context.WithCancel(ctx)
	defer cancel()
	r.mu.Lock()
	if r.interrupt = cancel; r.facts.Grant != f.Grant {
		cancel()
	}
	r.mu.Unlock()
	c, err := r.Driver.Compare(remote, hosts, condition != native.Missing && condition != native.Broken)
	if remote.Err() != nil {
		return context.Canceled
	} else if err != nil {
		return err
	}
	if now := r.currentFacts(); now.Grant != f.Grant || now.InSync != f.InSync {
		return context.Canceled // the next step decides with the new facts
	}
	action := replica.Rejoin(c)
	r.unsaved = r.unsaved || action == native.SetAside || action == native.Rewind && r.saved != c.Fork
	if (action == native.Follow || action == native.Rewind) && condition != native.Intact {
		return r.accept(f, c.Tenure)
	}
	switch action {
	case native.Follow:
		if !r.asStandby {
			return nil // its start would discard the settings
		}
		r.receipt.note(func(x *native.Receipt) { x.Tenure = c.Tenure })
		err := r.Driver.Follow(ctx, hosts, c.Tenure)
		r.attached = err == nil
		return err
	case native.Rewind:
		return r.rewind(ctx, f, hosts, c)
	case native.SetAside:
		r.Log.Warn("the database cannot be rewound, so its whole data directory will be saved",
			"why", cmp.Or(replica.Unsaved(), "its history does not match the primary's"), "evidence", c.Evidence)
		fallthrough
	case native.Clone:
		return r.repairing(ctx, f, api.DatabaseCloning, func() error { return r.clone(ctx, f, hosts, c, action == native.SetAside) })
	case native.Hold:
		dir, what := r.Runner.Spec().Replication.DataDirectory, "may have data that the primary does not have"
		if c.Identity != r.stored.Identity {
			what = "contains a different database than the primary"
		}
		return fmt.Errorf("%s %s, so hanode does not overwrite it. If it has the data that you need, power the primary off and run %s. "+
			"To clone the primary instead, move it away: mv %[1]s %[1]s.old", dir, what, r.ForceCommand(f.Holder.Member))
	}
	return nil
}

// rewind saves the divergent writes, and undoes them once the database has replayed them.
func (r *Replicator) rewind(ctx context.Context, f *decide.Facts, hosts []string, c native.Comparison) error {
	driver := r.Driver.(Rewinder)
	if r.saved != c.Fork {
		if err := driver.SaveDivergent(ctx, c.Fork); err != nil {
			return err
		}
		r.saved, r.unsaved, r.listDue = c.Fork, false, time.Time{}
	}
	recovering := !r.Runner.DatabaseStopped() && r.sample.Applied <= c.Fork && time.Since(r.startedAt) < max(r.Runner.Spec().Database().StartTimeout, time.Minute)
	if !r.asStandby || recovering {
		return nil
	}
	return r.repairing(ctx, f, api.DatabaseRewinding, func() error {
		if err := driver.PrepareRewind(ctx, hosts); err != nil {
			return fmt.Errorf("cannot prepare the primary for a rewind: %w", err)
		}
		_ = r.Driver.Checkpoint(ctx) // it only makes the rewind more likely to succeed
		if err := r.Runner.StopStandby(ctx); err != nil {
			return err
		}
		if err := r.receipt.store(func(x *native.Receipt) { x.Rewinding = r.stored.Directory }); err != nil {
			return err
		}
		if err := driver.Rewind(ctx, hosts); err != nil {
			r.Log.Warn("cannot rewind the database, so it will be cloned", "err", err)
			return nil
		}
		return r.accept(f, c.Tenure)
	})
}

func (r *Replicator) clone(ctx context.Context, f *decide.Facts, hosts []string, c native.Comparison, keep bool) error {
	if err := r.Runner.StopStandby(ctx); err != nil {
		return err
	}
	if err := r.Driver.Clone(ctx, hosts); err != nil {
		return fmt.Errorf("cannot clone the primary: %w", err)
	}
	// An operator may have put other data there during the clone.
	judged := r.stored
	r.inspect(ctx)
	keep = !r.stored.Empty && (keep || r.inspectErr != nil || r.stored.Directory != judged.Directory)
	if err := r.Driver.Install(keep); err != nil {
		return fmt.Errorf("cannot install the clone: %w", err)
	}
	r.stored.Identity, r.unsaved = c.Identity, false
	return r.accept(f, c.Tenure)
}

// repairing runs a step that stops the database and changes its files. The replica is unusable meanwhile.
func (r *Replicator) repairing(ctx context.Context, f *decide.Facts, state string, repair func() error) error {
	set := func(state string) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.repair = state
	}
	r.Log.Info("repairing the database", "step", state)
	set(state)
	r.rejoinErr = nil
	r.report(f)
	err := repair()
	if r.repairErr, r.listDue = err, (time.Time{}); err != nil {
		r.Log.Warn("cannot repair the database", "err", err)
		r.pause = min(max(2*r.pause, 2*time.Second), time.Minute)
		r.notBefore = time.Now().Add(r.pause)
	}
	if r.sample, r.observeErr = (native.Sample{}), errStopped; r.Runner.DatabaseStopped() {
		r.following = following{retry: r.retry, deferred: true}
		r.inspect(ctx)
	}
	set("")
	return err
}

// whyUnusable returns why the replica may be neither started nor promoted, or nil. It adopts a replica that may be adopted.
func (r *Replicator) whyUnusable(f *decide.Facts) error {
	if r.inspectErr != nil {
		return r.inspectErr
	}
	dir := r.Runner.Spec().Replication.DataDirectory
	var force, provide string // remedies for the only node in sync
	if f.InSync == cluster.SetOf(f.Self.Member) {
		force, provide = ". To use it anyway, run "+r.ForceCommand(0).String(), ". Restore it there"
	}
	switch r.evidence(f).Judge() {
	case native.Intact:
		return nil
	case native.Adoptable:
		return r.accept(f, f.Grant)
	case native.Missing:
		return fmt.Errorf("there is no database in %s%s", dir, provide)
	case native.Broken:
		return fmt.Errorf("the rewind of %s has not completed, so it must be cloned from a primary. To restore a backup instead, move that directory away first", dir)
	case native.Unmanaged:
		return fmt.Errorf("%s has not been compared with the primary", dir)
	case native.NotPrimary:
		return fmt.Errorf("%s is a standby or a backup of one, and another node may have newer data. Stop and remove the service, and apply it again with the primary's node first in nodes%s", dir, force)
	case native.Altered:
		return fmt.Errorf("the standby in %s was promoted, or started as a primary, outside hanode%s", dir, force)
	case native.Restarted:
		return fmt.Errorf("the standby in %s has stopped following the primary, and may have lost what it had received%s", dir, force)
	case native.Replaced:
		return fmt.Errorf("%s contains a different database than before%s", dir, force)
	}
	return fmt.Errorf("%s is older than the data that this node last had, as after a restore%s", dir, force)
}
