package members

import (
	"cmp"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
)

func TestChangingAddressesNeverCutsOffAMember(t *testing.T) {
	set := func(q api.MemberRequest) func(string, func(*rig), ...string) {
		q.Name = cmp.Or(q.Name, "b")
		return daemontest.Cases(t, newRig, func(r *rig) string { return r.done(r.h.MemberSet(r.ctx, q, nil)) })
	}
	linked := func(r *rig) {
		b := address("192.0.2.2")
		r.links = []link.LinkState{{Peer: cluster.NodeID{2}, Local: address("192.0.2.1"), Remote: b, Via: b, Up: true}}
	}
	behindNAT := func(r *rig) {
		linked(r)
		r.links[0].Via = address("203.0.113.2")
		r.EditMember("b", func(m *state.Member) { m.ReachedAt = []string{"203.0.113.2:7400"} })
	}
	twoLinks := func(r *rig) {
		r.EditMember("b", func(m *state.Member) { m.Addrs = append(m.Addrs, "198.51.100.2:7400") })
	}

	when := set(api.MemberRequest{Advertise: "192.0.2.9"})
	when("unknown", withoutB, "error(not-found)", noEffect)
	when("offline", func(r *rig) { linked(r); r.links[0].Up = false },
		"after its next restart", "MemberSet:{Name:b Addrs:[192.0.2.9:7400]}")
	when("online", linked, "error(refused)", "--advertise 192.0.2.2:7400 --link 192.0.2.9:7400, restart", noEffect)
	when("no new public address", behindNAT, "error(refused)", "no public address was given", noEffect)
	set(api.MemberRequest{Name: "a", Advertise: "192.0.2.9"})("this node", linked, "error(refused)",
		"listens on 192.0.2.1:7400", noEffect)
	set(api.MemberRequest{Advertise: "192.0.2.9:port"})("invalid", nil, "error(usage)", noEffect)
	set(api.MemberRequest{Links: []string{"198.51.100.2"}})("second link", behindNAT,
		"Addrs:[192.0.2.2:7400 198.51.100.2:7400] ReachedAt:[203.0.113.2:7400")
	set(api.MemberRequest{SetLinks: true})("no second link", twoLinks, "Addrs:[192.0.2.2:7400]")

	when = set(api.MemberRequest{ReachedAt: []string{"203.0.113.9"}})
	when("public address", linked, "ReachedAt:[203.0.113.9:7400]", "!next restart")
	when("old public address in use", behindNAT, "error(refused)", "a reaches it only at 203.0.113.2:7400", noEffect)
	when("old feature level", func(r *rig) { r.Edit(func(st *state.State) { st.FeatureLevel = 4 }) },
		"error(refused)", "requires feature level", noEffect)
}
