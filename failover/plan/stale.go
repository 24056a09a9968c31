package plan

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
)

// KeepsOwnState reports whether the standbys of a service may have state that hanode does not replicate. Their readiness is then
// the only evidence that this state is current.
func KeepsOwnState(spec *cluster.ServiceSpec) bool {
	if spec == nil || spec.Run == "everywhere" || !spec.Hot() {
		return false
	}
	checked := slices.ContainsFunc(spec.Checks, func(k cluster.CheckSpec) bool { return TestsStandby(&k, spec.VIPs) })
	if spec.HasData() || len(spec.Disks) > 0 {
		return checked
	}
	return checked || slices.ContainsFunc(spec.Processes, func(p cluster.ProcessSpec) bool { return len(p.Promote) > 0 })
}

// TestsStandby reports whether a standby is ready only while a check succeeds.
func TestsStandby(k *cluster.CheckSpec, vips []cluster.VIPSpec) bool {
	return slices.Contains(k.From, "standby") && !slices.Contains(k.From, "active") && !NamesVIP(k, vips)
}

// NamesVIP reports whether the target or the command of a check contains one of the addresses.
func NamesVIP(k *cluster.CheckSpec, vips []cluster.VIPSpec) bool {
	text := k.Target + " " + strings.Join(k.Argv, " ")
	for _, vip := range vips {
		alphabet := "0123456789."
		if vip.Prefix.Addr().Is6() {
			alphabet = "0123456789abcdefABCDEF:"
		}
		for word := range strings.FieldsFuncSeq(text, func(r rune) bool { return !strings.ContainsRune(alphabet, r) }) {
			if a, err := netip.ParseAddr(strings.Trim(word, ".")); err == nil && a == vip.Prefix.Addr() {
				return true
			}
		}
	}
	return false
}

// Stale reports whether a node may be missing state that the service replicates itself. Only an operator may promote it.
func (s *Service) Stale(n cluster.MemberNo) bool {
	r := s.Reports[n]
	return !r.healthy() && !r.WasReady && !s.Untracked.Has(n) && s.hasRun() && n != s.Lock.Holder.Node && KeepsOwnState(s.Spec)
}

// unhealthy reports whether the active node must not hand the service over to a node. A replication check that has failed only
// since the service itself failed does not count, nor does one that an operator has overridden. Neither does a failed ping,
// if the service has failed on a node that passes it: the program may at least run there.
func (s *Service) unhealthy(n cluster.MemberNo) bool {
	r := s.Reports[n]
	active := s.Reports[s.Lock.Holder.Node]
	excused := (r.WasReady || s.Approved && s.Stale(n)) && !s.Lock.Data && !r.FenceDoubt || r.PingFails && !active.PingFails
	return r.Unhealthy && !(excused && active.Unhealthy)
}

// StaleSuccessor returns the stale standby to which a failed but reachable active node hands the service over once an operator
// confirms it. It returns nil if there is none, or if there is a better standby.
func (v *View) StaleSuccessor(s *Service) *Member {
	active := s.Lock.Holder.Node
	if r := s.Reports[active]; !r.Serving || !r.Unhealthy || s.Paused || s.Stopped || s.Lock.Held || !KeepsOwnState(s.Spec) {
		return nil
	}
	there, confirmed := *v, *s.unstuck()
	there.Self, confirmed.Approved = active, true
	if to := there.other(&confirmed); to != nil && s.Stale(to.No) {
		return to
	}
	return nil
}

// ifConfirmed returns the node that would get the service after an operator's confirmation, or nil.
func (v *View) ifConfirmed(s *Service) *Member {
	confirmed := *s
	confirmed.Approved = true
	to, _ := v.choose(&confirmed)
	return to
}

// noCandidate is the verdict if no node may take over automatically.
func (v *View) noCandidate(s *Service, whyNot []string) Verdict {
	out := Verdict{Blocked: s.holderLostReplica(), WhyNot: whyNot, Sentence: "no node can take over: " + strings.Join(whyNot, "; ")}
	if !KeepsOwnState(s.Spec) {
		return out
	}
	if to := v.ifConfirmed(s); to != nil {
		out.Blocked = true
		out.Sentence += ". To promote " + to.Name + " anyway, run hanode failover " + s.Name
	}
	return out
}
