package sandbox

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/sysfault"
)

func TestInterfacesAreCopiedWithoutVirtualIPs(t *testing.T) {
	own, vip := netip.MustParsePrefix("192.0.2.1/24"), netip.MustParsePrefix("192.0.2.7/24")
	nstest.New(t).MustDo(func() error {
		if err := createNetwork([]spec.Interface{{Name: "eth0", Prefixes: []netip.Prefix{vip, own}}, {Name: "eth1"}}); err != nil {
			return err
		}
		got, err := HostInterfaces([]cluster.ServiceSpec{{VIPs: []cluster.VIPSpec{{Prefix: vip, Interface: "eth1"}}}})
		if fmt.Sprint(got) != "[{lo ["+memberAddress+"/32]} {eth0 [192.0.2.1/24]} {eth1 []}]" {
			t.Errorf("got %v", got)
		}
		return err
	})
}

func TestEachFailureToSetUpAnInterfaceIsReported(t *testing.T) {
	onScratchMachine(t, func() {
		sysfault.Sweep{}.Run(t, func(attempt sysfault.Attempt) {
			attempt(func() error { return createNetwork(nil) })
		})
	})
}
