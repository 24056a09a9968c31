// Package stall measures how long the machine kept threads from running. A test subtracts that from
// a duration that it has measured. Its bound is then strict on an idle machine and holds on a busy one.
package stall

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

const (
	interval = 2 * time.Millisecond // that a control thread sleeps
	jitter   = time.Millisecond     // lateness that is not a stall
)

// Options make the control threads resemble the code under test.
type Options struct {
	Priority int    // SCHED_RR priority, where it is permitted; 0: ordinary scheduling
	Probe    func() // runs after each sleep, for example to take a kernel lock that the code needs
}

// Meter runs one control thread on each CPU until its test ends.
type Meter struct{ controls []*control }

type control struct {
	mu     sync.Mutex
	due    time.Time // of the next wake-up
	stalls [][2]time.Time
}

// Start returns a running meter.
func Start(t testing.TB, o Options) *Meter {
	var cpus unix.CPUSet
	if err := unix.SchedGetaffinity(0, &cpus); err != nil {
		t.Fatal(err)
	}
	var stop atomic.Bool
	var threads sync.WaitGroup
	m := new(Meter)
	for cpu := 0; len(m.controls) < cpus.Count(); cpu++ {
		if cpus.IsSet(cpu) {
			c := &control{due: time.Now().Add(interval)}
			m.controls = append(m.controls, c)
			threads.Go(func() { c.run(cpu, o, &stop) })
		}
	}
	t.Cleanup(func() {
		stop.Store(true)
		threads.Wait()
	})
	return m
}

func (c *control) run(cpu int, o Options, stop *atomic.Bool) {
	runtime.LockOSThread() // never unlocked, so the thread exits with its settings
	var only unix.CPUSet
	only.Set(cpu)
	_ = unix.SchedSetaffinity(0, &only) // an unpinned thread still sees stalls of the whole machine
	if o.Priority > 0 {
		// Where this is refused, it is refused for the code under test too.
		_ = unix.SchedSetAttr(0, &unix.SchedAttr{Policy: unix.SCHED_RR, Priority: uint32(o.Priority), Flags: unix.SCHED_FLAG_RESET_ON_FORK}, 0)
	}
	pause := unix.NsecToTimespec(int64(interval))
	for !stop.Load() {
		_ = unix.Nanosleep(&pause, nil) // waking early is harmless
		if o.Probe != nil {
			o.Probe()
		}
		c.mu.Lock()
		now := time.Now()
		if now.Sub(c.due) > jitter {
			c.stalls = append(c.stalls, [2]time.Time{c.due, now})
		}
		c.due = now.Add(interval)
		c.mu.Unlock()
	}
}

// Between returns for how much of a past period the most affected control thread was stalled.
func (m *Meter) Between(from, to time.Time) (worst time.Duration) {
	overlap := func(start, end time.Time) time.Duration {
		return max(0, min(end.Sub(from), to.Sub(from))-max(start.Sub(from), 0))
	}
	for _, c := range m.controls {
		c.mu.Lock()
		total := overlap(c.due, to) // it may still be stalled
		for _, s := range c.stalls {
			total += overlap(s[0], s[1])
		}
		c.mu.Unlock()
		worst = max(worst, total)
	}
	return worst
}

// Longest returns the longest single stall that has ended after an instant.
func (m *Meter) Longest(after time.Time) (longest time.Duration) {
	for _, c := range m.controls {
		c.mu.Lock()
		for _, s := range c.stalls {
			if s[1].After(after) {
				longest = max(longest, s[1].Sub(s[0]))
			}
		}
		c.mu.Unlock()
	}
	return longest
}

// Since is time.Since without the stalls.
func (m *Meter) Since(start time.Time) time.Duration {
	now := time.Now()
	return now.Sub(start) - m.Between(start, now)
}
