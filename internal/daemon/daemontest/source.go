package daemontest

import (
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// DownFor is the age of the last heartbeat of a member that is down.
const DownFor = time.Minute

// The clock of the leases stands still, an hour after the start of the member. The wall clock is time.Now.
const (
	started = cluster.Instant(time.Hour)
	now     = 2 * started
)

func wall() int64 { return time.Now().UnixMilli() }

// Now returns the time by the clock of the leases, which is constant.
func (c *Cluster) Now() cluster.Instant { return now }

// State returns a copy of the state.
func (c *Cluster) State() *state.State {
	c.mu.Lock()
	defer c.mu.Unlock()
	return snapshot.CopyState(c.st)
}

// Snapshot implements snapshot.Source.
func (c *Cluster) Snapshot() *snapshot.Snapshot { return c.Detail().Snapshot }

// Shared implements snapshot.Source.
func (c *Cluster) Shared() []snapshot.Shared { return c.Detail().Shared() }

// DetailAll implements snapshot.Source.
func (c *Cluster) DetailAll() *snapshot.Detail { return c.detail(func(string) bool { return true }) }

// Detail implements snapshot.Source.
func (c *Cluster) Detail(services ...string) *snapshot.Detail {
	return c.detail(func(name string) bool { return slices.Contains(services, name) })
}

func (c *Cluster) detail(wanted func(string) bool) *snapshot.Detail {
	core, err := c.Core()
	if err != nil {
		return snapshot.Unavailable(err)
	}
	return snapshot.TakeDetail(core, core.State(), now, time.Now(), wanted)
}

// Summarize returns a snapshot and the core's summary.
func (c *Cluster) Summarize() (*snapshot.Snapshot, decide.Summary, error) {
	core, err := c.Core()
	if err != nil {
		return nil, decide.Summary{}, err
	}
	return snapshot.Take(core, core.State(), now, time.Now()), core.Summarize(now, wall()), nil
}

// Core returns a new core that has received the heartbeats and leases that match the facts, or the reason given to Stop.
// Every snapshot has its own core, so a direct edit of the state cannot leave one inconsistent.
func (c *Cluster) Core() (*decide.Core, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopped != nil {
		return nil, c.stopped
	}
	// A core starts to serve what the state grants to its incarnation. Hide those grants until the present.
	st := snapshot.CopyState(c.st)
	for i := range st.Services {
		st.Services[i].Lock.Holder.Inc = 0
	}
	core := decide.New(decide.Config{ID: c.self.ID, Role: c.self.Role, Inc: 1 + c.restarts, Boot: cluster.BootID{1}, Version: Version}, started, st)
	core.Restore(started, st)
	if m := st.MemberByName(c.leader); m != nil {
		core.Step(started, wall(), decide.Leadership{Leader: m.No})
	}
	c.heartbeats(core, started, nil)
	c.heartbeats(core, now.Add(-DownFor), nil)
	c.heartbeats(core, now, c.down)
	_, _, _, quorum := core.Quorum()
	if !quorum {
		core.Step(now, wall(), decide.Leadership{})
	}

	var leases []decide.Lease
	for i, s := range c.st.Services {
		if c.report(&s, &c.self).Serving && (quorum || s.Lock.Sticky) {
			st.Services[i].Lock.Holder = s.Lock.Holder
			leases = append(leases, decide.Lease{Service: s.No, Epoch: s.Lock.Epoch, TTL: s.Lock.TTL})
		}
	}
	core.Restore(now, st)
	for i, s := range c.st.Services {
		st.Services[i].Lock.Holder = s.Lock.Holder
		r := c.report(&s, &c.self)
		core.Step(now, wall(), decide.Health{Service: s.No, Ready: r.Ready, Unhealthy: r.Unhealthy, FenceDoubt: r.FenceDoubt})
		core.Step(now, wall(), decide.OwnReplica{Service: s.No, Seq: 1, State: r.Replica})
	}
	for _, m := range st.Members {
		if !c.down[m.Name] {
			ack := &decide.Ack{Inc: 1, Sent: now, VoterInc: st.Group.Admission(m.No).Inc, Leases: leases}
			core.Step(now, wall(), decide.Received{From: m.No, Frame: ack})
		}
	}
	for _, ev := range c.events {
		core.Step(now, wall(), ev)
	}
	return core, nil
}

func (c *Cluster) heartbeats(core *decide.Core, at cluster.Instant, down map[string]bool) {
	var reachable []decide.Heard
	for _, m := range c.st.Members {
		if !m.Removed && !down[m.Name] {
			reachable = append(reachable, decide.Heard{No: m.No})
		}
	}
	for _, h := range reachable {
		beat := &decide.Beat{Inc: c.st.Group.Admission(h.No).Inc, Heard: reachable, Joins: true}
		if m := c.st.Member(h.No); m.Role == cluster.RoleNode {
			for _, s := range c.st.Services {
				beat.Reports = append(beat.Reports, c.report(&s, m))
			}
		}
		core.Step(at, wall(), decide.Received{From: h.No, Frame: beat})
	}
	core.Step(at, wall(), decide.Tick{})
}

func (c *Cluster) report(s *state.Service, m *state.Member) decide.Report {
	runs := !s.Stopped && !s.Lock.Ticket.Elsewhere()
	r := decide.Report{Service: s.No, Epoch: s.Lock.Epoch, Ready: runs && s.Lock.Eligible.Has(m.No), Serving: runs && s.Lock.Holder.Node == m.No}
	if change := c.reports[[2]string{s.Name, m.Name}]; change != nil {
		change(&r)
	}
	return r
}
