package member

import (
	"strings"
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

func TestTheFastestProfileIsTheOneThatEveryMemberCanKeep(t *testing.T) {
	for _, c := range []struct {
		change func(*membership.Fitness)
		want   string
		why    string
	}{
		{nil, "fastest", "profile ultrafast requires feature level 5"},
		{func(f *membership.Fitness) { f.EBPF = false }, "fast", "eBPF"},
		{func(f *membership.Fitness) { f.Realtime = false }, "normal", "real-time"},
		{func(f *membership.Fitness) { f.Lateness = 14*time.Millisecond + time.Microsecond }, "fast", "timers on b fire up to 14 ms late"},
		{func(f *membership.Fitness) { f.Lateness = 26 * time.Millisecond }, "normal", "26 ms"},
		{func(f *membership.Fitness) { f.Lateness = 400 * time.Millisecond }, "wan", "400 ms"},
		{func(f *membership.Fitness) { f.RTT = 40 * time.Millisecond }, "normal", "round-trip time to b"},
		{func(f *membership.Fitness) { f.Fsync = 60 * time.Millisecond }, "normal", "disk of b"},
	} {
		got, why := membership.Fastest(fit(c.change))
		if got != c.want || !strings.Contains(why, c.why) || (c.why == "") != (why == "") {
			t.Errorf("got %s because %q, want %s because of %q", got, why, c.want, c.why)
		}
	}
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

func TestTheRemedyForARefusedProfileIsOneThatIsAccepted(t *testing.T) {
	for lateness, want := range map[time.Duration]string{
		time.Millisecond:       "remove any custom lease and use profile normal",
		321 * time.Millisecond: `set profile = "wan" and lease = "7s"`,
		5 * time.Second:        `lease = "60s"`,
		7 * time.Second:        "no supported lease is long enough",
	} {
		if got := membership.ProfileRemedy([]membership.Fitness{{Name: "a", Known: true, Lateness: lateness}}); !strings.Contains(got, want) {
			t.Errorf("%v late: %q, want %q", lateness, got, want)
		}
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

func TestUltrafastIsSelectedOnlyOnEvidence(t *testing.T) {
	if got, why := membership.Fastest(proven(func(*membership.Fitness) {})); got != cluster.Ultrafast || why != "" {
		t.Errorf("with all evidence: %s, because %q", got, why)
	}
	for why, change := range map[string]func(*membership.Fitness){
		"feature level 5":                   func(f *membership.Fitness) { f.Level-- },
		"measured for an hour":              func(f *membership.Fitness) { f.Observed -= time.Second },
		"heartbeats reached b up to 9 ms":   func(f *membership.Fitness) { f.Stall = 9 * time.Millisecond },
		"timers on b fire up to 5 ms late":  func(f *membership.Fitness) { f.Lateness = 5 * time.Millisecond },
		"the round-trip time to b is 5 ms":  func(f *membership.Fitness) { f.RTT = 5 * time.Millisecond },
		"the disk of b takes 9 ms":          func(f *membership.Fitness) { f.Fsync = 9 * time.Millisecond },
		"is selected only after heartbeats": func(f *membership.Fitness) { *f = membership.Fitness{Name: "b", Level: f.Level} },
	} {
		if got, text := membership.Fastest(proven(change)); got != "fastest" || !strings.Contains(text, why) {
			t.Errorf("got %s because %q, want fastest because of %q", got, text, why)
		}
	}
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
		p := place{m: a.m}
		p.view.Restless = true
		p.pinProfile(t.Context())
		if got := Ask(a.m, func(c *decide.Core) string { return c.State().Pinned }); got == cluster.Ultrafast {
			t.Error("the profile is still ultrafast")
		}
	})
}

func TestTheRemedyForUltrafastIsAnotherProfile(t *testing.T) {
	got := membership.ProfileRemedy(proven(func(f *membership.Fitness) { f.Stall = 20 * time.Millisecond }))
	if !strings.Contains(got, "use profile fastest") {
		t.Error(got)
	}
}
