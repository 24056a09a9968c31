package sandbox

import (
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
)

// memberAddress is the address of the one-node cluster. It is from the range that is reserved for benchmarks.
const memberAddress = "198.18.255.254"

// HostInterfaces returns this machine's interfaces and addresses, without the virtual IPs of the given services. The sandbox
// recreates them, so a program that listens on an address of the node starts there too.
func HostInterfaces(services []cluster.ServiceSpec) ([]spec.Interface, error) {
	all, err := net.Interfaces()
	if err != nil {
		return nil, fmt.Errorf("cannot list the network interfaces: %w", err)
	}
	vips := VIPs(services)
	var out []spec.Interface
	for _, link := range all {
		addrs, _ := link.Addrs() // the interface may be gone
		i := spec.Interface{Name: link.Name}
		for _, a := range addrs {
			p, err := netip.ParsePrefix(a.String())
			if err == nil && !p.Addr().IsLoopback() && !p.Addr().IsLinkLocalUnicast() && !slices.ContainsFunc(vips, func(v netip.Prefix) bool { return v.Addr() == p.Addr() }) {
				i.Prefixes = append(i.Prefixes, p)
			}
		}
		if len(i.Prefixes) > 0 || slices.ContainsFunc(services, func(sv cluster.ServiceSpec) bool {
			return slices.ContainsFunc(sv.VIPs, func(v cluster.VIPSpec) bool { return v.Interface == i.Name })
		}) {
			out = append(out, i)
		}
	}
	return out, nil
}

// createNetwork creates each interface as a veth pair with both ends inside the sandbox.
func createNetwork(interfaces []spec.Interface) error {
	member := spec.Interface{Name: "lo", Prefixes: []netip.Prefix{netip.MustParsePrefix(memberAddress + "/32")}}
	for n, i := range append(interfaces, member) {
		if err := createInterface(i, fmt.Sprintf("sandbox%d", n)); err != nil {
			return fmt.Errorf("cannot create the interface %s: %w", i.Name, err)
		}
	}
	return nil
}

func createInterface(i spec.Interface, peer string) error {
	names := []string{i.Name}
	if i.Name != "lo" {
		if err := netlink.LinkAdd(&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: i.Name}, PeerName: peer}); err != nil {
			return err
		}
		names = []string{peer, i.Name}
	}
	var link netlink.Link
	for _, name := range names {
		var err error
		if link, err = netlink.LinkByName(name); err != nil {
			return err
		}
		if err := netlink.LinkSetUp(link); err != nil {
			return err
		}
	}
	for _, p := range i.Prefixes {
		addr := &netlink.Addr{IPNet: &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}, Flags: unix.IFA_F_NODAD}
		if err := netlink.AddrReplace(link, addr); err != nil {
			return err
		}
	}
	return nil
}
