package node

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/membership"
)

// c has wrong addresses for the others, which still reach it: it sees a quorum, but its request for admission arrives nowhere.
func TestStatusOfANodeThatSeesAQuorumAndIsNotAdmitted(t *testing.T) {
	tr := newTrio(t)
	status := func(n *Node) *api.Status {
		st, err := n.operator.Status(t.Context(), api.StatusQuery{Local: true})
		if err != nil {
			t.Fatal(err)
		}
		return st
	}
	_, port, _ := strings.Cut(status(tr.a).Member("a").Advertise, ":")
	if _, err := Join(t.Context(), api.JoinOptions{DataDir: tr.data("c"), Token: tr.token(t.Context(), "node"), Name: "c", Advertise: "127.0.9.4:" + port}, nil); err != nil {
		t.Fatal(err)
	}
	c, end := runs(t, tr.dir, "c")
	eventually(t, "c is admitted", func() bool {
		return member.Ask(c.m, (*decide.Core).Joined) && status(c).Cluster.Protection == api.Protected
	})
	end()
	wrong := map[string]membership.Location{"a": {Addrs: []string{"127.0.9.11:" + port}}, "b": {Addrs: []string{"127.0.9.12:" + port}}, "w": {Addrs: []string{"127.0.9.13:" + port}}}
	if err := member.WhileStopped(tr.data("c"), func(d *member.Dir) error { _, err := d.Readdress(wrong); return err }); err != nil {
		t.Fatal(err)
	}

	c, _ = runs(t, tr.dir, "c")
	var cl api.Cluster
	eventually(t, "status names an address that c cannot reach", func() bool {
		cl = status(c).Cluster
		if cl.Protection == api.Protected {
			t.Fatalf("protected: %+v", cl)
		}
		return strings.Contains(cl.NotAdmitted, " at 127.0.9.1") && cl.Quorum
	})
	t.Log(cl.NotAdmitted)
}

func TestAMemberJoinsTheSiteOfTheFounder(t *testing.T) {
	needNamespace(t)
	tr := &trio{t: t, dir: t.TempDir()}
	if _, err := Init(t.Context(), api.InitOptions{DataDir: tr.data("a"), Name: "a", Site: "paris", Advertise: "127.0.9.21"}, nil); err != nil {
		t.Fatal(err)
	}
	tr.a = tr.start("a")
	for _, c := range []struct{ name, addr, given, want string }{{"b", "127.0.9.22", "", "paris"}, {"c", "127.0.9.23", "annex", "annex"}} {
		if _, err := member.Join(t.Context(), member.JoinOptions{Dir: tr.data(c.name), Token: tr.token(t.Context(), "node"), Name: c.name, Role: cluster.RoleNode, Site: c.given, Advertise: c.addr}); err != nil {
			t.Fatal(err)
		}
		if got := member.Ask(tr.a.m, func(k *decide.Core) string { return k.State().MemberByName(c.name).Site }); got != c.want {
			t.Errorf("%s joined with --site %q and is in site %q, want %q", c.name, c.given, got, c.want)
		}
	}
}

func TestStatusShowsNoProfileBeforeTheLogIsRead(t *testing.T) {
	tr, addr := newAlone(t)
	if _, err := Join(t.Context(), api.JoinOptions{DataDir: tr.data("b"), Token: tr.token(t.Context(), "node"), Name: "b", Advertise: addr(2)}, nil); err != nil {
		t.Fatal(err)
	}
	// b looks for a, and a for b, at the wrong address.
	wrong := map[string]membership.Location{"a": {Addrs: []string{addr(11)}}, "b": {Addrs: []string{addr(12)}}}
	if err := member.WhileStopped(tr.data("b"), func(d *member.Dir) error { _, err := d.Readdress(wrong); return err }); err != nil {
		t.Fatal(err)
	}
	st, err := tr.start("b").operator.Status(t.Context(), api.StatusQuery{Local: true})
	if err != nil {
		t.Fatal(err)
	}
	if cl := st.Cluster; cl.Profile != "" || cl.LeaseMs >= 0 {
		t.Errorf("%+v", cl)
	}
}
