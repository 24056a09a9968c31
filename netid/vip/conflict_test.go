package vip

import (
	"net"
	"net/netip"
	"slices"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/test/nstest"
)

func withMAC(a Address, mac cluster.MAC) Address {
	a.MAC = mac
	return a
}

func TestAnotherClusterWithOurMACIsReported(t *testing.T) {
	t.Parallel()
	for theirs, ours := range map[string]Address{"10.0.0.60/24": vip4(), "fd00::60/64": vip6()} {
		_, ns := lan(t, 2)
		other := Address{Service: svc, Prefix: netip.MustParsePrefix(theirs), MAC: testMAC}
		a, b := keep(t, ns[0], Config{}, withMAC(ours, testMAC)).run(), keep(t, ns[1], Config{}, other).run()
		a.claim()
		b.claim()
		if e := a.await(MACConflict); e.Other != other.Prefix.Addr() || e.MAC.String() != testMAC.String() || e.Interface != "eth0" || e.VRRP {
			t.Errorf("reported: %v", e)
		}
	}
}

// sendFrom returns a function that sends a frame from eth0 of a host.
func sendFrom(t *testing.T, ns *nstest.NS) func([]byte) {
	eth0 := ns.LinkByName("eth0").Attrs()
	var w *wire
	ns.MustDo(func() (err error) {
		w, err = openWire(&link{Index: eth0.Index, Name: "eth0", MAC: eth0.HardwareAddr}, false, nil)
		return err
	})
	t.Cleanup(w.close)
	return func(frame []byte) {
		if err := w.send(frame); err != nil {
			t.Fatal(err)
		}
	}
}

// advertisement is a VRRP advertisement from 10.0.0.254. Only its IP header has a valid checksum.
func advertisement(from cluster.MAC) []byte {
	ip := []byte{0x45, 0, 0, 32, 0, 0, 0, 0, 255, protoVRRP, 0xd0, 0x5d, 10, 0, 0, 254, 224, 0, 0, 18}
	return slices.Concat(vrrpGroups[0][:6], from[:], []byte{8, 0}, ip, []byte{0x31, from[5], 100, 1, 0, 100, 0, 0, 10, 0, 0, 254})
}

func TestOnlyAVRRPRouterWithOurMACIsReportedAndFailoversAreNot(t *testing.T) {
	t.Parallel()
	_, ns := lan(t, 3)
	mac := cluster.VRRPMAC(1, true)
	known := []Address{withMAC(vip4(), mac), withMAC(vip6(), mac)}
	a, b := keep(t, ns[0], Config{}, known...).run(), keep(t, ns[1], Config{}, known...).run()
	send := sendFrom(t, ns[2])
	a.claim()
	for range 3 { // the new active announces before the old one has dropped the addresses
		b.claim()
		a.k.Announce()
		a.drop()
		a, b = b, a
	}
	if err := a.k.SetKnown(known[:1]); err != nil { // b has not applied this change yet
		t.Fatal(err)
	}
	b.claim()
	b.drop()
	send(advertisement(cluster.VRRPMAC(2, true)))
	send(advertisement(mac))
	// Frames are reported in order, so a false alarm would be the first event.
	if e := a.await(MACConflict); !e.VRRP || e.Other.String() != "10.0.0.254" || !slices.Equal(e.MAC, net.HardwareAddr(mac[:])) {
		t.Errorf("reported: %v", e)
	}
	if e, ok := b.saw(MACConflict); ok {
		t.Errorf("the standby reported: %v", e)
	}
}

func TestOurInterfacesAreKnownByName(t *testing.T) {
	for _, mac := range []cluster.MAC{testMAC, cluster.VRRPMAC(1, true), cluster.VRRPMAC(255, false)} {
		if name := vmacName(12345678, mac); !IsVirtualMACInterface(name) || len(name) > 15 {
			t.Errorf("the interface of %v is called %s", mac, name)
		}
	}
	if IsVirtualMACInterface("hv0") {
		t.Error("hv0 is taken for ours")
	}
}
