package node

import (
	"context"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/internal/test/tier"
)

// Whoever looked between the two deadlines has told its callers that it is over.
func TestADeadlineThatIsWrittenAfterTheLastHasPassedEndsTheTenure(t *testing.T) {
	tr := newTrio(t)
	ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(60*time.Second))
	defer cancel()
	tr.protected(ctx)
	began := func() (n *Node, s *hosted) {
		for _, n := range []*Node{tr.a, tr.b} {
			for _, s := range n.list() {
				if s.IsActive() {
					return n, s
				}
			}
		}
		return nil, nil
	}
	n, s := began()
	e := s.Epoch()
	_ = n.m.On(func(*decide.Core) {
		last := s.Page.Last()
		s.Page.Set(e, n.m.Now()-1, page.Active)
		n.Renewed(decide.Extend{Service: s.No, Epoch: e, Deadline: last.Deadline + 1, TTL: last.TTL})
	})
	ended := false // at once, and not because the guard has killed the processes
	_ = n.m.On(func(*decide.Core) { ended = !s.IsActive() || s.Epoch() > e })
	if !ended {
		t.Error("the tenure goes on")
	}
	eventually(t, "served in a new tenure", func() bool {
		_, s := began()
		return s != nil && s.Epoch() > e
	})
}
