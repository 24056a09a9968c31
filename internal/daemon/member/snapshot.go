package member

import (
	"slices"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/uptime"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

var _ snapshot.Source = (*Member)(nil)

// stateCopy returns the copy of the state that snapshots share until the log advances. It runs on the loop.
func (l *loop) stateCopy() *state.State {
	if l.copied == nil {
		l.copied = snapshot.CopyState(l.m.core.State())
	}
	return l.copied
}

// change is call for a function that changes the replicated state.
func (l *loop) change(f func()) error {
	return l.call(func() {
		l.copied = nil
		f()
	})
}

func (m *Member) take(c *decide.Core) *snapshot.Snapshot {
	return snapshot.Take(c, m.loop.stateCopy(), m.now(), m.cfg.Wall())
}

// Snapshot implements snapshot.Source.
func (m *Member) Snapshot() *snapshot.Snapshot {
	if s := Ask(m, m.take); s != nil {
		return s
	}
	return snapshot.Unavailable(errStopped).Snapshot
}

// Detail implements snapshot.Source.
func (m *Member) Detail(services ...string) *snapshot.Detail {
	return m.detail(func(name string) bool { return slices.Contains(services, name) })
}

// DetailAll implements snapshot.Source.
func (m *Member) DetailAll() *snapshot.Detail { return m.detail(func(string) bool { return true }) }

func (m *Member) detail(wanted func(service string) bool) (d *snapshot.Detail) {
	err := m.On(func(c *decide.Core) { d = snapshot.TakeDetail(c, m.loop.stateCopy(), m.now(), m.cfg.Wall(), wanted) })
	if err != nil {
		return snapshot.Unavailable(err)
	}
	return d
}

// Shared implements snapshot.Source.
func (m *Member) Shared() []snapshot.Shared { return Ask(m, snapshot.SharedOf) }

// Summarize returns a snapshot, and the core's summary of the same moment.
func (m *Member) Summarize() (s *snapshot.Snapshot, summary decide.Summary, err error) {
	err = m.On(func(c *decide.Core) { summary, s = c.Summarize(m.now(), m.wall()), m.take(c) })
	return s, summary, err
}

// Observe appends a sample of each service to buffer, and returns the wall time of the samples in milliseconds.
func (m *Member) Observe(buffer []uptime.Sample) (samples []uptime.Sample, at int64, quorum bool, err error) {
	err = m.On(func(c *decide.Core) {
		at = m.wall()
		samples, quorum = c.Observe(m.now(), buffer)
	})
	return samples, at, quorum, err
}

// Stopped reports whether the loop has ended. Snapshots are empty from then on.
func (m *Member) Stopped() bool {
	select {
	case <-m.loop.done:
		return true
	default:
		return false
	}
}
