package member

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/test/socketstest"
)

func TestAMemberThatIsStoppedRightAfterItsRemovalRemembersIt(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a, b, w := trio(t)
		a.commit(state.Command{MemberRemove: &state.MemberRemove{Name: "b"}})
		time.Sleep(removedStays / 2)
		b.stop()
		w.stop()
		expect(t, "b and w were removed", values(b.m.cfg.Dir.WasRemoved(), w.m.cfg.Dir.WasRemoved()), "[true false]")
	})
}

func TestTheAdviceForARemovedMemberDisablesItsUnit(t *testing.T) {
	for role, unit := range map[string]string{"node": "hanode", "witness": "hanode-witness"} {
		d := Dir{Identity: Identity{Name: "b", Role: role, Cluster: "shop"}}
		wantFailure(t, d.removed(), "systemctl disable --now "+unit+" && "+unit+" leave ")
	}
}
