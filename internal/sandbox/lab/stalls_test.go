package lab

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/stall"
	"github.com/hanode/hanode/internal/test/tier"
)

// machineStall is the shortest pause of the whole machine that a daemon with the profile fast reacts to: a fifth of the lease. Repeated pauses of that length
// make a node hand its services over, and it remembers a longer one for ten minutes.
const machineStall = 50 * time.Millisecond

// maxAttempts is how often a situation is played on a machine that keeps stalling.
const maxAttempts = 3

// tolerantLease replaces the lease of the profile fast in tests that are not about timing. A pause of the machine of up to 400 ms then causes no election,
// and one of up to 600 ms no failover. It is below a second so that screens show it in milliseconds, as the manual does.
const tolerantLease = 990 * time.Millisecond

// fastLease is the lease of the profile fast.
const fastLease = 250 * time.Millisecond

// withTolerantLease adds tolerantLease to a spec from the manual that uses the profile fast.
func withTolerantLease(spec string) string {
	const fast = "  profile = \"fast\"\n"
	return strings.Replace(spec, fast, fmt.Sprintf("%s  lease   = %q\n", fast, tolerantLease), 1)
}

// stallExcuse decides whether a failure can be blamed on the machine. A paused virtual machine is a second fault that the situation did not plan for, and the
// cluster rightly answers it with an election or a failover.
type stallExcuse struct {
	longest func() time.Duration
	used    atomic.Bool
}

// run plays a situation. Where time is measured, a situation that fails after a stall of the machine is played again
// on a new cluster. In the last attempt, every failure counts.
func (s *stage) run(t *testing.T, x situation) {
	if !tier.IsTiming() {
		t.Run(x.name, func(t *testing.T) { s.play(t, x) })
		return
	}
	if s.meter == nil {
		s.meter = stall.Start(t, stall.Options{Priority: 99}) // above the daemons, so that they cannot cause a stall
	}
	defer func() { s.stalls = nil }()
	for attempt, name := 1, x.name; ; attempt, name = attempt+1, name+" again" {
		s.stalls = nil
		if attempt < maxAttempts {
			s.stalls = &stallExcuse{longest: s.longestStall}
		}
		t.Run(name, func(t *testing.T) { s.play(t, x) })
		if s.stalls == nil || !s.stalls.used.Load() {
			return
		}
	}
}

// longestStall covers the whole life of the cluster, because a stall during one situation changes what the daemons do in the next.
func (s *stage) longestStall() time.Duration {
	longest := s.meter.Longest(s.opened)
	if s.lease == tolerantLease && longest < 4*machineStall { // tolerantLease is four times as long
		return 0
	}
	return longest
}

// excused reports whether a failure is set aside because the machine has stalled, and logs it if so.
func (p *play) excused(failure string) bool {
	p.Helper()
	if p.stalls == nil || p.stalls.longest() < machineStall {
		return false
	}
	p.stalls.used.Store(true)
	p.Logf("after a stall of %v: %s", p.stalls.longest(), failure)
	return true
}

func (p *play) skipIfExcused() {
	if p.stalls != nil && p.stalls.used.Load() {
		p.Skip(tier.Replayed)
	}
}

func (p *play) Errorf(format string, args ...any) {
	p.Helper()
	if !p.excused(fmt.Sprintf(format, args...)) {
		p.T.Errorf(format, args...)
	}
}

func (p *play) Fatalf(format string, args ...any) {
	p.Helper()
	if p.excused(fmt.Sprintf(format, args...)) {
		p.skipIfExcused()
	}
	p.T.Fatalf(format, args...)
}

func (p *play) Fatal(args ...any) {
	p.Helper()
	p.Fatalf("%s", fmt.Sprint(args...))
}

func TestOnlyAMeasuredStallExcusesAFailure(t *testing.T) {
	for longest, want := range map[time.Duration]bool{0: false, machineStall - 1: false, machineStall: true} {
		p := &play{T: t, stalls: &stallExcuse{longest: func() time.Duration { return longest }}}
		if got := p.excused("a failure"); got != want || p.stalls.used.Load() != want {
			t.Errorf("after a stall of %v: excused is %v", longest, got)
		}
	}
	if (&play{T: t}).excused("a failure") {
		t.Error("a failure of the last attempt was excused")
	}
}
