package lab

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/stall"
)

// machineStall is a pause of the whole machine that the profile fast is not meant to tolerate: with one heartbeat interval added, it reaches the kick time.
const machineStall = 100 * time.Millisecond

// tolerantLease replaces the lease of the profile fast in tests that are not about timing. A pause of the machine of up to 400 ms then causes no election,
// and one of up to 600 ms no failover. It is below a second so that screens show it in milliseconds, as the manual does.
const tolerantLease = "990ms"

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

// run plays a situation. If it fails after a measured stall of the machine, it is played once more on a new cluster, and then every failure counts.
func (s *stage) run(t *testing.T, x situation) {
	excuse := new(stallExcuse)
	t.Run(x.name, func(t *testing.T) {
		excuse.longest = stall.Start(t, stall.Options{Priority: 99}).Longest // above the daemons, so that they cannot cause a stall
		s.stalls = excuse
		defer func() { s.stalls = nil }()
		s.play(t, x)
	})
	if excuse.used.Load() {
		t.Run(x.name+" again", func(t *testing.T) { s.play(t, x) })
	}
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
		p.Skip("inconclusive because the machine stalled; the situation is played again")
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
		t.Error("a failure of the second attempt was excused")
	}
}
