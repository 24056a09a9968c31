package plan

import (
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
)

// VouchesForReplicas reports whether the in-sync set promises that its members have the writes of an earlier tenure. It does not before
// the first start, or when a recovery or a move between sites has selected a single replica.
func VouchesForReplicas(l *lock.Service) bool {
	return l.Data && l.Epoch != 0 && (l.Holder.Node != 0 || l.InSync.Len() > 1)
}

func (s *Service) needsOpenReplica() bool {
	return s.Spec.HasFiles() && VouchesForReplicas(s.Lock)
}

// holderLostReplica reports whether the last active node's replica cannot be opened, is distrusted or was remounted.
func (s *Service) holderLostReplica() bool {
	n := s.Lock.Holder.Node
	return s.Reports[n].Replica == cluster.ReplicaFailed || s.Reports[n].Replica == cluster.ReplicaDistrusted || s.Lock.Remounted(n)
}

// HolderVerified reports whether the last active node is still serving, or has opened its replica and found it intact. Otherwise no
// other replica may be dropped from the in-sync set.
func (v *View) HolderVerified(s *Service) bool {
	r, known := s.Reports[s.Lock.Holder.Node]
	return known && !v.predatesTenure(s) && (r.Replica == cluster.ReplicaOpen || r.Replica == cluster.ReplicaClosed && r.Serving && !s.Released)
}

// unusableReplica returns why another node must be chosen instead of m, or "".
func (s *Service) unusableReplica(m *Member) string {
	if r := s.Reports[m.No]; s.needsOpenReplica() && r.Replica == cluster.ReplicaFailed {
		if s.Spec.Replication != nil {
			return m.Name + " has no usable database (" + orElse(r.OpenError, "see hanode status "+s.Name) + ")"
		}
		return m.Name + " has not been able to open its replica (" + orElse(r.OpenError, "see hanode volume status "+s.Name) + ")"
	}
	return ""
}

// awaitsReplica returns why the Grant to the chosen node must wait, or "".
func (v *View) awaitsReplica(s *Service, m *Member) string {
	switch r, known := s.Reports[m.No]; {
	case !s.needsOpenReplica():
	case r.Replica == cluster.ReplicaClosed, !known && s.AllReport, known && m.No == s.Lock.Holder.Node && v.predatesTenure(s):
		return "waiting for " + m.Name + " to open its replica"
	case r.Replica == cluster.ReplicaRemounted && s.Lock.MayHold(v.Group, lock.Holder{Node: m.No, Inc: m.Inc}) == lock.Accepted:
		return remountedText(m)
	}
	return ""
}

// predatesTenure reports whether the holder's latest report is from before a tenure that it has begun. A Release can overtake heartbeats.
func (v *View) predatesTenure(s *Service) bool {
	h := s.Lock.Holder
	return v.Group.Admission(h.Node).Inc == h.Inc && s.Reports[h.Node].Epoch < s.Lock.Epoch && (s.Released || s.Lock.InSync.Len() > 1)
}

func remountedText(m *Member) string {
	return m.Name + " may be missing acknowledged writes, because its backing file system was remounted"
}

// WhyAllLostWrites names the event after which no in-sync replica has the writes that were not synced.
func WhyAllLostWrites(l *lock.Service) string {
	if slices.ContainsFunc(l.InSync.List(), l.Remounted) {
		return "every in-sync replica was remounted or lost power"
	}
	return "all replicas lost power"
}
