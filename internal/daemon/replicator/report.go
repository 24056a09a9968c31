package replicator

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/replication/loss"
	"github.com/hanode/hanode/replication/native"
)

const (
	unresponsive = 3 * time.Second  // a standby that has not answered for this long is not waited for
	stuckAfter   = 10 * time.Second // longer than the confirmation of a gap, after which the standby is cloned
	alarmAfter   = 5 * time.Second  // shorter problems are part of every start and failover

	listEmptyEvery = 30 * time.Second // only a repair saves divergent data, and it has the data listed at once
)

// reported is what report remembers between two steps.
type reported struct {
	failing, blocked, behind, diverged condition

	divergent []native.Divergent
	listDue   time.Time
	ownState  decide.OwnReplica
	ownAt     time.Time
}

// report informs the core, the status and the alarms.
func (r *Replicator) report(f *decide.Facts) {
	own, state := r.ownReplica(f)
	receipt := r.receipt.get()
	usable := state != cluster.ReplicaFailed
	c := cluster.Copy{Member: f.Self.Member, Good: usable, Pos: cluster.Position{Epoch: receipt.Tenure}}
	if !usable {
		c.Failed = cmp.Or(own.Why, "it is "+own.State)
	}
	r.send(c)
	if e := (decide.OwnReplica{Service: r.No, State: state, Alone: receipt.Alone != native.Flag{}}); e != r.ownState || time.Since(r.ownAt) >= time.Second {
		r.ownState, r.ownAt = e, time.Now()
		e.Seq, e.Before = r.ReportSeq(), &f.Facts
		r.Step(e)
	}
	r.listDivergent()
	status := r.describe(f, own)
	r.raiseAlarms(f, &status)

	replica := r.lossReplica(f, own, c.Failed)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.status, r.replica = status, replica
	if usable && r.observeErr == nil {
		r.freshness = r.freshness.After(rt.Now(), r.sample, f.InSync.Has(f.Self.Member))
	} else {
		r.freshness.Answers = false
	}
}

func (r *Replicator) listDivergent() {
	if time.Now().Before(r.listDue) {
		return
	}
	sets, err := r.Driver.Divergent()
	if err == nil {
		r.divergent = sets
	}
	if r.listDue = time.Now().Add(time.Second); err == nil && len(sets) == 0 {
		r.listDue = time.Now().Add(listEmptyEvery)
	}
}

// lossReplica describes this node's database to the loss rule. failed is why it cannot be promoted, if so.
func (r *Replicator) lossReplica(f *decide.Facts, own api.DatabaseReplica, failed string) loss.Replica {
	usable, evidence := failed == "", r.evidence(f)
	replica := loss.Replica{Native: true, Reachable: usable, Why: failed, HasData: usable, Consistent: usable,
		Active: own.State == api.DatabasePrimary, Following: r.sample.Streaming}
	switch condition := evidence.Judge(); {
	case errors.Is(r.inspectErr, native.ErrRunning):
		replica.Unsaved = "a server that hanode has not started is using its data directory"
	case r.inspectErr != nil, condition == native.Missing, condition == native.Broken:
	case condition != native.Intact && own.State == api.DatabaseUnusable: // force can promote it
		replica.Reachable, replica.HasData, replica.Consistent, replica.Distrusted = true, true, true, own.Why
	case r.leading == nil:
		if replica.Unsaved = evidence.Unsaved(); replica.Unsaved == "" && r.unsaved {
			replica.Unsaved = "it has diverged from the primary, and has not saved that data yet"
		}
	}
	if replica.Active && r.Runner.Spec().Replication.Async() && f.Alone == 0 {
		replica.Drains = names(f, f.InSync)
	}
	for _, set := range r.divergent {
		if set.Commits != 0 {
			replica.Divergent = append(replica.Divergent, loss.DivergentSet{Name: set.Path})
		}
	}
	return replica
}

// Freshness returns how current the data is that queries see on this node.
func (r *Replicator) Freshness() native.Freshness {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.freshness
}

// ownReplica is open only if a Grant would succeed: as a standby that answers, or as the intact data of the last primary.
func (r *Replicator) ownReplica(f *decide.Facts) (own api.DatabaseReplica, state cluster.ReplicaState) {
	own = api.DatabaseReplica{Member: r.Node, State: api.DatabaseStarting}
	r.mu.Lock()
	repair := r.repair
	r.mu.Unlock()
	if repair != "" {
		own.State = repair
		return own, cluster.ReplicaFailed
	}
	if r.observeErr == nil {
		own.Position = r.Driver.Format(r.sample.Position)
	}
	if err := cmp.Or(r.whyUnusable(f), r.prepareErr); err != nil {
		if r.rejoinErr != nil && (!errors.Is(r.rejoinErr, native.ErrNoPrimary) || r.IsServed()) {
			err = r.rejoinErr // it says why the replica is not being repaired
		}
		own.State, own.Why = api.DatabaseUnusable, err.Error()
		return own, cluster.ReplicaFailed
	}
	switch stopped := errors.Is(r.observeErr, errStopped) && r.Runner.DatabaseStopped(); {
	case stopped && (r.evidence(f).Resumes() || !r.asStandby):
		if own.State = api.DatabaseStopped; r.leading == nil && r.evidence(f).Resumes() && !r.inspectedAt.IsZero() {
			return own, cluster.ReplicaOpen
		}
	case r.leading != nil:
		if r.observeErr == nil && r.sample.Primary {
			own.State = api.DatabasePrimary
		} else if r.sample.Waiting != "" && time.Since(r.leading.progressAt) >= unresponsive {
			own.Why = "its promotion is waiting for " + r.sample.Waiting
		} else if err := cmp.Or(r.observeErr, r.leading.err, r.leading.promoteErr); err != nil && !errors.Is(err, errStopped) {
			own.Why = err.Error()
		}
	case !r.asStandby:
	case r.sample.Paused:
		own.State, own.Why = api.DatabaseUnusable, "the standby has paused its replay. Unless that was requested, a setting such as max_connections is lower than on the primary; "+
			"correct it and restart the standby"
		return own, cluster.ReplicaFailed
	case r.observeErr == nil:
		if own.State = api.DatabaseStreaming; !r.sample.Streaming {
			own.State = api.DatabaseConnecting
		}
		if r.rejoinErr != nil {
			own.Why = r.rejoinErr.Error()
		} else if r.attached && !r.sample.Streaming && time.Since(r.appliedAt) >= stuckAfter && r.IsServed() {
			own.Why = "the standby neither streams nor replays, although the primary answers. Its log has the cause. " +
				"To clone the primary again, stop hanode on this node and move " + r.Runner.Spec().Replication.DataDirectory + " away"
		}
		return own, cluster.ReplicaOpen
	case stopped:
		own.State = api.DatabaseStopped
	case errors.Is(r.observeErr, native.ErrRefused), !r.answeredAt.IsZero() && time.Since(r.answeredAt) >= unresponsive:
		own.State, own.Why = api.DatabaseUnusable, "the standby is not responding: "+r.observeErr.Error()
		return own, cluster.ReplicaFailed
	}
	return own, cluster.ReplicaClosed
}

func (r *Replicator) describe(f *decide.Facts, own api.DatabaseReplica) api.Replication {
	spec := r.Runner.Spec().Replication
	out := api.Replication{Engine: spec.Engine, Mode: spec.Mode, Replicas: []api.DatabaseReplica{own}}
	for _, set := range r.divergent {
		out.Divergent = append(out.Divergent, api.DivergentData{Member: r.Node, Path: set.Path, Whole: set.Whole, Commits: set.Commits})
	}
	if own.State != api.DatabasePrimary {
		return out
	}
	out.Blocked = r.leading.Waits().Blocked
	for _, peer := range f.Peers {
		row := api.DatabaseReplica{Member: peer.Name, State: api.DatabaseStreaming}
		switch p := r.leading.Progress(peer.Member); {
		case p.Cloning:
			row.State, row.Clone = api.DatabaseCloning, &api.CloneState{DoneBytes: p.Copied, TotalBytes: p.Total}
		case p.Known:
			row.Position = r.Driver.Format(p.Position)
			row.Lag = &api.DatabaseLag{Bytes: p.LagBytes, Ms: api.Ms(p.Lag), ReplayBytes: max(int64(p.Position-p.Applied), 0)}
			if !spec.CountsBytes() {
				row.Lag.Bytes, row.Lag.ReplayBytes, row.Lag.ReplayEntries = -1, -1, row.Lag.ReplayBytes
			}
		default:
			continue
		}
		out.Replicas = append(out.Replicas, row)
	}
	return out
}

func (r *Replicator) raiseAlarms(f *decide.Facts, status *api.Replication) {
	own := status.Replicas[0]
	problem := own.Why
	switch {
	case problem == "" && r.repairErr != nil && !r.sample.Streaming:
		problem = r.repairErr.Error()
	case r.leading != nil && r.leading.err != nil && own.State == api.DatabasePrimary:
		problem = r.leading.err.Error()
	case r.leading != nil && errors.Is(r.observeErr, native.ErrRefused):
		problem = r.observeErr.Error()
	case r.leading != nil && r.observeErr != nil && own.State == api.DatabaseStarting:
		problem = "" // a recovery may take long, and the service's checks judge a hang
	case errors.Is(r.rejoinErr, native.ErrNoPrimary) && !r.IsServed():
		problem = "" // the service is down, which has its own alarm
	}
	if r.failing.lasts(problem != "", alarmAfter, func() { r.Clear(alarm.ReplicationFailed, r.service) }) {
		r.Raise(alarm.ReplicationFailed, r.service, r.Node, strings.ReplaceAll(problem, "\n", "; "))
	}
	if r.blocked.lasts(status.Blocked, time.Second, func() { r.Clear(alarm.CommitsBlocked, r.service) }) {
		r.Raise(alarm.CommitsBlocked, r.service)
	}
	behind := standbys(f) &^ f.InSync
	if r.behind.lasts(own.State == api.DatabasePrimary && behind != 0, alarmAfter, func() { r.Clear(alarm.DatabaseBehind, r.service) }) {
		r.Raise(alarm.DatabaseBehind, r.service, strings.Join(names(f, behind), " and "))
	}
	at := slices.IndexFunc(r.divergent, func(d native.Divergent) bool { return d.Commits != 0 })
	if r.diverged.lasts(at >= 0, 0, func() { r.Clear(alarm.DivergentWAL, r.service) }) {
		r.Raise(alarm.DivergentWAL, r.service, r.Node, r.divergent[at].Path)
	}
}

// condition is the cause of an alarm.
type condition struct{ since time.Time }

// lasts reports whether the condition has been present for a time. It calls ended when the condition goes away.
func (c *condition) lasts(present bool, d time.Duration, ended func()) bool {
	switch {
	case !present && !c.since.IsZero():
		c.since = time.Time{}
		ended()
	case present && c.since.IsZero():
		c.since = time.Now()
	}
	return present && time.Since(c.since) >= d
}

func names(f *decide.Facts, set cluster.MemberSet) (out []string) {
	for _, p := range f.Peers {
		if set.Has(p.Member) {
			out = append(out, p.Name)
		}
	}
	return out
}

// Status returns this node's replica, and on the primary also the standbys that it has just observed.
func (r *Replicator) Status() *api.Replication {
	r.mu.Lock()
	defer r.mu.Unlock()
	status := r.status
	status.Replicas, status.Divergent = slices.Clone(status.Replicas), slices.Clone(status.Divergent)
	return &status
}

// Replica returns this node's replica for the loss rule, and for the drivers of other nodes.
func (r *Replicator) Replica(ctx context.Context) loss.Replica {
	var peer native.Peer
	if driver, ok := r.Driver.(Informant); ok {
		peer = driver.Peer(ctx)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	replica := r.replica
	replica.Peer, replica.Peer.Counted = peer, r.counted
	return replica
}
