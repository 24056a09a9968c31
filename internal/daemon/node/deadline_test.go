package node

import (
	"testing"
	"testing/synctest"

	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/base/page"
)

// A process that read the page between the two deadlines has told its callers that the tenure is over.
func TestADeadlineThatIsWrittenAfterTheLastHasPassedEndsTheTenure(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		r.start(n.reconcile)
		s := r.serveDB("")
		e := s.Epoch()
		r.must(n.m.On(func(*decide.Core) {
			last := s.Page.Last()
			s.Page.Set(e, n.m.Now()-1, page.Active)
			n.Renewed(decide.Extend{Service: s.No, Epoch: e, Deadline: last.Deadline + 1, TTL: last.TTL})
		}))
		if synctest.Wait(); s.IsActive() && s.Epoch() == e {
			r.Error("the tenure continues")
		}
		r.until("a new tenure", func() bool { return s.IsActive() && s.Epoch() > e })
	})
}
