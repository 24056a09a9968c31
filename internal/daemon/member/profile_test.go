package member

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/test/socketstest"
)

func fit(change func(*membership.Fitness)) []membership.Fitness {
	f := membership.Fitness{Name: "b", Role: cluster.RoleNode, Known: true, Realtime: true, EBPF: true, Lateness: time.Millisecond, Fsync: 2 * time.Millisecond, RTT: time.Millisecond}
	if change != nil {
		change(&f)
	}
	return []membership.Fitness{{Name: "a", Role: cluster.RoleNode, Known: true, Realtime: true, EBPF: true, Lateness: 500 * time.Microsecond, Fsync: time.Millisecond},
		{Name: "w", Role: cluster.RoleWitness, Known: true, Realtime: true, Lateness: time.Millisecond, Fsync: time.Millisecond}, f}
}

func TestAutoIsSlowToGetFasterAndQuickerToGetSlower(t *testing.T) {
	var a auto
	now := cluster.Instant(time.Hour)
	step := func(d time.Duration, pinned string, m []membership.Fitness) string {
		now = now.Add(d)
		got, _ := a.step(now, pinned, m)
		return got
	}
	late := fit(func(f *membership.Fitness) { f.Lateness = 20 * time.Millisecond })
	if got := step(0, "", fit(func(f *membership.Fitness) { f.Lateness = 0 })); got != "" {
		t.Fatalf("%s was chosen before b was measured", got)
	}
	if got := step(0, "", late); got != "" {
		t.Fatalf("%s was chosen at once", got)
	}
	if got := step(autoSettle, "", late); got != "fast" {
		t.Fatalf("first %q, want fast", got)
	}
	if got := step(time.Second, "fast", fit(nil)); got != "" {
		t.Fatalf("%s was chosen at the first sign", got)
	}
	if got := step(autoSlower, "fast", fit(nil)); got != "" {
		t.Fatalf("%s was chosen too soon for a faster one", got)
	}
	if got := step(autoFaster, "fast", fit(nil)); got != "fastest" {
		t.Fatalf("%q, want fastest", got)
	}
	if got := step(time.Second, "fastest", late); got != "" {
		t.Fatalf("%s was chosen for one bad second", got)
	}
	if got := step(autoSlower, "fastest", late); got != "fast" {
		t.Fatalf("%q, want fast", got)
	}
	if got := step(time.Second, "fast", late); got != "" {
		t.Fatalf("%s was chosen again", got)
	}
}

// proven are members with all the evidence that the profile ultrafast needs. change applies to b.
func proven(change func(*membership.Fitness)) []membership.Fitness {
	members := fit(nil)
	for i := range members {
		members[i].Level, members[i].Observed, members[i].Stall = state.KnowsMachines, membership.StallWindow, 8*time.Millisecond
	}
	change(&members[2])
	return members
}

func TestUltrafastIsLeftAtTheFirstContraryEvidence(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*membership.Fitness)
		want   string
	}{
		"a stall that only prevents selection": {func(f *membership.Fitness) { f.Stall = 16 * time.Millisecond }, ""},
		"a member that has restarted":          {func(f *membership.Fitness) { f.Observed, f.Lateness = 0, 0 }, ""},
		"one long stall":                       {func(f *membership.Fitness) { f.Stall = 17 * time.Millisecond }, "fastest"},
		"a stall soon after a restart":         {func(f *membership.Fitness) { f.Stall, f.Lateness = time.Second, 0 }, "fastest"},
		"the loss of the eBPF gate":            {func(f *membership.Fitness) { f.EBPF = false }, "fast"},
	} {
		var newLeader auto
		if got, _ := newLeader.step(cluster.Instant(time.Hour), cluster.Ultrafast, proven(c.change)); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestUltrafastIsLeftWhileAMoveIsPending(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := single(t) // it has no real-time scheduling
		a.apply(t, &cluster.Spec{Profile: "auto"})
		if o, err := a.m.Commit(t.Context(), &state.Command{Pin: &state.Pin{Profile: cluster.Ultrafast}}); err != nil || o.Err() != nil {
			t.Fatal(err, o.Err())
		}
		p := place{m: a.m, rtt: map[cluster.NodeID]*slowest{a.m.id: roundTrip(100 * time.Millisecond)}}
		p.view.Restless = true
		p.pinProfile(t.Context())
		if got := Ask(a.m, func(c *decide.Core) string { return c.State().Pinned }); got != "wan" {
			t.Errorf("the profile is %s, want wan", got)
		}
	})
}

func TestAutoWaitsAfterAMemberWasNotMeasured(t *testing.T) {
	var a auto
	now, unknown := cluster.Instant(time.Hour), fit(func(f *membership.Fitness) { f.Known = false })
	a.step(now, "fast", fit(nil))
	now = now.Add(autoFaster)
	a.step(now, "fast", unknown)
	early, _ := a.step(now, "fast", fit(nil))
	settled, _ := a.step(now.Add(autoSettle), "fast", fit(nil))
	expect(t, "profiles", values(early, settled), values("", "fastest"))
}
