package verify

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
)

// links returns the node's links to each other reachable member, as the node itself sees them.
func (s *Subject) links() map[string][]api.Link {
	out := map[string][]api.Link{}
	for i := range s.Status.Members {
		switch m := &s.Status.Members[i]; {
		case m.Name == s.Node.Name || !reachable(m):
		case s.Node.Name == s.Status.Node:
			out[m.Name] = m.Links
		case s.Member != nil && s.Member.Reaches[m.Name] != nil:
			out[m.Name] = s.Member.Reaches[m.Name]
		default:
			need(s, Fact[bool]{Why: "the node has not reported its links"})
		}
	}
	return out
}

func (s *Subject) eachPeer(f func(peer *api.Member, links []api.Link) Result) Result {
	links := s.links()
	return each(s, slices.Sorted(maps.Keys(links)), func(name *string) Result { return f(s.Status.Member(*name), links[*name]) })
}

func up(links []api.Link) []api.Link {
	return slices.DeleteFunc(slices.Clone(links), func(l api.Link) bool { return l.State != "up" })
}

// ownAddresses are the addresses on which the node talks to other members.
func (s *Subject) ownAddresses() (out []netip.Addr) {
	add := func(hostPort string) {
		if a := addressOf(hostPort); a.IsValid() && !slices.Contains(out, a) {
			out = append(out, a)
		}
	}
	if s.Member != nil {
		add(s.Member.Advertise)
	}
	for _, links := range s.links() {
		for _, l := range links {
			add(l.From)
		}
	}
	slices.SortFunc(out, netip.Addr.Compare)
	return out
}

// clusterInterfaces are the interfaces of ownAddresses, each once.
func (s *Subject) clusterInterfaces() (out []*Interface) {
	all := need(s, s.Node.Host.Interfaces)
	for _, a := range s.ownAddresses() {
		if i := interfaceWith(all, a); i != nil && !slices.Contains(out, i) {
			out = append(out, i)
		}
	}
	need(s, Fact[bool]{Known: len(out) > 0, Why: "no interface has the node's address"})
	return out
}

func eachInterface(f func(*Subject, *Interface) Result) func(*Subject) Result {
	return func(s *Subject) Result {
		return each(s, s.clusterInterfaces(), func(i **Interface) Result { return f(s, *i) })
	}
}

var withPeers = eachNode.where("that has other members", func(s *Subject) bool { return len(s.Status.Members) > 1 })

var networkChecks = []Check{
	{"network.address", "Each node has its advertised address", "restore the address, or run hanode member set NODE --advertise IP", Monitored, eachNode, func(s *Subject) Result {
		all := need(s, s.Node.Host.Interfaces)
		return each(s, s.ownAddresses(), func(a *netip.Addr) Result {
			return failIf(!a.IsLoopback() && interfaceWith(all, *a) == nil, "%s is not on any interface", a)
		})
	}},
	{"network.connected", "Each node exchanges heartbeats directly with every member", "check routes and firewalls for TCP and UDP port 7400", Advisory, withPeers, func(s *Subject) Result {
		return s.eachPeer(func(m *api.Member, links []api.Link) Result {
			return failIf(len(up(links)) == 0, "no link to %s is up, although other members can reach it", m.Name)
		})
	}},
	{"network.tcp", "No member reports that it cannot open a TCP connection to another", "allow the cluster's TCP port in both directions", Monitored, theCluster, fromAlarms(fail, alarm.ConnectionFailed)},
	{"network.links-up", "No link between members is down", "check the cable, switch and firewall of that network", Monitored, theCluster, fromAlarms(warn, alarm.LinkDown)},
	{"network.redundant", "There are at least two links between any two nodes", "add a second network with hanode member set NODE --link IP", Advisory, withPeers, func(s *Subject) Result {
		return s.eachPeer(func(m *api.Member, links []api.Link) Result {
			return warnIf(m.Role == "node" && len(links) == 1, "there is only one link to %s", m.Name)
		})
	}},
	{"network.separate-interfaces", "Redundant links use different interfaces", "put the second address on another network card", Advisory, withPeers, func(s *Subject) Result {
		used := s.clusterInterfaces()
		return warnIf(len(used) == 1 && len(s.ownAddresses()) > 1, "all links of the node use one interface")
	}},
	{"network.round-trip", "Round trips take less than a tenth of the lease", "use a faster network, or choose a slower profile", Advisory, withPeers, func(s *Subject) Result {
		return s.eachPeer(func(m *api.Member, links []api.Link) Result {
			return each(s, up(links), func(l *api.Link) Result {
				if l.RTTMs <= 0 {
					return skip("the round-trip time to %s has not been measured yet", m.Name)
				}
				lease := s.Status.Cluster.LeaseMs.D()
				return warnIf(l.RTTMs.D() > lease/10, "a round trip to %s takes %s, and the lease is %s", m.Name, human.Duration(l.RTTMs.D()), human.Duration(lease))
			})
		})
	}},
	{"network.mtu", "The MTU is large enough for heartbeats", "raise the MTU to at least 1280", Advisory, withPeers, eachInterface(func(s *Subject, i *Interface) Result {
		return warnIf(need(s, i.MTU) < 1280, "the MTU of %s is %d, so large heartbeats are fragmented", i.Name, i.MTU.Value)
	})},
	{"network.mtu-match", "Nodes in one subnet use the same MTU", "set the same MTU on all nodes and switch ports", Advisory, withPeers, eachInterface(func(s *Subject, i *Interface) Result {
		return compareSubnet(s, i, func(node string, o *Interface) Result {
			return warnIf(need(s, i.MTU) > need(s, o.MTU), "the MTU of %s is %d, but %s uses %d, so large packets can be lost", i.Name, i.MTU.Value, node, o.MTU.Value)
		})
	})},
	{"network.speed", "No node has a slower link than its peers", "check the cable and the autonegotiation of that port", Advisory, withPeers, eachInterface(func(s *Subject, i *Interface) Result {
		return compareSubnet(s, i, func(node string, o *Interface) Result {
			return warnIf(need(s, i.Speed) < need(s, o.Speed), "%s runs at %d Mbit/s, and %s at %d Mbit/s", i.Name, i.Speed.Value, node, o.Speed.Value)
		})
	})},
	{"network.duplex", "Links are full duplex", "enable autonegotiation on the interface and the switch port", Advisory, withPeers, eachInterface(func(s *Subject, i *Interface) Result {
		return warnIf(need(s, i.Duplex) == "half", "%s is in half-duplex mode", i.Name)
	})},
	{"network.errors", "Less than 0.1% of the packets have errors", "check the cable, the transceiver and the switch port", Advisory, withPeers, eachInterface(func(s *Subject, i *Interface) Result {
		return warnIf(need(s, i.ErrorsPPM) > 1000, "%.1f%% of the packets on %s had errors", float64(i.ErrorsPPM.Value)/1e4, i.Name)
	})},
	{"network.flapping", "No link has lost its carrier more than ten times", "check the cable and the switch port", Advisory, withPeers, eachInterface(func(s *Subject, i *Interface) Result {
		return warnIf(need(s, i.CarrierChanges) > 22, "the carrier of %s has changed %d times since boot", i.Name, i.CarrierChanges.Value)
	})},
	{"network.bond", "All ports of a bond are up", "check the cable and the switch port", Advisory, withPeers, eachInterface(func(s *Subject, i *Interface) Result {
		return warnIf(len(need(s, i.DownPorts)) > 0, "%s of bond %s is down", list(i.DownPorts.Value), i.Name)
	})},
	{"network.reverse-path", "Strict reverse-path filtering does not drop a second link", "set rp_filter = 2 on these interfaces, or use separate subnets", Advisory, withPeers, eachInterface(func(s *Subject, i *Interface) Result {
		shared := slices.ContainsFunc(s.clusterInterfaces(), func(o *Interface) bool { return o != i && sameSubnet(i, o) })
		return warnIf(shared && need(s, i.RPFilter) == 1, "%s shares its subnet with another interface and has rp_filter = 1", i.Name)
	})},
	{"network.conntrack", "The connection tracking table is less than 80% full", "raise the sysctl net.netfilter.nf_conntrack_max", Advisory, eachNode, func(s *Subject) Result {
		used, most := s.kernel(Conntracks, 0), s.kernel(ConntrackMax, 0)
		return warnIf(most > 0 && used > most*0.8, "%.0f of %.0f entries are in use, and a full table drops new connections", used, most)
	}},
}

func sameSubnet(a, b *Interface) bool {
	return slices.ContainsFunc(a.Prefixes, func(p netip.Prefix) bool {
		return p.Addr().IsGlobalUnicast() && slices.ContainsFunc(b.Prefixes, func(q netip.Prefix) bool { return p.Masked() == q.Masked() })
	})
}

// compareSubnet compares an interface with those of the site's other nodes that carry a link in the same subnet.
func compareSubnet(s *Subject, own *Interface, f func(node string, other *Interface) Result) Result {
	return each(s, eachNode.subjects(s.Facts), func(n **Subject) Result {
		peer := *n
		if peer.Node == s.Node {
			return pass
		}
		theirs := peer.clusterInterfaces()
		if peer.unknown != "" {
			return skip("%s", peer.unknown)
		}
		return each(s, theirs, func(o **Interface) Result {
			if !sameSubnet(own, *o) {
				return pass
			}
			return f(peer.Node.Name, *o)
		})
	})
}

// eachVIP judges the virtual IPs of this site with their interfaces.
func eachVIP(f func(*Subject, *cluster.VIPSpec, *Interface) Result) func(*Subject) Result {
	return func(s *Subject) Result {
		devices, all := need(s, s.Here.VIPDevices), need(s, s.Node.Host.Interfaces)
		var results []Result
		for k, name := range devices[:min(len(devices), len(s.Service.VIPs))] {
			results = append(results, s.judge(func() Result {
				at := slices.IndexFunc(all, func(i Interface) bool { return i.Name == name })
				if at < 0 {
					return skip("the interface of %s was not found", s.Service.VIPs[k].Prefix)
				}
				return f(s, &s.Service.VIPs[k], &all[at])
			}))
		}
		return worst(results...)
	}
}

func withVIP(condition string, matches func(cluster.VIPSpec) bool) Scope {
	return eachDeployment.where(condition, func(s *Subject) bool { return !s.Node.Remote && slices.ContainsFunc(s.Service.VIPs, matches) })
}

var (
	vipNodes  = eachDeployment.where("with a virtual IP", hasVIPs)
	routedVIP = withVIP("with a virtual IP on lo", func(v cluster.VIPSpec) bool { return v.Interface == "lo" })
	hasNames  = func(s *Subject) bool { return len(s.Service.DNS) > 0 }
)

var addressChecks = []Check{
	{"vip.subnet", "Each virtual IP belongs to the subnet of an interface", "give the node an address in that subnet, or set interface", Advisory, vipNodes, func(s *Subject) Result {
		return s.problems(fail, Subnets)
	}},
	{"vip.only-on-active", "No standby has a virtual IP", "remove the address with ip address del, and find what added it", Advisory, vipNodes, func(s *Subject) Result {
		if s.State.State != api.StateActive && s.State.State != api.StateStopped && s.State.State != api.StateAway {
			return skip("the service is %s", s.State.State)
		}
		held := need(s, s.Here.HeldVIPs)
		return failIf(len(held) > 0 && !s.Here.Active, "%s on an interface, although the service is not active on this node", listIs(held))
	}},
	{"vip.not-configured", "No network configuration assigns a virtual IP", "remove the address from that file", Advisory, vipNodes, func(s *Subject) Result {
		files := need(s, s.Here.StaticVIPs)
		return failIf(len(files) > 0, "%s, so it may be added at boot without a lease", list(files))
	}},
	{"vip.no-conflict", "No other machine has answered for a virtual IP or its MAC address", "remove the address from the other machine", Monitored,
		eachService.where("with a virtual IP", hasVIPs), fromAlarms(fail, alarm.DuplicateAddress, alarm.MACConflict)},
	{"vip.carrier", "The interface of each virtual IP works on the active node", "check the cable, switch and interface", Monitored,
		eachService.where("with a virtual IP", hasVIPs), fromAlarms(fail, alarm.Unreachable)},
	{"vip.arp", "The node answers ARP requests for its virtual IPs", "set the sysctl arp_ignore of that interface to 0, 1 or 2", Advisory,
		withVIP("with an IPv4 virtual IP", func(v cluster.VIPSpec) bool { return v.Prefix.Addr().Is4() }), eachVIP(func(s *Subject, v *cluster.VIPSpec, i *Interface) Result {
			return failIf(v.Prefix.Addr().Is4() && v.Interface != "lo" && need(s, i.ARPIgnore) == 8, "arp_ignore = 8 on %s suppresses all ARP replies", i.Name)
		})},
	{"vip.ipv6", "IPv6 is enabled where a virtual IP needs it", "set the sysctl disable_ipv6 of that interface to 0", Advisory,
		withVIP("with an IPv6 virtual IP", func(v cluster.VIPSpec) bool { return v.Prefix.Addr().Is6() }), eachVIP(func(s *Subject, v *cluster.VIPSpec, i *Interface) Result {
			return failIf(v.Prefix.Addr().Is6() && need(s, i.IPv6Disabled), "IPv6 is disabled on %s", i.Name)
		})},
	{"vip.routing-daemon", "A routing daemon runs where a virtual IP is on lo", "start BIRD or FRR on that node, and enable its unit", Advisory, routedVIP, func(s *Subject) Result {
		return warnIf(!need(s, s.Node.Host.Routing), "no known routing daemon is running, so the address would not be announced")
	}},
	{"dns.update", "The name server accepts the node's signed updates", "check the key, the update policy and the clock", Advisory, eachDeployment.where("with a DNS name", hasNames), func(s *Subject) Result {
		return s.problems(fail, DNSUpdates)
	}},
	{"dns.key-mode", "TSIG keys are not readable by all users", "run chmod 600 on the key", Advisory, eachDeployment.where("with a DNS name", hasNames), func(s *Subject) Result {
		keys := need(s, s.Here.ExposedKeys)
		return warnIf(len(keys) > 0, "every local user can read %s", list(keys))
	}},
	{"dns.published", "All name servers return the addresses of the active site", "check the zone transfers between the name servers", Monitored, runningHere.where("and has a DNS name", hasNames), func(s *Subject) Result {
		if len(s.State.Names) == 0 {
			return skip("the active node has not reported its DNS names")
		}
		return each(s, s.State.Names, func(n *api.DNSName) Result { return warnIf(!n.Done, "%s", n.Text) })
	}},
	{"dns.ttl", "DNS names have a TTL of at most one minute", "lower ttl in the dns block", Advisory, eachService.where("with a DNS name", hasNames), func(s *Subject) Result {
		return each(s, s.Service.DNS, func(d *cluster.DNSSpec) Result {
			return warnIf(d.TTL > time.Minute, "clients may use the old address of %s for %s after a site move", d.Name, d.TTL)
		})
	}},
}
