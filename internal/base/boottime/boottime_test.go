package boottime

import (
	"io"
	"os"
	"runtime"
	"runtime/pprof"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/test/tier"
)

func TestItIsTheClockThatTheKernelTells(t *testing.T) {
	for range 1000 {
		before, now, after := ask(), Now(), ask()
		if now < before || now > after {
			t.Fatalf("%d is not between %d and %d", now, before, after)
		}
	}
}

func TestAmd64NeedsNoSystemCall(t *testing.T) {
	if runtime.GOARCH != "amd64" {
		t.Skip("for amd64 only")
	}
	if function == 0 {
		t.Error("the vDSO's clock_gettime was not found")
	}
}

// The call of the vDSO is worth its assembler only as long as it is much cheaper than the system call.
func TestReadingTheClockCostsLessThanASystemCall(t *testing.T) {
	tier.Timing(t)
	source, _ := os.ReadFile("/sys/devices/system/clocksource/clocksource0/current_clocksource")
	if s := strings.TrimSpace(string(source)); function == 0 || s != "tsc" && s != "kvm-clock" {
		t.Skipf("the kernel itself reads its clock %q by a system call", s)
	}
	cost := func(read func() cluster.Instant) time.Duration {
		least := time.Hour
		for range 100 { // one of them runs without a break
			began := time.Now()
			for range 1000 {
				read()
			}
			least = min(least, time.Since(began))
		}
		return least / 1000
	}
	vdso, call := cost(Now), cost(ask)
	t.Logf("%v instead of %v", vdso, call)
	if 3*vdso > 2*call {
		t.Errorf("reading the clock takes %v, a system call %v: the vDSO gains nothing any more", vdso, call)
	}
}

// Many goroutines read the clock, on stacks that have to grow for it and shrink again, while the collector stops them, the scheduler preempts them by signal, and a profile samples them.
func TestItMayBeInterruptedAnywhere(t *testing.T) {
	var stop atomic.Bool
	var wg sync.WaitGroup
	reader := func(depth int) {
		last := int64(ask())
		for i := 0; !stop.Load(); i++ {
			keep := make([]*int, 8) // the collector must find them on a stack that was moved
			for k := range keep {
				keep[k] = new(int)
				*keep[k] = i + k
			}
			now := deep(depth, keep)
			if now < last {
				t.Errorf("%d after %d", now, last)
				return
			}
			last = now
			for k := range keep {
				if *keep[k] != i+k {
					t.Errorf("%d became %d", i+k, *keep[k])
					return
				}
			}
		}
	}
	runtime.SetCPUProfileRate(5000) // pprof asks for 100 and is refused: a line to stderr, no more
	if err := pprof.StartCPUProfile(io.Discard); err != nil {
		t.Fatal(err)
	}
	defer pprof.StopCPUProfile()
	for i := range 8 {
		wg.Go(func() { reader(i * 7) })
	}
	wg.Go(func() { // fresh goroutines have small stacks
		for !stop.Load() {
			done := make(chan struct{})
			go func() { Now(); close(done) }()
			<-done
		}
	})
	wg.Go(func() {
		pid := unix.Getpid()
		for !stop.Load() {
			unix.Kill(pid, unix.SIGURG) // as the scheduler's own
			unix.Kill(pid, unix.SIGPROF)
			time.Sleep(50 * time.Microsecond)
		}
	})
	for range tier.Size(3, 30) {
		runtime.GC() // shrinks stacks
	}
	stop.Store(true)
	wg.Wait()
}

//go:noinline
func deep(n int, keep []*int) (now int64) {
	var room [64]byte
	if n == 0 {
		return int64(Now())
	}
	room[n] = byte(n)
	now = deep(n-1, keep)
	if room[n] != byte(n) {
		panic("the stack changed")
	}
	return now
}

func BenchmarkNow(b *testing.B) {
	for b.Loop() {
		Now()
	}
}

func BenchmarkSystemCall(b *testing.B) {
	for b.Loop() {
		ask()
	}
}
