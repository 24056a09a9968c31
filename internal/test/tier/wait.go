package tier

import "time"

// Timeout returns how long to wait for an event that should happen within limit. Only the timing
// suite enforces the limit. The other tiers wait for Hang.
func Timeout(limit time.Duration) time.Duration { return Timed(limit, Hang) }

// Timed returns tight in the timing suite, and generous in the other tiers. It is for leases and
// timeouts whose tight value works only on an idle machine.
func Timed[T any](tight, generous T) T {
	if IsTiming() {
		return tight
	}
	return generous
}
