package members

import (
	"net/netip"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/base/pki"
)

func TestOnlyNodesOfTheClusterSpeakForTheirUsers(t *testing.T) {
	at := []netip.AddrPort{netip.MustParseAddrPort("10.0.0.2:7400")}
	for _, x := range []struct {
		name string
		peer link.Peer
		want bool
	}{
		{"a node", link.Peer{Name: "b", Role: cluster.RoleNode, Addrs: at}, true},
		{"a node that was removed, with its old certificate", link.Peer{Name: "b", Role: cluster.RoleNode}, false},
		{"a witness", link.Peer{Name: "w", Role: cluster.RoleWitness, Addrs: at}, false},
		{"an operator", link.Peer{Name: "b", Role: pki.RoleOperator}, false},
	} {
		if x.peer.IsNode() != x.want {
			t.Errorf("%s: %v, want %v", x.name, !x.want, x.want)
		}
	}
}

func TestAPassEndsWithItsTime(t *testing.T) {
	end := time.UnixMilli(1_000_000)
	o := &state.Operator{Role: "admin", Until: end.UnixMilli()}
	if r := roleAt(o, end.Add(-time.Second)); r != "admin" {
		t.Errorf("before its end: %q", r)
	}
	if r := roleAt(o, end); r != "" {
		t.Errorf("at its end: %q", r)
	}
	if r := roleAt(nil, end); r != "" {
		t.Errorf("one that was taken back: %q", r)
	}
}
