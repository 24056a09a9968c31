package native

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
)

// pair is a primary on node 1 whose standby on node 2 is in sync, and that writes 10 bytes every 100 ms.
type pair struct {
	*Primary
	clock            cluster.Instant
	written, replied Position
}

func newPair(mode string) *pair {
	self := cluster.Run{Member: 1, Inc: 1}
	f := cluster.Facts{Epoch: 1, Grant: 1, Gen: 1, Holder: self, InSync: cluster.SetOf(1, 2), Peers: []cluster.Peer{{Run: self}, {Run: cluster.Run{Member: 2, Inc: 1}}}}
	p := &pair{Primary: NewPrimary(self, cluster.ReplicationSpec{Mode: mode, MaxLag: 2 * time.Second}, 1, f)}
	p.run(time.Second, true)
	return p
}

func (p *pair) run(d time.Duration, replies bool) {
	for ; d > 0; d -= 100 * time.Millisecond {
		if p.clock, p.written = p.clock.Add(100*time.Millisecond), p.written+10; replies {
			p.replied = p.written
		}
		p.Observe(p.clock, p.sample())
	}
}

func (p *pair) sample() Sample {
	return Sample{Primary: true, Position: p.written, Standbys: []Standby{{Member: 2, Position: p.replied, Streaming: true}}}
}

func TestAnAsynchronousPrimaryWaitsWhenItCannotDropALaggingStandby(t *testing.T) {
	p := newPair(cluster.ReplicationAsync)
	if p.run(2*time.Second, false); p.Waits().Members != 0 || p.Copies()[0].Drop != "" || p.Copies()[0].WaitingMs != 0 {
		t.Fatalf("within max_lag: %+v, %+v", p.Waits(), p.Copies())
	}
	if p.run(200*time.Millisecond, false); p.Waits().Members != 0 || p.Copies()[0].Drop == "" {
		t.Fatalf("just after max_lag: %+v, %+v", p.Waits(), p.Copies())
	}
	if p.run(300*time.Millisecond, false); !p.Waits().Members.Has(2) {
		t.Fatal("commits continue although the standby is still in sync")
	}
}

func TestAPrimaryIsSteadyOnlyWhileItsStandbyKeepsUp(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*pair)
		want   bool
	}{
		"level":                  {func(*pair) {}, true},
		"a write is in flight":   {func(p *pair) { p.run(100*time.Millisecond, false) }, true},
		"behind in two samples":  {func(p *pair) { p.run(200*time.Millisecond, false) }, false},
		"disconnected":           {func(p *pair) { p.Observe(p.clock, Sample{Primary: true, Position: p.written}) }, false},
		"the primary is silent":  {func(p *pair) { p.Unobserved(p.clock) }, false},
		"the standby must leave": {func(p *pair) { p.distrust(p.Counted(), "why") }, false},
		"the standby has left":   {func(p *pair) { p.facts.InSync = cluster.SetOf(1) }, false},
		"the standby is removed": {func(p *pair) { p.facts.Peers = p.facts.Peers[:1] }, false},
		"commits do not wait":    {func(p *pair) { p.spec.Mode = cluster.ReplicationAsync }, false},
		"there is no quorum":     {func(p *pair) { p.facts.Alone = 1 }, false},
	} {
		p := newPair(cluster.ReplicationSync)
		if c.change(p); p.Steady() != c.want {
			t.Errorf("%s: Steady = %v", name, !c.want)
		}
	}
}

func TestADrainWaitsForTheBarrier(t *testing.T) {
	p := newPair(cluster.ReplicationAsync)
	p.Drain(true)
	if p.run(time.Second, true); p.Drained() || !p.NeedsBarrier() || !p.Waits().Members.Has(2) {
		t.Fatal("the drain does not begin with a barrier")
	}
	if p.Barrier(p.written + 5); p.Drained() {
		t.Fatal("drained before the standby has reached the barrier")
	}
	if p.run(time.Second, true); !p.Drained() {
		t.Fatal("not drained")
	}
	if p.Drain(false); p.Waits().Members != 0 {
		t.Fatal("commits still wait after an abandoned move")
	}
}

func TestAFailedPrimaryKeepsItsStandby(t *testing.T) {
	for _, mode := range []string{cluster.ReplicationSync, cluster.ReplicationAsync} {
		p := newPair(mode)
		p.run(time.Second, false)
		p.Unobserved(p.clock.Add(time.Minute))
		if c := p.Copies()[0]; !c.Connected || c.WaitingMs != 0 || c.Drop != "" || p.Progress(2).Known || !p.Waits().Members.Has(2) {
			t.Errorf("%s: %+v", mode, c)
		}
	}
}

func TestChangedSettingsDropTheStandbyEvenIfTheyAreRestored(t *testing.T) {
	p := newPair(cluster.ReplicationSync)
	s := p.sample()
	s.Overridden = true
	p.Observe(p.clock, s)
	if p.run(time.Second, true); p.Copies()[0].Drop == "" || p.Drained() || !p.Waits().Members.Has(2) {
		t.Fatalf("%+v", p.Copies())
	}
	f := p.facts
	f.Gen, f.InSync = 2, cluster.SetOf(1)
	p.SetFacts(f)
	p.run(time.Second, true)
	if p.Barrier(p.written); p.Copies()[0].Drop != "" || len(p.CaughtUp()) != 1 {
		t.Fatalf("the standby does not join again: %+v", p.Copies())
	}
}

func TestAReconnectingStandbyIsNotTakenToBeBehind(t *testing.T) {
	p := newPair(cluster.ReplicationSync)
	p.run(time.Minute, true)
	p.replied = 0
	if p.Observe(p.clock, p.sample()); p.Copies()[0].WaitingMs != 0 {
		t.Fatalf("%+v", p.Copies())
	}
}

func TestARestartOfEitherEndDropsTheStandbyOfAnIdleDatabase(t *testing.T) {
	for _, s := range []Sample{{Primary: true, Position: 1, Restarted: true}, {Primary: true, Position: 100, Lost: cluster.SetOf(2)}} {
		p := newPair(cluster.ReplicationAsync)
		if p.Observe(p.clock, s); p.Copies()[0].Drop == "" {
			t.Errorf("%+v: the standby stays in sync", s)
		}
	}
}

func TestLagIsMeasuredAgainAfterThePositionsRestart(t *testing.T) {
	p := newPair(cluster.ReplicationAsync)
	p.written, p.replied = 1, 1
	p.Observe(p.clock, Sample{Primary: true, Position: 1, Restarted: true})
	if p.run(500*time.Millisecond, false); p.Progress(2).Lag != 400*time.Millisecond || p.Progress(2).LagBytes != 50 {
		t.Errorf("%+v", p.Progress(2))
	}
}
