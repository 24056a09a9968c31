package plan

import (
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
)

// KeepsOwnState reports whether the standbys of a service may have state that hanode does not replicate. Their readiness is then
// the only evidence that this state is current.
func KeepsOwnState(spec *cluster.ServiceSpec) bool {
	if spec == nil || spec.Run == "everywhere" {
		return false
	}
	checked := slices.ContainsFunc(spec.Checks, func(k cluster.CheckSpec) bool {
		return slices.Contains(k.From, "standby") && !slices.Contains(k.From, "active")
	})
	if spec.HasData() || len(spec.Disks) > 0 {
		return checked && spec.Hot()
	}
	return checked || slices.ContainsFunc(spec.Processes, func(p cluster.ProcessSpec) bool { return len(p.Promote) > 0 })
}

// Stale reports whether a node may be missing state that the service replicates itself. Only an operator may promote it.
func (s *Service) Stale(n cluster.MemberNo) bool {
	r := s.Reports[n]
	return (!r.Ready || r.Unhealthy) && !r.WasReady && s.hasRun() && n != s.Lock.Holder.Node && KeepsOwnState(s.Spec)
}

// unhealthy reports whether the active node must not hand the service over to a node. A replication check that has failed only
// since the service itself failed does not count.
func (s *Service) unhealthy(n cluster.MemberNo) bool {
	r := s.Reports[n]
	followsFailure := r.WasReady && s.Reports[s.Lock.Holder.Node].Unhealthy && !s.Lock.Data && !r.FenceDoubt
	return r.Unhealthy && !followsFailure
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
