package member

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/test/socketstest"
)

// request is that of a new member, or of a remote node of the site lyon.
func (h *host) request(token pki.Token, name string) link.JoinRequest {
	id := pki.NewNodeID()
	csr, err := pki.NewRequest(pki.NewKey(), pki.Subject{ClusterID: h.m.ident.ClusterID, Role: token.Role, Name: name, ID: id})
	must(h.t, err)
	return link.JoinRequest{Secret: token.Secret[:], Name: name, Role: token.Role, ID: id, CSR: csr, Data: []byte(`{"site":"lyon"}`)}
}

var (
	anyNode    = membership.Invitation{Role: cluster.RoleNode}
	remoteNode = membership.Invitation{Role: cluster.RoleGuest, Site: "lyon"}
)

func TestAnInvalidInvitationGetsNoToken(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		refuses := func(h *host, i membership.Invitation, want string) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, _, err := h.m.MakeToken(ctx, i)
			wantFailure(t, err, want)
		}
		a, valid := single(t), membership.Invitation{Role: cluster.RoleNode, TTL: time.Hour}
		for want, i := range map[string]membership.Invitation{
			"invalid TTL 0s":        anyNode,
			"invalid TTL 169h":      {Role: cluster.RoleNode, TTL: 169 * time.Hour},
			"site name is required": {Role: cluster.RoleGuest, TTL: time.Hour},
			"invalid name":          {Role: cluster.RoleNode, TTL: time.Hour, Name: "two words"},
			"no member named x":     {Role: cluster.RoleNode, TTL: time.Hour, Replace: "x"},
		} {
			refuses(a, i, want)
		}
		refuses(idle(t, withoutCA), valid, "cannot sign")
		refuses(idle(t), valid, "has not been admitted")
		expect(t, "tokens", len(a.state().Tokens), 0)
	})
}

var withoutCA = configured(func(c *Config) { c.Dir.CA = nil })

func TestAFailedJoinCreatesNoMember(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := single(t)
		token := a.invite(anyNode)
		unknown, otherCA := token, token
		unknown.Secret[0]++
		otherCA.CA[0]++
		valid := JoinOptions{Dir: newHost(t, "b").dir, Token: token.String(), Name: "b", Role: cluster.RoleNode, Advertise: "127.0.7.2"}
		for want, change := range map[string]func(*JoinOptions){
			"invalid --advertise":         func(o *JoinOptions) { o.Advertise = "db02" },
			"token":                       func(o *JoinOptions) { o.Token = "nonsense" },
			"already the state directory": func(o *JoinOptions) { o.Dir = a.dir },
			"this is a site token":        func(o *JoinOptions) { o.Token = a.invite(remoteNode).String() },
			"this token is for a node":    func(o *JoinOptions) { o.Role = cluster.RoleWitness },
			"a member named a already":    func(o *JoinOptions) { o.Name = "a" },
			link.ErrBadToken.Error():      func(o *JoinOptions) { o.Token = unknown.String() },
			"cannot join as b":            func(o *JoinOptions) { o.Token = otherCA.String() },
		} {
			o := valid
			change(&o)
			wantFailure(t, errOf(Join(t.Context(), o)), want)
		}
		expect(t, "members, and the state directory exists", values(len(a.state().Members), exists(valid.Dir)), "[1 false]")
		expect(t, "addresses", values(ListensAt(valid)), "[[127.0.7.2:7400] <nil>]")
		wantFailure(t, errors.Unwrap(errOf(ListensAt(JoinOptions{Name: "b"}))), "invalid --advertise")
		must(t, obstruct(valid.Dir+"/VERSION"))
		wantFailure(t, errOf(Join(t.Context(), valid)), "VERSION")
	})
}

func TestANewMemberKnowsItsPeersAndOnlyANodeGetsTheCAKey(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := single(t)
		a.edit(func(st *state.State) { st.Members[0].Site = "paris" })
		b, w := a.enroll("b"), a.enroll("w")
		expect(t, "b and w have the key", values(exists(b.dir+"/ca.key"), exists(w.dir+"/ca.key")), "[true false]")
		expect(t, "peers of w", w.savedPeers(), "[a b]")
		expect(t, "site of b", a.state().Member(2).Site, "paris")
	})
}

func TestAnInvalidAnswerFailsTheJoin(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a, lyon := single(t), single(t)
		for _, c := range []struct {
			damage func(*link.JoinAnswer)
			want   string
		}{
			{func(a *link.JoinAnswer) { a.Cert = []byte("junk") }, "malformed certificate"},
			{func(a *link.JoinAnswer) { a.CAs[0] = []byte("junk") }, "malformed certificate"},
			{func(a *link.JoinAnswer) { a.CAs = nil }, "was not signed"},
			{func(a *link.JoinAnswer) { a.Data = nil }, "invalid response"},
			{func(a *link.JoinAnswer) { a.Data = []byte(`{"ca_key":"AAAA","nodes":1}`) }, "invalid"},
		} {
			a.m.Mesh().ServeJoin(&link.JoinHandler{
				Authorize: func(context.Context, link.JoinRequest) error { return nil },
				Admit: func(_ context.Context, r link.JoinRequest) (link.JoinAnswer, error) {
					cert, err := a.m.sign(r.CSR, pki.Subject{ClusterID: a.m.ident.ClusterID, Role: r.Role, Name: r.Name, ID: r.ID}, time.Now())
					answer := link.JoinAnswer{Cert: cert, CAs: [][]byte{a.m.Dir().CA.Cert.Raw}, Data: []byte("{}")}
					c.damage(&answer)
					return answer, err
				}})
			_, err := Join(t.Context(), JoinOptions{Dir: t.TempDir(), Token: a.invite(anyNode).String(), Name: "b",
				Role: cluster.RoleNode, Advertise: "127.0.7.2"})
			wantFailure(t, err, c.want)
			_, _, err = lyon.m.JoinAsGuest(t.Context(), a.invite(remoteNode))
			wantFailure(t, err, c.want)
		}
	})
}

func TestAJoinIsRefusedWithItsReason(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a, ctx := single(t), t.Context()
		token := a.invite(anyNode)
		must(t, errOf(a.m.admit(ctx, a.request(a.invite(remoteNode), "c"))))
		wantFailure(t, a.m.authorize(ctx, a.request(token, "c")), "already has a remote node named c from site lyon")
		wantFailure(t, a.m.authorize(ctx, a.request(a.invite(remoteNode), "a")), "both sites have a member named a")
		named := a.invite(membership.Invitation{Role: cluster.RoleNode, Name: "b"})
		expect(t, "another name than the token's", a.m.authorize(ctx, a.request(named, "d")), link.ErrBadToken)

		for _, role := range []cluster.Role{cluster.RoleNode, cluster.RoleGuest} {
			r := a.request(pki.Token{Role: role}, "d")
			wantFailure(t, errOf(a.m.admit(ctx, r)), "does not recognize this token")
			r.Data = nil
			wantFailure(t, errOf(a.m.admit(ctx, r)), "end of JSON")
			r.CSR = nil
			wantFailure(t, a.m.authorize(ctx, r), "cannot parse the certificate request")
			wantFailure(t, errOf(a.m.admit(ctx, r)), "invalid certificate request")
		}

		r := a.request(token, "b")
		r.ReachedAt = []netip.AddrPort{netip.MustParseAddrPort("127.0.7.20:7400")}
		must(t, a.m.authorize(ctx, r))
		a.edit(func(st *state.State) { st.FeatureLevel = 4 })
		wantFailure(t, a.m.authorize(ctx, r), "--reached-at requires feature level 5")
	})
}

func TestTheOnlyInSyncReplicaIsNotReplacedWhileItRuns(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := idle(t).listed("b")
		r := a.request(pki.Token{Role: cluster.RoleNode}, "b")
		hash := pki.HashSecret(r.Secret)
		a.feed(specCommand(t, webSpec), state.Command{TokenCreate: &state.Token{Hash: hash[:], Role: r.Role, Replace: "b",
			Until: state.Millis(time.Now().Add(time.Hour))}})
		replaceWith := func(inSync ...cluster.MemberNo) error {
			a.edit(func(st *state.State) {
				st.Services[0].Lock = lock.Service{Data: true, Epoch: 1, InSync: cluster.SetOf(inSync...)}
			})
			return a.m.authorize(t.Context(), r)
		}
		must(t, replaceWith(2))
		a.receive(2, &decide.Beat{})
		wantFailure(t, replaceWith(2), "only in-sync replica of web")
		must(t, replaceWith(1, 2))
	})
}

func TestAFoundingReportsTheStepThatFailed(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := idle(t)
		wantFailure(t, a.m.found(t.Context()), noLeader)
		a.feed(state.Command{Init: &state.Init{ClusterID: "5e"}})
		wantFailure(t, a.m.found(t.Context()), noLeader)
		file := filepath.Join(a.dir, restoredFile)
		must(t, os.WriteFile(file, (&state.Restored{Spec: state.SpecVersion{Compiled: []byte("junk")}}).Encode(), 0o600))
		wantFailure(t, a.m.found(t.Context()), "cannot read the spec in the backup")
		must(t, obstruct(file))
		wantFailure(t, a.m.found(t.Context()), "cannot read the imported backup data")
	})
}
