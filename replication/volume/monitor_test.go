package volume

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/test/tier"
)

// A version of Go that makes its threads in another order shows here. The monitor naps between its looks, and other threads wait on a futex.
func TestTheSecondThreadIsTheRuntimesMonitor(t *testing.T) {
	path, naps := fmt.Sprintf("/proc/self/task/%s/syscall", threads()[1]), 0
	for end := time.Now().Add(tier.Hang); naps < 1000; {
		b, err := os.ReadFile(path)
		if err != nil {
			t.Skip("system calls cannot be looked at here:", err)
		}
		if strings.HasPrefix(string(b), fmt.Sprint(unix.SYS_NANOSLEEP, " ")) {
			naps++
		}
		if time.Now().After(end) {
			t.Fatalf("it was seen to nap %d times", naps)
		}
	}
}

// A thread that the calmed monitor makes inherits its late timers.
func TestThreadsOfTheCalmedMonitorGetOrdinaryTimers(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: sets the timer slack of another thread")
	}
	before := runtime.GOMAXPROCS(0)
	defer runtime.GOMAXPROCS(before)
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	own := fmt.Sprintf("/proc/%d/timerslack_ns", unix.Gettid())
	if err := os.WriteFile(own, []byte(monitorRest), 0); err != nil {
		t.Skip("timers cannot be looked at here:", err)
	}
	calmed.seen = nil
	Processors(1, 0)
	Threads()
	if b, err := os.ReadFile(own); err != nil || strings.TrimSpace(string(b)) != ordinary {
		t.Errorf("the timers of such a thread may be late by %s ns, %v; want %s", b, err, ordinary)
	}
	if b, err := os.ReadFile(fmt.Sprintf("/proc/%s/timerslack_ns", threads()[1])); err != nil || strings.TrimSpace(string(b)) != monitorRest {
		t.Errorf("the monitor's may be late by %s ns, %v; want %s", b, err, monitorRest)
	}
}
