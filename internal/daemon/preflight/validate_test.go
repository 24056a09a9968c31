package preflight

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/internal/test/nstest"
)

// servedVolume is a node that has mounted only the volume named "served".
type servedVolume struct{ local.Services }

func (servedVolume) Serves(v *cluster.VolumeSpec) bool { return v.Name == "served" }

func newChecker(t *testing.T, text string) (*Checker, *daemontest.Cluster) {
	c := daemontest.New(t, daemontest.Config{Spec: text})
	return &Checker{Deps{Self: "a", StateDir: t.TempDir(), Cluster: c, Peers: c.Peers, Local: servedVolume{},
		DataID: func(string) (string, error) { return daemontest.ClusterID, nil }}}, c
}

func specOf(services ...cluster.ServiceSpec) *cluster.Spec { return &cluster.Spec{Services: services} }

func TestValidateCombinesTheChecksOfTheNamedServices(t *testing.T) {
	useUnits(t, nil)
	b, c := newChecker(t, "")
	b.Untracked = func() error { return errors.New("there is no eBPF") }
	compiled, err := serviceWith(t, fmt.Sprintf(`volume "served" { path = "/srv/web" }
		rewind { dir = %q }
		process "p" { start = ["/missing/su", "-", "app", "-c", "true"] }`, b.StateDir+"/archive")).Encode()
	must(t, err)
	out, err := b.Validate(t.Context(), api.ValidateRequest{Compiled: compiled, Services: []string{"web"}})
	must(t, err)
	for _, want := range []string{"/missing/su", "there is no eBPF", "overlaps with hanode's directory"} {
		wantText(t, out.Problems, want)
	}
	out, err = b.Validate(t.Context(), api.ValidateRequest{Compiled: compiled})
	must(t, err)
	wantText(t, out.Problems, "")
	wantText(t, errorOf(b.Validate(t.Context(), api.ValidateRequest{Compiled: []byte("?")})), "cannot read the spec")
	c.Stop(errors.New("the store failed"))
	wantText(t, errorOf(b.Validate(t.Context(), api.ValidateRequest{Compiled: compiled})), "the store failed")
}

func TestANodeGetsNoMoreThanItCanCarry(t *testing.T) {
	sv := cluster.ServiceSpec{Nodes: []string{"a", "b"}, VIPs: make([]cluster.VIPSpec, cluster.MaxNodeVIPs+1)}
	wantText(t, crowd(specOf(sv), "a"), "but the limit is")
	wantText(t, crowd(specOf(sv), "c"), "")

	b, c := newChecker(t, "")
	many := slices.Repeat([]cluster.ServiceSpec{sv}, olderServices+1)
	wantText(t, b.TooManyForOlder(specOf(many...)), "")
	c.Step(decide.Received{From: 2, Frame: &decide.Beat{Inc: 1}})
	wantText(t, b.TooManyForOlder(specOf(many...)), "b would have 65 services")
	wantText(t, b.TooManyForOlder(specOf(many[1:]...)), "")
}

func TestOnlyNewVirtualIPsOfThisNodeAreChecked(t *testing.T) {
	ns := nstest.New(t)
	ns.Addr("lo", "192.0.2.1/24")
	s := serviceWith(t, `vip "192.0.2.1/24" {}`)
	ns.MustDo(func() error {
		found := freshAddresses(s, nil, nil, "a", nil)
		wantText(t, found, "is a static address")
		wantText(t, freshAddresses(s, nil, nil, "a", found), "")
		wantText(t, freshAddresses(s, s, nil, "a", nil), "")
		wantText(t, freshAddresses(s, nil, nil, "c", nil), "")
		return nil
	})
}

func TestOnlyNewDNSNamesOfThisNodeAreChecked(t *testing.T) {
	// Without a key, no name server is contacted.
	s := specOf(cluster.ServiceSpec{Name: "db", Nodes: []string{"a"}, DNS: []cluster.DNSSpec{{Key: t.TempDir() + "/key"}}})
	wantText(t, freshNames(t.Context(), s, nil, "a"), "cannot read the key file")
	wantText(t, freshNames(t.Context(), s, s, "a"), "")
	wantText(t, freshNames(t.Context(), s, nil, "b"), "")
}

func TestAVirtualMACCannotBeGivenToAnotherServiceOnItsLAN(t *testing.T) {
	st := &state.State{ClusterID: daemontest.ClusterID, FeatureLevel: state.FeatureLevel}
	service := func(name, prefix, device, mac string) cluster.ServiceSpec {
		return cluster.ServiceSpec{Name: name, VIPs: []cluster.VIPSpec{{Prefix: netip.MustParsePrefix(prefix), Interface: device, MAC: mac}}}
	}
	db := service("db", "192.0.2.1/24", "eth0", cluster.VirtualMAC)
	on := func(device string) []spec.Problem {
		return SharedMACs(st, specOf(db, service("web", "192.0.2.2/24", device, st.MACsAfter(&db)[0].String())))
	}
	wantText(t, on("eth0"), "already the virtual MAC address of service db")
	wantText(t, on("eth1"), "")
}
