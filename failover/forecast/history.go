package forecast

import (
	"cmp"
	"reflect"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
)

// History is what the log remembers. All times since 1970 are in milliseconds.
type History struct {
	Specs    []Spec             // newest first; the first one is in force
	Moves    map[string][]Move  // by service, newest first
	Failures map[string][]int64 // by service: when it was found down, had a process restarted, or was stopped or restarted by a command
}

// Spec is one version of the spec.
type Spec struct {
	*cluster.Spec
	Version  uint64
	At       int64
	Decision uint64 // that applied it; 0: no longer in the log
}

// Move is one start of a service on a node. Its durations count from the command, or from the failure; 0 means not recorded.
type Move struct {
	ID           uint64 // of its decision
	At           int64  // when the service was granted
	Kind         string // as in the decision: start, switchover, failover, ...
	Automatic    bool
	BetweenSites bool

	Stopped   time.Duration // the old active had stopped the service
	Granted   time.Duration // the new active got the lease
	Announced time.Duration // the virtual IPs were announced
	Ready     time.Duration // the service was ready
}

// planned reports whether a healthy service was stopped gracefully for this move.
func (m Move) planned() bool {
	return m.Stopped > 0 && (m.Kind == "switchover" || m.Kind == "failback" || m.Kind == "drain" || m.Kind == "failover" && !m.Automatic)
}

func (h *History) current(service string) *cluster.ServiceSpec {
	if len(h.Specs) == 0 {
		return nil
	}
	return h.Specs[0].Service(service)
}

// starts returns the starts within this site that say something about the next one, newest first, and the reason to give if none is of use.
func (h *History) starts(spec *cluster.ServiceSpec) (valid []Move, whyNone string) {
	since := h.unchangedSince(spec)
	newest := true
	for _, m := range h.Moves[spec.Name] {
		switch {
		case m.BetweenSites:
			continue
		case !since.precedes(m):
			return valid, cmp.Or(whyNone, since.why)
		case m.Ready == 0 && newest: // older measurements would promise what the service may no longer do
			return nil, "the last start of the service was not measured or has not finished"
		case m.Ready == 0:
		case h.interrupted(spec.Name, m):
			whyNone = cmp.Or(whyNone, "the last start of the service was interrupted")
		case overran(spec, m):
			whyNone = cmp.Or(whyNone, "the last start of the service took longer than its start_timeout")
		default:
			valid = append(valid, m)
		}
		newest = false
	}
	return valid, cmp.Or(whyNone, "no start of the service has been measured yet")
}

// interrupted reports whether a start became ready only after a failure or a command. Its duration then includes a repair.
func (h *History) interrupted(service string, m Move) bool {
	ready := m.At + (m.Ready - m.Granted).Milliseconds()
	return slices.ContainsFunc(h.Failures[service], func(at int64) bool { return m.At < at && at < ready })
}

// overran reports whether a start took longer than the spec allows. It has then failed at least once.
func overran(spec *cluster.ServiceSpec, m Move) bool {
	var limit time.Duration
	for _, p := range spec.Processes {
		limit += p.StartTimeout
	}
	for _, h := range spec.Hooks {
		limit += h.Timeout
	}
	return limit > 0 && m.Granted > 0 && m.Ready-m.Granted > limit
}

// horizon is the version of the spec before which measurements are not valid.
type horizon struct {
	Spec
	why string
}

// precedes prefers the order of the log, because the clocks of nodes differ.
func (z horizon) precedes(m Move) bool {
	if z.Decision != 0 {
		return z.Decision < m.ID
	}
	return z.At <= m.At
}

func (h *History) unchangedSince(spec *cluster.ServiceSpec) horizon {
	for i := 1; i < len(h.Specs); i++ {
		if !startsAlike(h.Specs[i].Service(spec.Name), spec) {
			return horizon{h.Specs[i-1], "the processes, hooks, checks or volumes of the service have changed since the last measurement"}
		}
	}
	if oldest := h.Specs[len(h.Specs)-1]; oldest.Version > 1 {
		return horizon{oldest, "the last measurement is older than the history of the spec"}
	}
	return horizon{}
}

// startsAlike reports whether a measurement that was taken with one spec is valid for the other.
func startsAlike(a, b *cluster.ServiceSpec) bool {
	return a != nil && b != nil && a.Run == b.Run && a.Healthy == b.Healthy &&
		slices.EqualFunc(a.Processes, b.Processes, func(p, q cluster.ProcessSpec) bool {
			p.StartTimeout = q.StartTimeout
			return reflect.DeepEqual(p, q)
		}) &&
		slices.EqualFunc(a.Hooks, b.Hooks, func(p, q cluster.HookSpec) bool { return p.At == q.At && slices.Equal(p.Exec, q.Exec) }) &&
		slices.EqualFunc(a.Checks, b.Checks, func(p, q cluster.CheckSpec) bool {
			return p.Kind == q.Kind && p.Target == q.Target && slices.Equal(p.Argv, q.Argv) && slices.Equal(p.From, q.From)
		}) &&
		slices.EqualFunc(a.Volumes, b.Volumes, func(p, q cluster.VolumeSpec) bool { return p.Path == q.Path }) &&
		slices.EqualFunc(a.Memories, b.Memories, func(p, q cluster.MemorySpec) bool { return p.Size == q.Size })
}

// ProvesReadiness reports whether "ready" means that clients are served, and not only that the processes were started.
func ProvesReadiness(s *cluster.ServiceSpec) bool {
	return checked(s, "active") || !slices.ContainsFunc(s.Processes, func(p cluster.ProcessSpec) bool { return p.Ready != "notify" })
}

// checked reports whether a check tests the application in a role. A ping, or the state of a unit, does not.
func checked(s *cluster.ServiceSpec, role string) bool {
	return slices.ContainsFunc(s.Checks, func(c cluster.CheckSpec) bool {
		return c.Kind != "ping" && c.Kind != "systemd" && slices.Contains(c.From, role)
	})
}

// servesAsStandby reports whether the standby is known to answer before it is promoted, so that only the virtual IP has to move.
func servesAsStandby(s *cluster.ServiceSpec) bool {
	return len(s.VIPs) > 0 && !s.HasData() && checked(s, "standby") && !hasHook(s, "before-start") && !hasHook(s, "after-start") &&
		!slices.ContainsFunc(s.Checks, func(c cluster.CheckSpec) bool { return !slices.Contains(c.From, "standby") }) &&
		!slices.ContainsFunc(s.Processes, func(p cluster.ProcessSpec) bool { return p.Standby != "hot" || len(p.Promote) > 0 })
}

func hasHook(s *cluster.ServiceSpec, at string) bool {
	return slices.ContainsFunc(s.Hooks, func(h cluster.HookSpec) bool { return h.At == at })
}
