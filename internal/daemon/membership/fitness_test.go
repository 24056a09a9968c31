package membership

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
)

func fit(change func(*Fitness)) []Fitness {
	f := Fitness{Name: "b", Role: cluster.RoleNode, Known: true, Realtime: true, EBPF: true, Lateness: time.Millisecond, Fsync: 2 * time.Millisecond, RTT: time.Millisecond}
	if change != nil {
		change(&f)
	}
	return []Fitness{{Name: "a", Role: cluster.RoleNode, Known: true, Realtime: true, EBPF: true, Lateness: 500 * time.Microsecond, Fsync: time.Millisecond},
		{Name: "w", Role: cluster.RoleWitness, Known: true, Realtime: true, Lateness: time.Millisecond, Fsync: time.Millisecond}, f}
}

// proven are members with all the evidence that the profile ultrafast needs. change applies to b.
func proven(change func(*Fitness)) []Fitness {
	members := fit(nil)
	for i := range members {
		members[i].Level, members[i].Observed, members[i].Stall = state.KnowsMachines, StallWindow, 8*time.Millisecond
	}
	change(&members[2])
	return members
}

func TestTheFastestProfileIsTheOneThatEveryMemberCanKeep(t *testing.T) {
	for _, c := range []struct {
		change func(*Fitness)
		want   string
		why    string
	}{
		{nil, "fastest", "profile ultrafast requires feature level 5"},
		{func(f *Fitness) { f.EBPF = false }, "fast", "eBPF"},
		{func(f *Fitness) { f.Realtime = false }, "normal", "real-time"},
		{func(f *Fitness) { f.Lateness = 14*time.Millisecond + time.Microsecond }, "fast", "timers on b fire up to 14 ms late"},
		{func(f *Fitness) { f.Lateness = 26 * time.Millisecond }, "normal", "26 ms"},
		{func(f *Fitness) { f.Lateness = 400 * time.Millisecond }, "wan", "400 ms"},
		{func(f *Fitness) { f.RTT = 40 * time.Millisecond }, "normal", "round-trip time to b"},
		{func(f *Fitness) { f.Fsync = 60 * time.Millisecond }, "normal", "disk of b"},
	} {
		got, why := Fastest(fit(c.change))
		if got != c.want || !strings.Contains(why, c.why) || (c.why == "") != (why == "") {
			t.Errorf("got %s because %q, want %s because of %q", got, why, c.want, c.why)
		}
	}
}

func TestTheRemedyForARefusedProfileIsOneThatIsAccepted(t *testing.T) {
	for lateness, want := range map[time.Duration]string{
		time.Millisecond:       "remove any custom lease and use profile normal",
		321 * time.Millisecond: `set profile = "wan" and lease = "7s"`,
		5 * time.Second:        `lease = "60s"`,
		7 * time.Second:        "no supported lease is long enough",
	} {
		if got := ProfileRemedy([]Fitness{{Name: "a", Known: true, Lateness: lateness}}); !strings.Contains(got, want) {
			t.Errorf("%v late: %q, want %q", lateness, got, want)
		}
	}
}

func TestUltrafastIsSelectedOnlyOnEvidence(t *testing.T) {
	if got, why := Fastest(proven(func(*Fitness) {})); got != cluster.Ultrafast || why != "" {
		t.Errorf("with all evidence: %s, because %q", got, why)
	}
	for why, change := range map[string]func(*Fitness){
		"feature level 5":                   func(f *Fitness) { f.Level-- },
		"measured for an hour":              func(f *Fitness) { f.Observed -= time.Second },
		"heartbeats reached b up to 9 ms":   func(f *Fitness) { f.Stall = 9 * time.Millisecond },
		"timers on b fire up to 5 ms late":  func(f *Fitness) { f.Lateness = 5 * time.Millisecond },
		"the round-trip time to b is 5 ms":  func(f *Fitness) { f.RTT = 5 * time.Millisecond },
		"the disk of b takes 9 ms":          func(f *Fitness) { f.Fsync = 9 * time.Millisecond },
		"is selected only after heartbeats": func(f *Fitness) { *f = Fitness{Name: "b", Level: f.Level} },
	} {
		if got, text := Fastest(proven(change)); got != "fastest" || !strings.Contains(text, why) {
			t.Errorf("got %s because %q, want fastest because of %q", got, text, why)
		}
	}
}

func TestTheRemedyForUltrafastIsAnotherProfile(t *testing.T) {
	got := ProfileRemedy(proven(func(f *Fitness) { f.Stall = 20 * time.Millisecond }))
	if !strings.Contains(got, "use profile fastest") {
		t.Error(got)
	}
}

func TestAShortLeaseIsDoubtedWithoutMeasurements(t *testing.T) {
	for _, c := range []struct {
		profile string
		change  func(*Fitness)
		want    string
	}{
		{"fast", func(f *Fitness) { f.Known = false }, "[]"},
		{"fastest", func(f *Fitness) { f.Observed = 0 }, "[]"},
		{"fastest", func(f *Fitness) { f.Lateness = 0 }, "[timer lateness has not been measured yet on b]"},
		{"fastest", func(f *Fitness) { f.Fsync = time.Second }, "[the disk of b takes"},
		{"ultrafast", func(f *Fitness) { f.Observed = 0 }, "[heartbeat delays have not been measured for an hour on b]"},
		{"ultrafast", func(f *Fitness) { f.Stall = 17 * time.Millisecond }, "[heartbeats reached b up to 17 ms late"},
	} {
		timing, err := cluster.Profile(c.profile)
		must(t, err)
		contains(t, Doubts(timing, proven(c.change)), c.want)
	}
}
