package member

import (
	"context"
	"errors"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/raft"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/base/rt"
)

// Each member remembers how far the logs of the others have come, so that one whose disk or machine was set back is known when it returns, also to members that are
// started anew together with it. It is written now and then, and never waited for: what was not written yet is a set-back that is found by fewer members.

// pastEvery is how often that is written.
const pastEvery = 10 * time.Second

// Limits on how long a stopping member waits for its last write. After a failure the limit is short, because the disk may be the cause.
const (
	finalSaveTimeout       = 10 * time.Second
	finalSaveTimeoutFailed = time.Second
)

// saveTimeout returns the limit for a member whose Run ends with err. A daemon whose disk hangs stops gracefully, without an error.
func (m *Member) saveTimeout(err error) time.Duration {
	if err != nil || m.diskHung.Load() {
		return finalSaveTimeoutFailed
	}
	return finalSaveTimeout
}

func (m *Member) keepPast(ctx context.Context) error {
	t := rt.NewTicker(pastEvery)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
			t.Next()
		}
		go m.savePast()
	}
}

// finishSaving completes the background writes to the state directory and prevents further ones.
// The loop must have stopped, so that the roster cannot change again.
func (m *Member) finishSaving(timeout time.Duration) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		m.savePeers()
		m.saving.Lock()
		defer m.saving.Unlock()
		m.writePast()
		m.known = nil
	}()
	select {
	case <-done:
	case <-time.After(timeout):
		m.log.Warn("stopping before the member list is saved, because the disk does not respond", "timeout", timeout)
	}
}

func (m *Member) savePast() {
	if !m.saving.TryLock() {
		return // whoever writes now writes this as well, or hangs
	}
	defer m.saving.Unlock()
	m.writePast()
}

// writePast requires m.saving.
func (m *Member) writePast() {
	if len(m.known) == 0 {
		return
	}
	if err := m.writePeers(); err != nil {
		m.log.Warn("cannot save the log positions of the other members", "err", err)
	}
}

// writePeers makes what is known of the others durable. Under saving.
func (m *Member) writePeers() error {
	held := m.group.Held()
	for i := range m.known {
		p := &m.known[i]
		if id, err := cluster.ParseNodeID(p.ID); err == nil {
			p.Held = max(p.Held, held[cluster.ServerID(p.Name, id)])
		}
	}
	return m.cfg.Dir.SavePeers(m.known)
}

func heldBy(peers []Peer) raft.Marks {
	out := raft.Marks{}
	for _, p := range peers {
		if id, err := cluster.ParseNodeID(p.ID); err == nil {
			out.Saw(cluster.ServerID(p.Name, id), p.Held)
		}
	}
	return out
}

// logFailed ends the daemon: its log cannot be written, or is one that was set back.
func (m *Member) logFailed(err error) {
	if errors.As(err, new(raft.ErrSetBack)) {
		if e := m.cfg.Dir.markSetBack(err); e != nil {
			m.log.Warn("cannot record that this member's log was rolled back", "err", e)
		}
		if why := m.cfg.Dir.wasSetBack(); why != nil {
			err = why
		}
	} else if g := m.health.running(); g != nil {
		g.AnnounceLogFailure()
		m.endPins()
	}
	m.fatal(err)
}

// endPins gives the core a second to end its sticky states through the leader.
func (m *Member) endPins() {
	m.Step(decide.LogFailed{})
	for end := time.Now().Add(time.Second); Ask(m, (*decide.Core).EndsPins) && time.Now().Before(end); {
		time.Sleep(20 * time.Millisecond)
	}
}
