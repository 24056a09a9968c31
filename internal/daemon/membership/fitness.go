package membership

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/gossip"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/base/human"
)

// Health is what is known of a member's health. It is hearsay (see cluster/gossip): it goes into status, alarms, the choice of a leader and
// the profile that is chosen in calm, and never into a decision about a lease.
type Health struct {
	gossip.Health
	Member      cluster.MemberNo
	Alive       bool          // by memberlist's judgement
	Known       bool          // it said something since this daemon started
	Age         time.Duration // since it said so
	ClockOffset time.Duration // its wall clock minus ours, about; 0 for this member
	LogFailed   bool          // it has exited because it could not write to its Raft log
}

// Fitness returns what the health says about the profiles that the member can sustain.
func (h Health) Fitness(name string, role cluster.Role) Fitness {
	return Fitness{Name: name, Role: role, Known: h.Known, Realtime: h.Realtime, EBPF: h.EBPF, Lateness: h.Lateness, Stall: h.Stall, Observed: h.Observed, Fsync: h.FsyncP99}
}

// Fitness is what decides which profile a member can keep. Zero durations are not known yet, and stand against nothing.
type Fitness struct {
	Name     string
	Role     cluster.Role
	Known    bool // it has told of itself
	Realtime bool // it runs under real-time scheduling
	EBPF     bool // its gate is the eBPF program; of nodes
	Lateness time.Duration
	Fsync    time.Duration
	RTT      time.Duration

	// A short lease needs evidence, so for these fields zero stands against it.
	Stall    time.Duration // the worst delay of a heartbeat within StallWindow
	Observed time.Duration // for how long Stall has been measured
	Level    uint64        // the cluster's feature level
}

// How much shorter than a lease everything must be that may delay a renewal or a takeover: a lease is ten times the
// lateness that one timer in a thousand exceeds, and a round trip and two commits fit into the margins of docs/protocol.md ("Timings").
const (
	latenessPart = 10
	rttPart      = 10
	fsyncPart    = 5
)

// The worst stall that a short lease allows, in percent of it. It is given up at 40%, where writes pause and elections begin, which is half of
// what ends the lease. auto selects it only below half of that again.
const (
	stallToKeep   = 40
	stallToSelect = 20
)

// Unfit says why a member cannot keep a profile; "": it can. It looks at what is the machine's own: lateness, scheduling, gate.
func Unfit(t cluster.Timing, f Fitness) string {
	ebpf := t.Profile == cluster.Ultrafast || t.Profile == "fastest"
	quick := ebpf || t.Profile == "fast"
	switch {
	case !f.Known:
		return ""
	case quick && !f.Realtime:
		return fmt.Sprintf("%s cannot use real-time scheduling, which profile %s requires; the fastest usable profile is normal", f.Name, t.Profile)
	case ebpf && f.Role == cluster.RoleNode && !f.EBPF:
		return fmt.Sprintf("%s cannot use the eBPF gate, which profile %s requires; use profile fast or a slower one", f.Name, t.Profile)
	case latenessPart*f.Lateness > t.TTL:
		return fmt.Sprintf("timers on %s fire up to %s late (p99.9 over 5 minutes), but a lease of %s allows only %s", f.Name, human.Duration(f.Lateness), human.Duration(t.TTL), human.Duration(t.TTL/latenessPart))
	case t.Short():
		return stalled(t, f, stallToKeep)
	}
	return ""
}

func stalled(t cluster.Timing, f Fitness, percent time.Duration) string {
	limit := t.TTL * percent / 100
	if f.Stall <= limit {
		return ""
	}
	return fmt.Sprintf("heartbeats reached %s up to %s late in the last hour, but a lease of %s allows only %s", f.Name, human.Duration(f.Stall), human.Duration(t.TTL), human.Duration(limit))
}

// unproven says which evidence is missing before auto may select a short lease; "": none.
func unproven(t cluster.Timing, f Fitness) string {
	switch {
	case !t.Short():
		return ""
	case f.Level < state.KnowsMachines:
		return fmt.Sprintf("profile %s requires feature level %d", t.Profile, state.KnowsMachines)
	case f.Observed < StallWindow:
		return fmt.Sprintf("profile %s is selected only after heartbeats were measured for an hour with profile fastest", t.Profile)
	}
	return stalled(t, f, stallToSelect)
}

// slowFor is Unfit and, beside the machine, its disk and network: for the choice among profiles, where all of it costs time.
func slowFor(t cluster.Timing, f Fitness) string {
	if why := Unfit(t, f); why != "" {
		return why
	}
	switch {
	case rttPart*f.RTT > t.TTL:
		return fmt.Sprintf("the round-trip time to %s is %s, but a lease of %s allows only %s", f.Name, human.Duration(f.RTT), human.Duration(t.TTL), human.Duration(t.TTL/rttPart))
	case fsyncPart*f.Fsync > t.TTL:
		return fmt.Sprintf("the disk of %s takes %s (p99) to sync a log entry, but a lease of %s allows only %s", f.Name, human.Duration(f.Fsync), human.Duration(t.TTL), human.Duration(t.TTL/fsyncPart))
	}
	return ""
}

// Doubts lists why members that are not Unfit may still lose a lease shorter than that of the profile fast: measurements are missing, or
// a disk is too slow.
func Doubts(t cluster.Timing, members []Fitness) (doubts []string) {
	if fast, _ := cluster.Profile("fast"); t.TTL >= fast.TTL {
		return nil
	}
	var timers, heartbeats []string
	for _, f := range members {
		if !f.Known || f.Lateness == 0 {
			timers = append(timers, f.Name)
		}
		if t.Short() && f.Observed < StallWindow {
			heartbeats = append(heartbeats, f.Name)
		}
		if why := slowFor(t, f); why != "" {
			doubts = append(doubts, why)
		}
	}
	if len(timers) > 0 {
		doubts = append(doubts, "timer lateness has not been measured yet on "+strings.Join(timers, ", "))
	}
	if len(heartbeats) > 0 {
		doubts = append(doubts, "heartbeat delays have not been measured for an hour on "+strings.Join(heartbeats, ", "))
	}
	return doubts
}

// Fastest is the fastest profile that all members can keep, and why not the next faster one.
func Fastest(members []Fitness) (profile, why string) { return FastestFrom("", members) }

// FastestFrom is Fastest for a cluster that uses the profile pinned, which needs no new evidence to stay.
func FastestFrom(pinned string, members []Fitness) (profile, why string) {
	for _, name := range cluster.ProfileNames() {
		t, err := cluster.Profile(name)
		if err != nil {
			continue
		}
		var against []string
		for _, f := range members {
			w := slowFor(t, f)
			if w == "" && name != pinned {
				w = unproven(t, f)
			}
			if w != "" && !slices.Contains(against, w) {
				against = append(against, w)
			}
		}
		if len(against) == 0 {
			return name, why
		}
		profile, why = name, strings.Join(against, "; ")
	}
	return profile, why // the slowest there is
}

// ProfileRemedy says which timings all members can keep, for an administrator whose profile or lease was refused.
func ProfileRemedy(members []Fitness) string {
	fits := func(t cluster.Timing, err error) bool {
		return err == nil && !slices.ContainsFunc(members, func(f Fitness) bool { return Unfit(t, f) != "" })
	}
	best, _ := Fastest(members)
	t, err := cluster.Profile(best)
	if fits(t, err) {
		return "remove any custom lease and use profile " + best + ", which all members can sustain, or profile auto"
	}
	// best is the slowest profile, and even its lease is too short. Twice the minimum leaves room for the next measurement.
	var lateness time.Duration
	for _, f := range members {
		lateness = max(lateness, f.Lateness)
	}
	lease := min((2*latenessPart*lateness).Truncate(time.Second)+time.Second, time.Minute)
	if err == nil && fits(t.WithLease(lease)) {
		return fmt.Sprintf("set profile = %q and lease = \"%ds\", or reduce the load on that member", best, lease/time.Second)
	}
	return "no supported lease is long enough. Reduce the load on that member, or enable real-time scheduling on it"
}

// StallWindow is how long a stall is remembered, and how long the heartbeats must have been observed before auto selects a short lease.
const StallWindow = time.Hour
