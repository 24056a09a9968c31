package volume

import (
	"sync/atomic"
	"time"
)

// opClock gives each operation its own timestamp, because that becomes the version of the file (D25).
type opClock struct{ last atomic.Int64 }

// Now returns the wall clock in nanoseconds, or the next unused value if the clock has not advanced.
func (c *opClock) Now() int64 { return c.next(time.Now().UnixNano()) }

// next follows a clock that was set back by more than a second. Otherwise, files would keep getting timestamps in the future.
func (c *opClock) next(now int64) int64 {
	for {
		last, at := c.last.Load(), now
		if now <= last && last-now < int64(time.Second) {
			at = last + 1
		}
		if c.last.CompareAndSwap(last, at) {
			return at
		}
	}
}
