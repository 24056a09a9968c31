package remedy

import "time"

// logRecoverySpread is how much later than the others a disk may recover from a stall that all members have shared.
const logRecoverySpread = 3 * time.Second

// LogStall describes the disk of a node's Raft log. Leases do not need that disk, so services keep running while it is stalled.
type LogStall struct {
	Stalled bool
	Lasting bool // for so long that the disk counts as failed

	// OthersLedFor is how long another member has led the cluster during this stall, without interruption. A leader that cannot commit
	// steps down, so this shows that a majority can write. The absence of complaints would not, because an idle member writes nothing.
	OthersLedFor time.Duration
}

// AllowsHandover reports whether the Grant for a service that this node releases can be expected to commit.
func (s LogStall) AllowsHandover() bool { return !s.Stalled || s.OthersLedFor >= logRecoverySpread }

// CallsForExit reports whether the daemon should exit. It must not act on an outdated log while the others make decisions. If nobody can
// commit, its exit would only stop services.
func (s LogStall) CallsForExit() bool { return s.Lasting && s.AllowsHandover() }
