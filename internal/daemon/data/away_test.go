package data

import (
	"cmp"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
)

// otherSite implements Sites.
type otherSite struct {
	source  atomic.Pointer[cluster.Source]
	changed chan struct{}
}

func (s *otherSite) Changed() <-chan struct{} { return s.changed }

func (s *otherSite) Source(string) (cluster.Source, bool) {
	source := s.source.Load()
	return *cmp.Or(source, new(cluster.Source)), source != nil
}

// activeOn announces the active node. The service must be at that site.
func (s *otherSite) activeOn(no cluster.MemberNo, addrs ...string) {
	s.source.Store(&cluster.Source{Site: "lyon", Addrs: addrs, Facts: cluster.Facts{Holder: cluster.Run{Member: no}}})
	select {
	case s.changed <- struct{}{}:
	default:
	}
	synctest.Wait()
}

func (r *rig) moveAway() {
	f := heldBy(0)
	f.Away = true
	r.v.SetFacts(f)
	synctest.Wait()
}

func TestAReplicaFollowsTheActiveNodeOfTheOtherSite(t *testing.T) {
	withNetwork(t, func(r *rig, far *otherSite) {
		call := func(requests, unreached string) {
			r.Helper()
			r.dial(0, link.Site, requests)
			r.equal("reason", r.v.Standing(r.Context()).Unreached, unreached)
		}
		r.moveAway()
		call("", "")
		r.wantText(r.v.CompareAnew(r.Context()), "no known active node")

		far.activeOn(1)
		r.wantText(r.facts.Source, "lyon")
		r.must(r.v.mayDelete())
		call("", "the address of the active node is unknown")
		far.activeOn(1, "127.0.7.3:7400")
		r.inject("dial", "refused")
		call("dial", "refused")
		r.inject("dial", "")
		call("dial conn", "")
		call("", "")
		r.launched.Events.Closed(r.v.nextID)
		call("dial conn", "")
		far.activeOn(2, "127.0.7.4:7400")
		call("dial conn", "")
	})
}
