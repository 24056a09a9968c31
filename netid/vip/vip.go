// Package vip keeps the VIPs of a node: it adds a service's addresses when the node becomes active, takes them away when
// it is not, tells the neighbours at once, and watches that nobody else claims them.
//
// It never decides who is active: Claim and Drop are orders. It never adds an address outside a tenure: a standby that
// has the VIP, even on an interface that is down, can answer for it (ARP flux). It never leaves the comparison with the
// kernel: wanted and real addresses are compared at every tick, at every change that the kernel reports, and at start;
// whatever is ours (marked with our protocol number, kept in our list, or equal to a VIP of the spec) and not wanted is
// removed, whoever put it there.
//
// Why at most one host answers is not settled here but by the lease and the gate, which drops a VIP's packets in the
// kernel when the deadline has passed. This package's part is that a VIP that was claimed is reached within
// milliseconds: packet sockets are open and frames and netlink requests built before the takeover, so that Claim is one
// netlink batch and one send per frame.
//
// # What callers must do
//
// Call Clean first of all at start, then SetKnown with every VIP of the spec (and again whenever the spec changes), and
// run Run for as long as the daemon lives. Claim at the start of a tenure, Drop at its end, also when Claim returned an
// error. A gate that is shut drops our announcements like everything else of the VIP: open it before Claim, or call
// Announce when it is open. Call Announce after every healing of the network and every change of membership.
// Run does not drop what is claimed when it ends.
//
// # How an address sits in the kernel
//
// It has the operator's prefix length, our protocol number (IFA_PROTO, Linux 5.18; before that the list in the state
// directory stands for it) and, where the interface has an own address in the network, no prefix route: the network's
// route stays the own address's. IPv6 addresses skip duplicate address detection (with it they are unusable for 1 to
// 2 s) and are deprecated, so that the host does not choose them for its own connections. The sysctl
// promote_secondaries is set, so that taking a VIP away never takes another address with it.
//
// With a virtual MAC the address lives on a macvlan interface made beforehand and kept down without address until
// Claim. It must be down: an interface that is up sends frames by itself, and a switch would learn its MAC at the
// standby's port.
//
// The routes and policy rules of a VIP have the same protocol number, and are added and removed with it (routing.go). A VIP with
// alternate interfaces uses the first one that has a link (alternate.go).
package vip

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"time"

	"github.com/hanode/hanode/cluster"
)

// Proto marks our addresses in the kernel: IFA_PROTO, `ip address show` prints it as "proto 0x68". Values below 4 are
// the kernel's own.
const Proto = 0x68

// maxKnown bounds the VIPs of a node; the socket filters have two instructions for each of them (the kernel's limit is
// 4096).
const maxKnown = cluster.MaxNodeVIPs

// Address is one VIP of a service.
type Address struct {
	Service   cluster.ServiceNo
	Prefix    netip.Prefix // the address itself with its network's length
	Interface string       // "": the one that has an address in a network that contains the VIP
	MAC       cluster.MAC  // the virtual MAC that moves with the VIP; zero: the interface's own

	Alternates    []string // interfaces that are used, in this order, while Interface has no link
	Routes, Rules []string // in the kernel together with the VIP; see cluster/iproute
}

// same reports whether two addresses differ at most in what can change while they are claimed.
func (a Address) same(b Address) bool {
	return a.Service == b.Service && a.Prefix == b.Prefix && a.Interface == b.Interface && a.MAC == b.MAC
}

func (a Address) virtual() bool { return !a.MAC.IsZero() }

// Config is what New needs.
type Config struct {
	Log      *slog.Logger
	StateDir string          // holds the list of our addresses, for the clean-up after a crash
	Tick     time.Duration   // between two comparisons with the kernel; 0: 1 s
	Burst    []time.Duration // offsets from a takeover at which its VIPs are announced, rising; nil: see usualBurst

	ReturnAfter time.Duration // how long a preferred interface must have its link before a VIP returns to it; 0: see usualReturnAfter

	// MayServe says whether the lease of a claimed service lasts still. Once it has run out, the guard takes the addresses away, perhaps before the
	// daemon can call Drop: they are not put back. It must not wait. nil: it lasts until Drop.
	MayServe func(cluster.ServiceNo) bool
	OnEvent  func(Event) // called by Run, Clean and SetKnown, one at a time for each; must not block. May be nil
}

func (c *Config) setDefaults() {
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	if c.Tick == 0 {
		c.Tick = time.Second
	}
	if c.ReturnAfter == 0 {
		c.ReturnAfter = usualReturnAfter
	}
	if c.OnEvent == nil {
		c.OnEvent = func(Event) {}
	}
	if c.MayServe == nil {
		c.MayServe = func(cluster.ServiceNo) bool { return true }
	}
	if c.Burst == nil {
		c.Burst = usualBurst
	}
}

// validate checks what can be checked without looking at the machine.
func validate(addrs []Address) error {
	if len(addrs) > maxKnown {
		return fmt.Errorf("too many VIPs (%d): a node supports at most %d", len(addrs), maxKnown)
	}
	var errs []error
	seen := map[netip.Addr]cluster.ServiceNo{}
	type vmac struct {
		iface string
		mac   cluster.MAC
	}
	macs := map[vmac]cluster.ServiceNo{}
	for _, a := range addrs {
		if err := validateOne(a); err != nil {
			errs = append(errs, about(a.Prefix, err))
			continue
		}
		ip := a.Prefix.Addr()
		if other, ok := seen[ip]; ok {
			errs = append(errs, about(a.Prefix, fmt.Errorf("VIP %v appears twice in the spec (services %d and %d); remove one of them", a.Prefix, other, a.Service)))
		}
		seen[ip] = a.Service
		if a.virtual() {
			key := vmac{a.Interface, a.MAC}
			if other, ok := macs[key]; ok && other != a.Service {
				errs = append(errs, about(a.Prefix, fmt.Errorf("VIP %v: services %d and %d have the same virtual MAC %v but may run on different nodes; set a different mac in one of them",
					a.Prefix, other, a.Service, a.MAC)))
			}
			macs[key] = a.Service
		}
	}
	return errors.Join(errs...)
}

func validateOne(a Address) error {
	ip := a.Prefix.Addr()
	switch {
	case !a.Prefix.IsValid() || ip.Zone() != "":
		return fmt.Errorf("invalid VIP %q: expected an address with a prefix length, such as 10.0.0.50/24 or fd00::50/64", a.Prefix)
	case ip.Is4In6():
		return fmt.Errorf("VIP %v: write it as the IPv4 address %v", a.Prefix, ip.Unmap())
	case ip.IsUnspecified() || ip.IsLoopback() || ip.IsMulticast() || ip.IsLinkLocalUnicast():
		return fmt.Errorf("VIP %v: unspecified, loopback, multicast and link-local addresses cannot move between nodes; choose a unicast address in the nodes' network", a.Prefix)
	case len(a.Interface) > 15:
		return fmt.Errorf("VIP %v: the interface name %q is longer than 15 characters", a.Prefix, a.Interface)
	}
	if ip.Is4() && a.Prefix.Bits() < 31 && (ip == a.Prefix.Masked().Addr() || ip == broadcast(a.Prefix)) {
		return fmt.Errorf("VIP %v is the network or broadcast address; choose a host address", a.Prefix)
	}
	return validateRouting(a)
}

func broadcast(p netip.Prefix) netip.Addr {
	b := p.Addr().As4()
	for i := range b {
		if n := p.Bits() - 8*i; n < 8 {
			b[i] |= 0xff >> max(n, 0)
		}
	}
	return netip.AddrFrom4(b)
}

// A VIP is announced several times after a takeover, at these offsets, and then once in announceEvery.
var usualBurst = []time.Duration{0, 50 * time.Millisecond, 200 * time.Millisecond, 500 * time.Millisecond, time.Second, 2 * time.Second, 3 * time.Second, 5 * time.Second}

const announceEvery = time.Minute

// nextAfter is when the announcement after one at now is due, for a series that began at start. Offsets that have passed,
// because the host was stopped, are not made up for.
func (c *Config) nextAfter(start, now time.Time) time.Time {
	for _, off := range c.Burst {
		if at := start.Add(off); at.After(now) {
			return at
		}
	}
	return now.Add(announceEvery)
}
