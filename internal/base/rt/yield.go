package rt

import (
	"runtime"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// yieldEvery is half of the shortest interval at which a lease is renewed.
const yieldEvery = 4 * time.Millisecond

var yielding sync.Once

// shareSingleCPU keeps the Go runtime from stalling a real-time process that has one CPU and several threads that run Go code.
//
// The runtime's background sweeper waits for another sweeping thread in a busy loop. Under SCHED_RR, that thread gets the CPU only when the time slice ends,
// after 100 ms. The loop does run the goroutines whose timers expire, so one of them can give the CPU away. With more CPUs, the kernel moves the other thread.
func shareSingleCPU() {
	if runtime.NumCPU() > 1 || runtime.GOMAXPROCS(0) == 1 {
		return
	}
	yielding.Do(func() {
		go func() {
			for {
				time.Sleep(yieldEvery)
				unix.RawSyscall(unix.SYS_SCHED_YIELD, 0, 0, 0)
			}
		}()
	})
}
