package member

import "github.com/hanode/hanode/cluster"

// beaten runs on the loop when this member has sent its heartbeats. Other work of that frequency is done now, so that the process wakes up only once.
func (m *Member) beaten() {
	m.silent.Store(uint64(m.core.Silent()))
	m.mesh.Pulse()
	m.beat.Pulse()
}

// NextBeat is closed when this member next sends its heartbeats.
func (m *Member) NextBeat() <-chan struct{} { return m.beat.Next() }

// Silent returns the members whose heartbeat was overdue when this member last sent its own. It does not block.
func (m *Member) Silent() cluster.MemberSet { return cluster.MemberSet(m.silent.Load()) }
