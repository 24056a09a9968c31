package vip

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/tier"
)

func TestCheckSaysWhatIsWrongWithAVIPOnThisNode(t *testing.T) {
	_, ns := lan(t, 2)
	here := ns[0]
	here.Addr("lo", "192.168.7.1/24")
	nstest.Link(t, here, "eth1", "", here, "eth2", "")
	here.Addr("eth1", "172.16.0.1/16")
	here.Addr("eth2", "172.16.0.2/16")
	nstest.Link(t, here, "eth3", "", here, "eth4", "")
	here.Addr("eth3", "172.17.0.1/16")
	here.Down("eth3")
	ns[1].Addr("eth0", "10.0.0.77/24")
	ns[1].Addr("eth0", "fd00::77/64")
	a := func(prefix, iface string) Address {
		return Address{Service: svc, Prefix: netip.MustParsePrefix(prefix), Interface: iface}
	}
	vmacOnLo := a("192.168.7.9/24", "")
	vmacOnLo.MAC = testMAC
	for _, c := range []struct {
		name string
		vip  Address
		want string // "" for no error
	}{
		{"a free IPv4 address", a("10.0.0.50/24", ""), ""},
		{"a free IPv6 address", a("fd00::50/64", ""), ""},
		{"another network on a named interface", a("10.77.0.1/24", "eth0"), ""},
		{"an address on the loopback", a("192.168.7.9/24", ""), ""},
		{"no network", a("10.9.9.9/24", ""), "VIP 10.9.9.9/24: no interface on this node has an address in 10.9.9.0/24; add one, or select an interface with the interface key"},
		{"no such interface", a("10.0.0.50/24", "eth9"), "no interface eth9"},
		{"two interfaces", a("172.16.0.9/16", ""), "matches several interfaces (eth1, eth2)"},
		{"interface down", a("172.17.0.9/16", ""), "eth3 is down"},
		{"own address", a("10.0.0.1/24", ""), "a static address of this node on eth0"},
		{"in use, IPv4", a("10.0.0.77/24", ""), "in use already: " + nstest.HostMAC(1) + " responded for it on eth0"},
		{"in use, IPv6", a("fd00::77/64", ""), "in use already: " + nstest.HostMAC(1) + " responded for it on eth0"},
		{"virtual MAC on the loopback", vmacOnLo, "cannot have a virtual MAC"},
		{"the network itself", a("10.0.0.0/24", ""), "choose a host address"},
		{"broadcast", a("10.0.15.255/20", ""), "choose a host address"},
		{"multicast", a("ff02::5/64", ""), "cannot move"},
		{"link-local", a("fe80::5/64", ""), "cannot move"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			var errs []error
			here.MustDo(func() error { errs = Check([]Address{c.vip}); return nil })
			got := errors.Join(errs...)
			if c.want == "" && got != nil || c.want != "" && (got == nil || !strings.Contains(got.Error(), c.want)) {
				t.Errorf("Check: %v, want %q", got, c.want)
			}
		})
	}
}

func TestAListThatContradictsItselfIsRefused(t *testing.T) {
	other := vip4()
	other.Service = 2
	one, two := vip4(), Address{Service: vip4().Service + 255, Prefix: netip.MustParsePrefix("10.0.0.51/24"), MAC: testMAC}
	one.MAC = testMAC
	for want, addrs := range map[string][]Address{
		"twice":            {vip4(), other},
		"same virtual MAC": {one, two},
	} {
		if err := validate(addrs); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("validate: %v, want %q", err, want)
		}
	}
}

func TestAVIPWithoutANetworkIsSaidAndAddedWhenTheNetworkComes(t *testing.T) {
	ns := nstest.New(t)
	nstest.Link(t, ns, "eth0", "", ns, "peer", "")
	a := keep(t, ns, Config{}).run()
	want := "VIP 10.0.0.50/24: no interface on this node has an address in 10.0.0.0/24"
	if err := a.k.SetKnown([]Address{vip4()}); err == nil || !strings.Contains(err.Error(), want) {
		t.Fatalf("SetKnown: %v", err)
	}
	if on, err := a.k.Claim(svc); err == nil || !strings.Contains(err.Error(), want) || len(on) != 0 {
		t.Fatalf("Claim: %v, %v", on, err)
	}
	ns.Addr("eth0", "10.0.0.1/24")
	until(t, "the VIP is there", func() bool { return has(t, ns, "eth0", "10.0.0.50/24") })
	if e := a.await(Added); e.Interface != "eth0" {
		t.Errorf("event: %+v", e)
	}
}

func TestNothingIsAddedToAnInterfaceThatIsDownBeforeItComesUp(t *testing.T) {
	_, ns := lan(t, 1)
	ns[0].Down("eth0")
	a := keep(t, ns[0], Config{}, vip4()).run()
	if _, err := a.k.Claim(svc); err == nil || !strings.Contains(err.Error(), "is down") {
		t.Fatalf("Claim: %v", err)
	}
	if has(t, ns[0], "eth0", "10.0.0.50/24") {
		t.Fatal("the VIP is on an interface that is down")
	}
	ns[0].Up("eth0")
	until(t, "the VIP is there", func() bool { return has(t, ns[0], "eth0", "10.0.0.50/24") })
}

func TestAnInterfaceThatIsReplacedGetsItsVIPAgain(t *testing.T) {
	ns, sw := nstest.New(t), nstest.New(t)
	nstest.Link(t, ns, "eth0", nstest.HostMAC(0), sw, "p0", "")
	vip := vip4()
	vip.Interface = "eth0"
	vmac := Address{Service: svc, Prefix: netip.MustParsePrefix("10.0.0.51/24"), Interface: "eth0", MAC: testMAC}
	a := keep(t, ns, Config{}, vip, vmac).run()
	a.claim()
	if err := ns.Netlink().LinkDel(ns.LinkByName("eth0")); err != nil {
		t.Fatal(err)
	}
	until(t, "the Keeper knows that eth0 is gone", func() bool { return len(a.k.Deletions(svc)) == 0 })
	nstest.Link(t, ns, "eth0", nstest.HostMAC(1), sw, "p0", "")
	until(t, "the VIPs are back", func() bool {
		return has(t, ns, "eth0", "10.0.0.50/24") &&
			has(t, ns, vmacName(ns.LinkByName("eth0").Attrs().Index, vmac.MAC), "10.0.0.51/24")
	})
}

func TestHundredsOfAddressesAreAskedForAtTheSameTime(t *testing.T) {
	_, ns := lan(t, 2)
	var addrs []Address
	for i := range 600 {
		ip := netip.AddrFrom4([4]byte{10, 1, byte(i / 200), byte(i%200 + 1)})
		addrs = append(addrs, Address{Service: cluster.ServiceNo(i + 1), Prefix: netip.PrefixFrom(ip, 16), Interface: "eth0"})
	}
	ns[1].Addr("eth0", addrs[17].Prefix.String())
	ns[1].Addr("eth0", addrs[599].Prefix.String())
	var errs []error
	began := time.Now()
	ns[0].MustDo(func() error { errs = Check(addrs); return nil })
	tier.AtMost(t, "the check", time.Since(began), 4*time.Second) // one after the other, in 32 lines, they would take twice that
	if len(errs) != 2 || !strings.Contains(errs[0].Error(), "10.1.0.18/16 is in use") || !strings.Contains(errs[1].Error(), "10.1.2.200/16 is in use") {
		t.Errorf("two of them are in use: %v", errs)
	}
}

func TestAVIPIsRefusedWhereTheKernelsSettingsMayOnlyBeRead(t *testing.T) {
	_, ns := lan(t, 1)
	virtual := vip4()
	virtual.MAC = testMAC
	check := func(a Address) (out error) {
		ns[0].MustDo(func() error { // its thread ends with it, and the mounts too
			if err := errors.Join(unix.Unshare(unix.CLONE_NEWNS), unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""), unix.Mount("/proc/sys", "/proc/sys", "", unix.MS_BIND, ""),
				unix.Mount("", "/proc/sys", "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, "")); err != nil {
				return err
			}
			out = errors.Join(Check([]Address{a})...)
			return nil
		})
		return out
	}
	const setting = "/proc/sys/net/ipv4/conf/%s/arp_ignore to 1"
	if err := check(vip4()); err == nil || !strings.Contains(err.Error(), fmt.Sprintf(setting, "eth0")) {
		t.Errorf("an interface with other settings: %v", err)
	}
	for _, s := range carrierSysctls {
		ns[0].Sysctl(fmt.Sprintf(s.key, "eth0"), s.want)
	}
	if err := check(vip4()); err != nil {
		t.Errorf("somebody has set them: %v", err)
	}
	if err := check(virtual); err == nil || !strings.Contains(err.Error(), fmt.Sprintf(setting, "default")) {
		t.Errorf("the interface of a virtual MAC would have other settings: %v", err)
	}
}
