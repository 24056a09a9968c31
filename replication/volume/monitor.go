package volume

import (
	"fmt"
	"os"
	"sync"
)

// monitorRest is how much later than it wants the runtime's monitor may look around, and ordinary what other threads have.
const (
	monitorRest = "500000" // ns
	ordinary    = "50000"
)

// calmMonitor lets the runtime's monitor thread sleep for half a millisecond at a time. It would look around every 20 µs as long as goroutines come and go from system
// calls, which is always here, and find nothing to do, as there are processors enough. Where it has no CPU to itself, each look interrupts a write: see
// docs/internals/replication.md. It is the first thread that the runtime makes, and the kernel lists threads in the order in which they were made. Where this is
// refused, all is as it would be. With more mounts than busyMounts it has something to do.
func calmMonitor() {
	calmed.Lock()
	defer calmed.Unlock()
	if tids := threads(); len(tids) > 1 {
		slack(tids[1], monitorRest)
		calmed.yes = true
	}
}

var calmed struct {
	sync.Mutex
	yes  bool
	seen map[string]bool // the threads that were looked at
}

// Threads gives those threads their timers back that the calmed monitor has made since the last call: a thread inherits from its maker how late they may be (prctl(2), PR_SET_TIMERSLACK). The runtime's
// shortest waits are of 3 µs, and where one of them takes much longer, others wait for it. Once a second is enough.
func Threads() {
	calmed.Lock()
	defer calmed.Unlock()
	if !calmed.yes {
		return
	}
	tids := threads()
	now := make(map[string]bool, len(tids))
	for i, t := range tids {
		if now[t] = true; !calmed.seen[t] && i != 1 {
			slack(t, ordinary)
		}
	}
	calmed.seen = now
}

func slack(tid, ns string) {
	_ = os.WriteFile(fmt.Sprintf("/proc/%s/timerslack_ns", tid), []byte(ns), 0)
}

// threads are those of this process, the main one and the monitor first.
func threads() []string {
	d, err := os.Open("/proc/self/task")
	if err != nil {
		return nil
	}
	defer d.Close()
	tids, _ := d.Readdirnames(-1)
	return tids
}
