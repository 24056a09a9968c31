package convert

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/hanode/hanode/cluster"
)

type address struct {
	line    *statement
	prefix  netip.Prefix
	sized   bool // the length of its network is given
	dev     string
	virtual bool // use_vmac
	plain   bool // in virtual_ipaddress, so that it is announced by VRRP
}

// address reads a line of virtual_ipaddress.
func (n *node) address(i *instance, s *statement, plain bool) {
	a := address{line: s, plain: plain}
	host, length, _ := strings.Cut(s.Name(), "/")
	if p, err := netip.ParsePrefix(s.Name()); err == nil {
		a.prefix, a.sized = p, true
	} else if ip, err := netip.ParseAddr(host); err == nil && ip.Zone() == "" {
		if a.prefix = netip.PrefixFrom(ip, ip.BitLen()); length != "" {
			n.find(s.At, broken, fmt.Sprintf("%q is not a valid prefix length, so keepalived uses /%d", printable(length), ip.BitLen()), "write a number of bits, such as /24")
		}
	} else {
		n.ignored(s, Missing, "it is not an IP address", "write ADDRESS/LENGTH, one on each line")
		return
	}
	switch ip := a.prefix.Addr(); {
	case len(i.addresses) == cluster.MaxNodeVIPs:
		n.tell(s.At, Missing, s.String(), fmt.Sprintf("a node can have at most %d addresses", cluster.MaxNodeVIPs))
		return
	case plain && !i.family.IsValid():
		i.family = ip
	case plain && i.family.Is4() != ip.Is4():
		n.ignored(s, Missing, "virtual_ipaddress cannot mix IPv4 and IPv6", "move the address to virtual_ipaddress_excluded")
		return
	}
	for w := 1; w < len(s.Words); w++ {
		option := s.Words[w]
		if slices.Contains([]string{"dev", "label", "scope", "brd", "broadcast", "peer", "preferred_lft", "track_group"}, option) {
			w++
		}
		with := s.Name() + " " + option + " " + s.Arg(w)
		switch option {
		case "dev":
			a.dev = s.Arg(w)
		case "use_vmac":
			a.virtual = true
		case "label":
			n.tell(s.At, Otherwise, with, "the address has no such label, so scripts and firewall rules that look for the label do not find it")
		case "scope", "brd", "broadcast", "preferred_lft":
			if option != "scope" || s.Arg(w) != "global" {
				n.tell(s.At, Otherwise, with, "a vip has no such option, so the kernel may choose other source or broadcast addresses")
			}
		case "home", "-nodad", "mngtmpaddr", "noprefixroute", "autojoin", "no_track", "track_group":
			n.tell(s.At, Otherwise, s.Name()+" "+option, "a vip has no such option: hanode adds the address with its own flags, and monitors it and its interface")
		case "peer":
			n.tell(s.At, Missing, with, "a vip has no peer, so the route to the peer is missing. Add it to routes")
		default:
			n.tell(s.At, Missing, s.Name()+" "+option, "it is not a valid address option. keepalived reads one address per line")
			n.find(s.At, broken, "keepalived does not accept "+strconv.Quote(printable(option))+" after an address", "write one address on each line")
		}
	}
	i.addresses = append(i.addresses, a)
}

// placed is an address as one instance on one node has it.
type placed struct {
	*address
	in   *instance
	node int
}

// device is the interface of the address. keepalived's own macvlan counts as the interface below it.
func (p placed) device() string {
	if s := p.in.lines["use_vmac"]; s != nil && (slices.Contains(s.Words[1:], p.dev) || p.dev == fmt.Sprint("vrrp.", p.in.id)) {
		return p.in.dev
	}
	return cmp.Or(p.dev, p.in.dev)
}

// mac is the MAC address that keepalived gives the address: "" for that of the node, "virtual" if it cannot be known.
func (p placed) mac() string {
	i, ipv4 := p.in, p.prefix.Addr().Is4()
	vmac := i.lines["use_vmac"]
	onPrimary := p.device() == i.dev && ipv4 == (i.family.Is4() || !i.family.IsValid())
	if !p.virtual && !(onPrimary && vmac != nil) && !(!onPrimary && i.lines["use_vmac_addr"] != nil) {
		return ""
	}
	if vmac != nil {
		for _, w := range vmac.Words[1:] {
			if mac := givenMAC(w, i.id); mac != "" {
				return mac
			}
		}
	}
	if i.id == 0 {
		return "virtual"
	}
	return cluster.VRRPMAC(byte(i.id), ipv4).String()
}

// givenMAC reads the address after use_vmac. If it has five octets, the router id is the sixth.
func givenMAC(word string, id int) string {
	var mac cluster.MAC
	octets := strings.Split(strings.TrimSuffix(word, ":"), ":")
	if mac[5] = byte(id); len(octets) != 5 && len(octets) != 6 {
		return ""
	}
	for n, o := range octets {
		b, err := strconv.ParseUint(o, 16, 8)
		if mac[n] = byte(b); err != nil {
			return ""
		}
	}
	if mac[0]&1 != 0 || strings.HasPrefix(mac.String(), "00:00:5e:00:01:") || strings.HasPrefix(mac.String(), "00:00:5e:00:02:") {
		return "" // keepalived ignores multicast and VRRP addresses here
	}
	return mac.String()
}

// addressesOf lists each address of a unit with all lines that name it, that of the most preferred node first.
func (s *service) addressesOf(u *unit) (all [][]placed) {
	index := map[netip.Addr]int{}
	for _, k := range s.order {
		for _, i := range u.per[k] {
			for n := range i.addresses {
				a := &i.addresses[n]
				at, seen := index[a.prefix.Addr()]
				if !seen {
					at, all = len(all), append(all, nil)
					index[a.prefix.Addr()] = at
				}
				all[at] = append(all[at], placed{a, i, k})
			}
		}
	}
	if len(all) > cluster.MaxAddresses { // the main address of each instance stays in the first service
		slices.SortStableFunc(all, func(a, b []placed) int {
			rank := func(p placed) int {
				return slices.Index([]bool{p.address == &p.in.addresses[0], p.plain, true}, true)
			}
			return rank(a[0]) - rank(b[0])
		})
	}
	return all
}

// fill writes addresses until the service has as many as it may have, and returns the others.
func (s *service) fill(all [][]placed) [][]placed {
	for ; len(all) > 0 && s.vips < cluster.MaxAddresses; all = all[1:] {
		s.vip(all[0])
	}
	return all
}

// overflow writes the addresses that did not fit into services that follow this one.
func (s *service) overflow(rest [][]placed) {
	for len(rest) > 0 {
		if len(s.services) >= cluster.MaxServices-1 {
			for _, lines := range rest {
				s.lose(lines, tooMany)
			}
			return
		}
		more := s.begin(s.name + "-more")
		more.order, more.follows, more.devices = s.order, s.name, s.devices
		if rest = more.fill(rest); more.vips > 0 {
			more.end("additional addresses of "+s.name, "nodes = "+quoteList(s.names(s.order))+"\nrequires = "+quoteList([]string{s.name})+"\n")
		}
	}
}

func (s *service) lose(lines []placed, why string) {
	for _, p := range lines {
		s.tell(p.line.At, Missing, p.line.Name(), why)
	}
}

// vip writes one address.
func (s *service) vip(lines []placed) {
	first := lines[0]
	ip, prefix, dev := first.prefix.Addr(), first.prefix, first.device()
	switch {
	case !ip.IsGlobalUnicast():
		s.lose(lines, "hanode does not move link-local, loopback or multicast addresses. If hosts use this one as their router, give them a global address")
		return
	case s.addresses[ip]:
		s.lose(lines, "another service already uses this address")
		return
	case len(s.addresses) == cluster.MaxNodeVIPs:
		s.lose(lines, fmt.Sprintf("a node can have at most %d addresses", cluster.MaxNodeVIPs))
		return
	case s.full(first.line.At, first.line.Name()):
		s.lose(lines[1:], specFull)
		return
	}
	var keys, differences []string
	if dev != "" && !slices.ContainsFunc(lines, func(p placed) bool { return p.device() != dev }) {
		keys = append(keys, "interface = "+quote(dev))
	} else {
		dev, differences = "", append(differences, "The files do not agree on an interface for it, so each node uses its interface in this subnet")
		if at := slices.IndexFunc(lines, func(p placed) bool { return p.sized && !p.prefix.IsSingleIP() }); at >= 0 {
			prefix = lines[at].prefix
		} else {
			prefix = netip.PrefixFrom(ip, map[bool]int{true: 24, false: 64}[ip.Is4()])
			differences = append(differences, fmt.Sprintf("The files give no prefix length, so /%d is assumed. Correct it if necessary", prefix.Bits()))
		}
	}
	if mac := first.mac(); mac != "" {
		if !s.claimMAC(mac, dev) {
			mac, differences = "virtual", append(differences, "It gets a new virtual MAC address, because two services cannot share "+mac+". Clients learn it from the announcement")
		}
		keys = append(keys, "mac = "+quote(mac))
	}
	keys = append(keys, s.routingKeys(ip)...)
	if s.follows != "" {
		differences = append(differences, fmt.Sprintf("A service can have at most %d addresses, so this one is in service %s, which moves shortly after %s. hanode status shows such a service as degraded (no-standby)", cluster.MaxAddresses, quote(s.name), quote(s.follows)))
	}
	for _, k := range s.order {
		if s.nodes[k].known && !slices.ContainsFunc(lines, func(p placed) bool { return p.node == k }) {
			differences = append(differences, "The file of "+s.nodes[k].name+" does not have this address, but that node can now serve it too")
		}
	}
	kind, how := Carried, strings.Join(append([]string{"vip " + quote(prefix.String())}, differences...), ". ")
	if len(differences) > 0 {
		kind = Otherwise
	}
	block := "vip " + quote(prefix.String()) + " {}"
	if len(keys) > 0 {
		block = "vip " + quote(prefix.String()) + " {\n" + strings.Join(keys, "\n") + "\n}"
	}
	if !s.add(first.line.At, kind, first.line.Name(), how, block) {
		s.lose(lines[1:], "its vip block could not be written")
		return
	}
	s.vips, s.addresses[ip], s.devices[dev] = s.vips+1, true, true
	for _, p := range lines[1:] {
		if dev != "" && p.prefix != prefix || p.mac() != first.mac() {
			s.tell(p.line.At, Otherwise, p.line.Name(), "an address has the same prefix length and MAC address on all nodes, so the values from "+printable(first.line.At.String())+" are used")
		} else {
			s.tell(p.line.At, kind, p.line.Name(), how)
		}
	}
}

// claimMAC reports whether the service may use a MAC address on an interface, and reserves it.
func (s *service) claimMAC(mac, dev string) bool {
	if mac == "virtual" {
		return true
	}
	for other, service := range s.macs[mac] {
		if service != s.name && (other == dev || other == "" || dev == "") {
			return false
		}
	}
	if s.macs[mac] == nil {
		s.macs[mac] = map[string]string{}
	}
	s.macs[mac][dev] = s.name
	return true
}

// network reports the lines of an instance that concern its interface, MAC address and peers.
func (s *service) network(i *instance) {
	say := func(keyword string, kind Kind, how string) {
		if l := i.lines[keyword]; l != nil {
			s.tell(l.At, kind, l.String(), how)
		}
	}
	switch {
	case s.devices[i.dev] && slices.ContainsFunc(i.addresses, func(a address) bool { return a.dev == "" }):
		say("interface", Carried, "interface = "+quote(printable(i.dev)))
	case s.devices[i.dev]:
		say("interface", NotNeeded, "each address specifies its interface")
	default:
		say("interface", Otherwise, "no vip names this interface. hanode monitors only the links that carry an address of the service; add a check to monitor others")
	}
	mac := ""
	for n := range i.addresses {
		mac = cmp.Or(mac, placed{address: &i.addresses[n], in: i}.mac())
	}
	kind, how := NotNeeded, "it does not apply to any address"
	if mac != "" {
		kind, how = Otherwise, "mac = "+quote(mac)+", unless the entry for an address says otherwise. The macvlan interface has a different name, so update scripts, sysctls and firewall rules that refer to it"
		say("virtual_router_id", Otherwise, "it is kept only as part of the virtual MAC address. hanode does not use VRRP")
	} else {
		say("virtual_router_id", NotNeeded, noVRRP)
	}
	say("use_vmac", kind, how)
	say("use_vmac_addr", kind, how)
	if peers := len(slices.DeleteFunc(slices.Clone(i.peers), func(p string) bool { return p == i.source })); peers >= len(s.order) && i.source != "" || peers > len(s.order) {
		say("unicast_peer", Otherwise, "it lists more peers than the service has other nodes. Import the files of all nodes, because a remaining VRRP router would also claim the addresses")
	}
}
