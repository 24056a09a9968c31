package member

import (
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/test/socketstest"
)

func TestANodeOfAnotherSiteJoinsAndRenewsItsCertificate(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a, c, ctx := single(t), single(t, func(h *host) { h.name = "c" }), t.Context()
		token := a.invite(remoteNode)
		refused := func(token pki.Token, want string) {
			t.Helper()
			_, _, err := c.m.JoinAsGuest(ctx, token)
			wantFailure(t, err, want)
		}
		refused(pki.Token{}, "invalid cluster ID")
		refused(token, "issued for site lyon, but this site is named test")
		c.edit(func(st *state.State) { st.Name = "lyon" })
		c.enroll("a")
		refused(token, "names must be unique across sites")
		c.commit(state.Command{MemberRemove: &state.MemberRemove{Name: "a"}})
		otherCA := token
		otherCA.CA[0]++
		refused(otherCA, "request to")

		id, hosted, err := c.m.JoinAsGuest(ctx, token)
		must(t, err)
		expect(t, "host", *hosted, Hosted{Cluster: "test", Site: "test", Nodes: []HostNode{{1, "a", a.m.ident.Advertise}}})
		peer := link.Peer{ID: id.Subject.ID, Name: "c", Role: cluster.RoleGuest}
		expect(t, "c is a remote node", a.m.IsGuest(peer), true)

		wantFailure(t, errOf(a.m.RenewGuest(ctx, peer, nil)), "invalid certificate request")
		request, err := pki.NewRequest(pki.NewKey(), id.Subject)
		must(t, err)
		der, renewErr := a.m.RenewGuest(ctx, peer, request)
		cert, err := pki.ParseCert(der)
		must(t, renewErr, err)
		expect(t, "the serial in the log", a.m.serialOf(id.Subject), pki.Serial(cert))

		a.commit(state.Command{GuestSet: &state.GuestSet{Guest: state.Guest{ID: peer.ID}, Remove: true}})
		expect(t, "c is a remote node after its removal", a.m.IsGuest(peer), false)
		wantFailure(t, errOf(a.m.RenewGuest(ctx, peer, request)), "was removed")
		a.enroll("b")
		wantFailure(t, errOf(a.m.RenewGuest(ctx, peer, request)), "only 1 of 2 members")
	})
}

func TestARemoteNodeMayRepeatItsJoinOnlyWithTheSameToken(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := single(t)
		r := a.request(a.invite(remoteNode), "c")
		for range 2 {
			must(t, a.m.authorize(t.Context(), r), errOf(a.m.admit(t.Context(), r)))
		}
		r.Secret[0]++
		expect(t, "with another token", errOf(a.m.admit(t.Context(), r)), link.ErrBadToken)
	})
}

func TestCallersFromOutsideGetPublicAddressesFirst(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := idle(t).listed("b", "w").admitted()
		own := a.m.ident.Advertise[0]
		a.feed(state.Command{MemberSet: &state.MemberSet{Name: "a", Addrs: []string{own}, ReachedAt: at(20).Addrs}})
		expect(t, "from inside", a.m.NodeAddrs(false), values(own, "127.0.7.20:7400", "127.0.7.2:7400"))
		expect(t, "from outside", a.m.NodeAddrs(true), values("127.0.7.20:7400", own, "127.0.7.2:7400"))
	})
}

func TestAnOperatorCredentialIsRecordedInTheLog(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := single(t)
		pass, err := a.m.MakePass(t.Context(), "ann", "read", "root")
		must(t, err)
		expect(t, "addresses", pass.Addrs, a.m.ident.Advertise)
		a.m.Mesh().Listener(link.API, func(p link.Peer) bool { return a.state().OperatorByID(p.ID) != nil })
		must(t, errOf(pass.Dial(t.Context())), errOf(a.m.MakePass(t.Context(), "ann", "admin", "root")))
		expect(t, "the replaced credential is refused", PassRefused(errOf(pass.Dial(t.Context()))), true)

		wantFailure(t, errOf(a.m.MakePass(t.Context(), "two words", "read", "root")), "invalid name")
		for want, h := range map[string]*host{
			"only 1 of 2 members":       idle(t).listed("b"),
			"run the command on a node": idle(t, withoutCA).listed(),
			"this CA belongs to":        idle(t, configured(func(c *Config) { c.Dir.CA = a.m.Dir().CA })).listed(),
			noLeader:                    idle(t).listed(),
		} {
			wantFailure(t, errOf(h.m.MakePass(t.Context(), "ann", "read", "root")), want)
		}
	})
}
