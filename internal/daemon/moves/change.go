package moves

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/smallfile"
)

// These kinds of Change need their own treatment. The other kinds are "switchover" and "failback".
const (
	KindApply    = "apply"
	KindDrain    = "drain"
	KindFailover = "failover" // it is never rolled back, because the old node is unhealthy
)

const (
	pendingPrefix = "pending-change-"
	// restartAllowance is how long a daemon may be down and still resume a Change. A later failure may have another cause.
	restartAllowance = 2 * time.Minute
)

// Change is a planned operation that has succeeded only if its services serve clients afterward. Its exported fields
// are kept in a file until then. A nil Change waits for nothing.
type Change struct {
	Kind    string
	Service string // of a move; "": all
	Node    string // of a drain
	Version uint64 // of the new spec

	Who        string
	WasDrained bool
	Decision   uint64              // the last one before the change
	Before     map[string]previous // the services that a rollback would restore
	Began      time.Time

	m        *Mover
	services []string // that have to serve clients
	spec     *specChange
	forget   func()
}

// previous is where a service was serving clients before a change.
type previous struct {
	Active, Standby string
	ServedBy        []string
	Epoch           uint64
}

func (c *Change) String() string {
	switch c.Kind {
	case KindApply:
		return fmt.Sprintf("change to spec version %d", c.Version)
	case KindDrain:
		return "drain of " + c.Node
	}
	return c.Kind
}

// Begin records the state before a change. The caller then makes the change, and calls Confirm and End. The result is
// nil unless this node has received the command from a client that waits for a confirmation.
func (m *Mover) Begin(ctx context.Context, o api.Order, c Change) *Change {
	if o.Plan || o.Via != "" || c.Kind == KindFailover || !api.WantsConfirmation(ctx) {
		return nil
	}
	st, err := m.env.Status(ctx, api.StatusQuery{Local: true})
	if err != nil { // the daemon is stopping, so the change will fail too
		return nil
	}
	c.m, c.Who, c.Began, c.Before = m, o.Who, m.clock.Now(), map[string]previous{}
	c.Decision, c.WasDrained = m.state().LastDecision, m.isDrained(c.Node)
	for _, s := range st.Services {
		justReady := c.Kind != KindApply && s.State == api.StateStarting && s.Active != "" &&
			s.LastMove != nil && s.LastMove.ReadyMs > 0 // the log is ahead of the heartbeats
		if s.State != api.StateActive && !justReady || c.Service != "" && s.Name != c.Service || c.Node != "" && s.Active != c.Node {
			continue
		}
		if s.StandbyState == "down" {
			s.Standby = ""
		}
		c.Before[s.Name] = previous{s.Active, s.Standby, s.ServedBy, s.Epoch}
	}
	c.addDependents(st)
	c.save()
	return &c
}

func (m *Mover) state() *state.State { return m.env.Snapshot().State() }

func (m *Mover) isDrained(node string) bool {
	n := m.state().MemberByName(node)
	return n != nil && n.Drained
}

// save writes in the background, because a slow or full disk may be the reason for the change.
func (c *Change) save() {
	m := c.m
	if m.StateDir == "" || len(c.Before) == 0 {
		return
	}
	data, err := json.Marshal(c)
	path := filepath.Join(m.StateDir, fmt.Sprintf("%s%d-%d.json", pendingPrefix, c.Began.UnixMilli(), m.saved.Add(1)))
	written := make(chan struct{})
	m.own.Store(path, true)
	m.clock.Go(func() {
		defer close(written)
		if err == nil {
			err = smallfile.Replace(path, data, 0o600)
		}
		if err != nil {
			m.log.Warn("this operation cannot be rolled back if the daemon restarts", "operation", c.Kind, "err", err)
		}
	})
	c.forget = func() {
		_ = m.clock.Wait(context.Background(), written)
		m.remove(path)
	}
}

func (m *Mover) remove(path string) {
	_ = os.Remove(path) // a file that remains expires
	m.own.Delete(path)
}

// End forgets a change, unless the daemon is stopping.
func (c *Change) End() {
	if c != nil && c.forget != nil && c.m.env.Snapshot().Err() == nil {
		c.m.clock.Go(c.forget)
	}
}

// Watch confirms the changes that no command waits for, until ctx ends. These are the changes that a restart of this
// daemon has interrupted, and automatic failbacks away from this node. It runs each confirmation with spawn.
func (m *Mover) Watch(ctx context.Context, spawn func(func())) {
	for !m.env.Snapshot().Joined() || m.Ops.NoQuorum() != nil {
		if m.clock.Sleep(ctx, time.Second) != nil {
			return
		}
	}
	for _, c := range m.interrupted() {
		spawn(func() { c.ConfirmUnattended(ctx) })
	}
	for seen := m.state().LastDecision; m.env.Await(ctx, func() bool { return m.state().LastDecision > seen }); {
		st := m.state()
		for _, d := range st.Decisions {
			if d.ID > seen && d.Kind == "failback" && d.OrderedBy == byPolicy && d.From == m.self && d.EpochTo > d.EpochFrom {
				c := &Change{m: m, Kind: d.Kind, Service: d.Service, Who: byPolicy, Decision: d.ID - 1, Began: m.clock.Now(),
					Before: map[string]previous{d.Service: {Active: d.From, Epoch: uint64(d.EpochFrom)}}}
				c.addRequired(st, d.Service, d.From)
				c.save()
				spawn(func() { c.ConfirmUnattended(ctx) })
			}
		}
		seen = st.LastDecision
	}
}

// interrupted returns the changes that an earlier run of the daemon has left, without the services that are no longer its concern.
func (m *Mover) interrupted() (changes []*Change) {
	paths, _ := filepath.Glob(filepath.Join(m.StateDir, pendingPrefix+"*.json"))
	for _, path := range paths {
		if _, running := m.own.Load(path); running {
			continue
		}
		c := &Change{m: m, forget: func() { m.remove(path) }}
		data, err := os.ReadFile(path)
		if err != nil || json.Unmarshal(data, c) != nil || c.isSuperseded() {
			c.forget()
			continue
		}
		for name := range c.Before {
			if m.since(c.Began).Abs() > m.env.Patience(name)+restartAllowance {
				delete(c.Before, name)
			}
		}
		changes = append(changes, c)
	}
	return changes
}

// isSuperseded reports whether an operator has acted since the change, or whether its spec is not the current one.
func (c *Change) isSuperseded() bool {
	st := c.m.state()
	if c.Kind == KindApply && (st.Spec.N != c.Version || st.Spec.Who != c.Who) {
		return true
	}
	seen := map[string]bool{}
	return slices.ContainsFunc(st.Decisions, func(d state.Decision) bool {
		_, concerned := c.Before[d.Service]
		if d.ID <= c.Decision || d.OrderedBy == byPolicy || !concerned && d.Kind != KindApply && d.Kind != KindDrain {
			return false
		}
		repeated := seen[d.Service]
		seen[d.Service] = true
		return repeated || d.Kind != c.Kind || d.OrderedBy != c.Who
	})
}

// ConfirmUnattended confirms and ends a change whose result no client receives. It records a failure as an event.
func (c *Change) ConfirmUnattended(ctx context.Context) {
	if c == nil {
		return
	}
	c.selectServices()
	err := c.confirm(ctx, nil)
	if ctx.Err() != nil {
		return
	}
	if c.End(); err == nil {
		return
	}
	c.m.log.Warn("an operation has failed", "operation", c.String(), "err", err)
	ctx, cancel := c.m.clock.WithTimeout(ctx, timelineWithin)
	defer cancel()
	event := &state.Event{Kind: "change-failed", Object: c.Service, Severity: "warn", Text: api.AsError(err).What}
	_ = c.m.env.Record(ctx, byPolicy, event) // the daemon's log has it too
}
