package plan

import (
	"fmt"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
)

// KindRewind is the kind of the Release and of the decision with which a rewind begins.
const KindRewind = "rewind"

// Rewind is a rewind that is in progress.
type Rewind struct {
	Node  cluster.MemberNo // that is to carry it out; 0: it has had its attempt
	By    string
	Point string
}

// needsPromotion reports whether the next Grant is part of a rewind that an operator requested, rather than a failover.
// A stopped service is granted too, because only a promotion can begin or finish a rewind.
func (s *Service) needsPromotion() bool { return s.Rewind != nil && s.Stopped }

// tellRewind words the Grant that begins a rewind.
func (v *View) tellRewind(out *Verdict, s *Service, to *Member) {
	if r := s.Rewind; r != nil && r.Node == to.No {
		out.Kind, out.GaveUp, out.By = KindRewind, false, r.By
		out.Sentence = fmt.Sprintf("%s was promoted to rewind %s to %s at the request of %s", to.Name, s.Name, r.Point, r.By)
	} else if s.Released && s.Kind == KindRewind {
		out.Kind, out.GaveUp = "failover", false
		out.Sentence = fmt.Sprintf("%s took over because the node that was to rewind %s is not available", to.Name, s.Name)
	}
}

// RewindOn says why a node cannot be promoted for a rewind now. It returns "" if it can.
func (v *View) RewindOn(s *Service, n cluster.MemberNo) string {
	m := v.Member(n)
	if m == nil {
		return "the node is no longer a member of the cluster"
	}
	probe := *s
	if !s.Stopped { // an active node ends the sticky state before it releases the service
		probe = *s.unstuck()
	}
	probe.Released = true
	if n == s.Lock.Holder.Node {
		probe.Target = n // even if it is drained: the service does not move
	}
	if why, _ := v.rank(&probe, m, m.Name, 0); why != "" {
		return why
	}
	if r := s.Lock.MayHold(v.Group, lock.Holder{Node: n, Inc: m.Inc}); r != lock.Accepted {
		return m.Name + " cannot take over (" + r.String() + ")"
	}
	if n != s.Lock.Holder.Node && !v.able(s, m) {
		return m.Name + " is not ready to run the service"
	}
	return ""
}
