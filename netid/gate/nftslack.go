package gate

import (
	"time"

	"golang.org/x/sys/unix"
)

const (
	// A transaction is allowed between nftMinDelay and nftMaxDelay from the reading of the clock until the kernel starts the timeout.
	nftMinDelay = 3 * time.Millisecond
	nftMaxDelay = 80 * time.Millisecond
	// nftMinTimeout is one tick with HZ = 100. Some kernels round a shorter timeout to 0, which never expires.
	nftMinTimeout = 10 * time.Millisecond
)

// nftSlack determines how long before a deadline the timeout of a set element ends.
type nftSlack struct {
	lag   time.Duration // how far jiffies can be behind the clock
	delay time.Duration // allowed for a transaction; it grows after a slow one, and shrinks again
}

// newNFTSlack takes the length of the kernel's tick. While a hypervisor does not run the CPU that advances jiffies, another CPU
// waits for five ticks before it does so (MAX_STALLED_JIFFIES). That CPU can be late too, so short ticks do not reduce the allowance.
func newNFTSlack(tick time.Duration) nftSlack {
	return nftSlack{lag: max(25*time.Millisecond, 6*tick), delay: nftMinDelay}
}

// kernelTick returns the length of a jiffy, or the longest one if that is unknown.
func kernelTick() time.Duration {
	var resolution unix.Timespec
	if unix.ClockGetres(unix.CLOCK_MONOTONIC_COARSE, &resolution) != nil {
		return nftMinTimeout
	}
	return time.Duration(resolution.Nano())
}

// timeout returns the timeout for a deadline that is left away, or 0 if the gate must be closed.
// An increased delay only shortens it, because the delay can shrink only while the gate is opened.
func (s *nftSlack) timeout(left time.Duration) time.Duration {
	if left-s.lag-nftMinDelay < nftMinTimeout {
		return 0
	}
	return max(nftMinTimeout, left-s.lag-s.delay)
}

// confirm reports whether a timeout expires by its deadline, given how long its transaction took. It adjusts the delay.
func (s *nftSlack) confirm(left, timeout, took time.Duration) bool {
	if took+timeout+s.lag <= left {
		s.delay = max(nftMinDelay, s.delay-s.delay/16)
		return true
	}
	s.delay = min(nftMaxDelay, max(2*s.delay, took+nftMinDelay))
	return false
}
