package collect

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/daemon/verify"
)

func (c *collection) addresses() ([]spec.Interface, error) {
	f := once(c, "interfaces", func() verify.Fact[[]spec.Interface] { return verify.Of(c.Env.Interfaces()) })
	if !f.Known {
		return nil, errors.New(f.Why)
	}
	return f.Value, nil
}

func (c *collection) interfaces() (out []verify.Interface, _ error) {
	all, err := c.addresses()
	for _, i := range all {
		named := slices.ContainsFunc(c.Services, func(sv Service) bool {
			return slices.ContainsFunc(sv.Spec.VIPs, func(v cluster.VIPSpec) bool { return v.Interface == i.Name })
		})
		// A container host has many interfaces with only a link-local address.
		if named || slices.ContainsFunc(i.Prefixes, func(p netip.Prefix) bool { return !p.Addr().Is6() || !p.Addr().IsLinkLocalUnicast() }) {
			out = append(out, c.device(i))
		}
	}
	return out, err
}

func (c *collection) device(i spec.Interface) verify.Interface {
	dir := "/sys/class/net/" + i.Name + "/"
	// The kernel uses the larger of the interface's value and that of "all".
	effective := func(name string) verify.Fact[int64] {
		own, err := c.number("/proc/sys/net/ipv4/conf/" + i.Name + "/" + name)
		all, other := c.number("/proc/sys/net/ipv4/conf/all/" + name)
		return verify.Of(max(own, all), errors.Join(err, other))
	}
	out := verify.Interface{Name: i.Name, Prefixes: i.Prefixes, MTU: verify.Of(c.number(dir + "mtu")), CarrierChanges: verify.Of(c.number(dir + "carrier_changes")),
		ErrorsPPM: verify.Of(c.errorRate(dir)), DownPorts: verify.Of(c.downPorts(dir)), RPFilter: effective("rp_filter"), ARPIgnore: effective("arp_ignore")}
	noLink := fmt.Errorf("the driver of %s does not report speed and duplex", i.Name)
	out.Speed, out.Duplex = verify.Of[int64](0, noLink), verify.Of("", noLink)
	if speed, _ := c.number(dir + "speed"); speed > 0 {
		out.Speed = verify.Known(speed)
	}
	if duplex, _ := c.text(dir + "duplex"); duplex == "full" || duplex == "half" {
		out.Duplex = verify.Known(duplex)
	}
	disabled, err := c.optional("/proc/sys/net/ipv6/conf/" + i.Name + "/disable_ipv6")
	out.IPv6Disabled = verify.Of(disabled != "0", err)
	return out
}

func (c *collection) errorRate(dir string) (int64, error) {
	sum := map[string]int64{}
	for _, name := range []string{"rx_errors", "tx_errors", "rx_packets", "tx_packets"} {
		n, err := c.number(dir + "statistics/" + name)
		if err != nil {
			return 0, err
		}
		sum[name[3:]] += n
	}
	return int64(1e6 * float64(sum["errors"]) / float64(max(sum["packets"], 10_000))), nil
}

func (c *collection) downPorts(dir string) (down []string, _ error) {
	if !c.exists(dir) {
		return nil, missingFile(dir)
	}
	ports, err := c.optional(dir + "bonding/slaves")
	for port := range strings.FieldsSeq(ports) {
		state, err := c.text("/sys/class/net/" + port + "/bonding_slave/mii_status")
		if err != nil {
			return nil, err
		}
		if state != "up" {
			down = append(down, port)
		}
	}
	return down, err
}

// vips returns the interface of each virtual IP, and those that the node has now.
func (c *collection) vips(sv *cluster.ServiceSpec) (devices, held verify.Fact[[]string]) {
	all, err := c.addresses()
	devices, held = verify.Of([]string(nil), err), verify.Of([]string(nil), err)
	for _, v := range sv.VIPs {
		name, _ := spec.InterfaceFor(v, all) // the aspect Subnets reports the error
		devices.Value = append(devices.Value, name)
		for _, i := range all {
			if slices.ContainsFunc(i.Prefixes, func(p netip.Prefix) bool { return p.Addr() == v.Prefix.Addr() }) {
				held.Value = append(held.Value, v.Prefix.Addr().String())
			}
		}
	}
	return devices, held
}

// assignsAddress reports whether a line of a network configuration gives the machine an address. A gateway or a name server may well be a virtual IP.
func assignsAddress(line string, addr netip.Addr) bool {
	lower := strings.ToLower(line)
	if !verify.Mentions(line, addr) {
		return false
	}
	if strings.Contains(lower, addr.String()+"/") {
		return !strings.Contains(lower, "route") && !strings.Contains(lower, "to:") && !strings.Contains(lower, "destination") && !strings.Contains(lower, "tables")
	}
	return strings.HasPrefix(lower, "address "+addr.String()) || strings.HasPrefix(lower, "ipaddr")
}

func (c *collection) staticVIPs(sv *cluster.ServiceSpec) (found []string, _ error) {
	if len(sv.VIPs) == 0 {
		return nil, nil
	}
	all, err := c.files("/etc/network/interfaces", "/etc/network/interfaces.d/*", "/etc/netplan/*.yaml", "/etc/systemd/network/*.network",
		"/etc/NetworkManager/system-connections/*", "/etc/sysconfig/network-scripts/ifcfg-*", "/etc/sysconfig/network/ifcfg-*")
	if c.enabled("keepalived.service") {
		more, other := c.files("/etc/keepalived/keepalived.conf")
		all, err = slices.Concat(all, more), errors.Join(err, other)
	}
	for _, f := range all {
		for _, addr := range cluster.AddressesOf(sv.VIPs) {
			if slices.ContainsFunc(f.lines, func(line string) bool { return assignsAddress(line, addr) || line == addr.String() }) {
				found = append(found, f.path+" assigns "+addr.String())
			}
		}
	}
	return found, err
}

func exposedKeys(sv *cluster.ServiceSpec) (keys []string, _ error) {
	for _, d := range sv.DNS {
		if _, err := os.Stat(d.Key); err != nil {
			return nil, err
		}
		if why, err := (account{uid: 65534}).denied(d.Key, mayRead); err == nil && why == "" {
			keys = append(keys, d.Key)
		}
	}
	return keys, nil
}
