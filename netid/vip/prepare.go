package vip

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/netid/arp"
	"github.com/hanode/hanode/netid/ndp"
)

// slot is a known VIP with everything built that its takeover needs. It is replaced, never changed; only the sequence
// numbers in its requests are written, under mu.
type slot struct {
	Address
	at              place
	err             error // it has no place on this node now
	add, del, raise []byte
	local           []byte // asks whether the kernel takes packets to it; nil for IPv4
	frames          [][]byte
	probe           []byte
	wire            *wire // nil on an interface that is not Ethernet
	macWatch        *wire // nil without a virtual MAC
	incomplete      bool  // something beside the address itself could not be made; tried again
	unset           error // what that was
	routing         []*entry
}

// place is where a VIP goes.
type place struct {
	index         int
	name          string
	mac           string // its 6 bytes
	parent        int    // the interface whose network it is; the same one unless virtual
	parentName    string
	virtual       bool
	noPrefixRoute bool
}

// SetKnown tells which VIPs the spec has, of all services, whether they are to run here or not. It makes ready what a
// takeover needs (sockets, interfaces of virtual MACs, kernel settings), and takes addresses away that are no longer
// known or that belong to a service that is not claimed. VIPs that a claimed service gained are added by Run.
//
// A list that contradicts itself is refused whole. A VIP that has no place on this node (no interface in its network) is
// kept and looked for again at each tick; it is in the error, and so are kernel settings that could not be made. That error is a *Pending: the list is in
// force all the same.
func (k *Keeper) SetKnown(addrs []Address) error {
	if err := validate(addrs); err != nil {
		return err
	}
	k.prep.Lock()
	defer k.prep.Unlock()
	if k.isClosed() {
		return errClosed
	}
	// First the list with both the old and the new, then the new addresses, then, with the old ones gone, the new list.
	now := addrsOf(addrs)
	if err := writeList(k.cfg.StateDir, append(addrsOf(k.known), now...)); err != nil {
		return err
	}
	snap, err := listAll(k.lists)
	if err != nil {
		return err
	}
	old := k.known
	k.known = slices.Clone(addrs)
	perr := k.place(&snap)
	for _, w := range k.wires {
		perr = errors.Join(perr, w.watch(now))
	}
	k.closeWires()
	cerr := k.clear(old)
	if cerr == nil {
		cerr = writeList(k.cfg.StateDir, now)
	}
	if snap, err := listAll(k.lists); err == nil {
		perr = errors.Join(perr, k.dropMacvlans(&snap, k.usedLinks()))
	}
	k.wake()
	if err := errors.Join(perr, cerr); err != nil {
		return &Pending{err}
	}
	return nil
}

// place finds each known VIP's place in the snapshot and makes its slot ready. prep is held.
func (k *Keeper) place(snap *snapshot) error {
	k.mu.Lock()
	old := k.slots
	ours := make(map[netip.Addr]cluster.ServiceNo, len(k.known))
	for _, a := range k.known {
		ours[a.Prefix.Addr()] = a.Service
	}
	k.mu.Unlock()
	mine := func(a kernelAddr) bool {
		_, ok := ours[a.prefix.Addr()]
		return ok || a.proto == Proto
	}
	snap.theirs = slices.DeleteFunc(slices.Clone(snap.addrs), mine) // each VIP looks for its network among them
	k.noteLinks(snap, time.Now())
	var errs []error
	slots := make([]*slot, 0, len(k.known))
	for _, a := range k.known {
		before := slotFor(old, a)
		at, err := k.find(snap, a, before, mine)
		switch {
		case err != nil:
			errs = append(errs, err)
			slots = append(slots, &slot{Address: a, err: err})
		case before != nil && before.err == nil && !before.incomplete && before.at == at && slices.Equal(before.Alternates, a.Alternates) && before.routingIsCurrent(snap, a):
			slots = append(slots, before)
		default:
			s, err := k.build(snap, a, at)
			if err != nil {
				errs = append(errs, err)
			}
			slots = append(slots, s)
		}
	}
	k.links = snap.links
	k.swap(slots, ours, snap.links)
	return errors.Join(errs...)
}

// slotFor returns the slot of the same VIP in a list.
func slotFor(slots []*slot, a Address) *slot {
	for _, s := range slots {
		if s.same(a) {
			return s
		}
	}
	return nil
}

// find returns where a VIP goes. It stays where it was when the network's own address is missing for now.
func (k *Keeper) find(snap *snapshot, a Address, before *slot, ours isOurs) (place, error) {
	if len(a.Alternates) > 0 {
		a.Interface = k.chooseInterface(snap, a, before, time.Now())
	}
	parent, _, err := snap.find(a, ours)
	if err != nil {
		if before == nil || before.err != nil || snap.byIndex(before.at.parent) == nil {
			return place{}, err
		}
		parent = snap.byIndex(before.at.parent)
	}
	target := parent
	if a.virtual() {
		if parent.MAC == nil {
			return place{}, fmt.Errorf("VIP %v: %s is not an Ethernet interface and cannot have a virtual MAC; use mac = \"own\"", a.Prefix, parent.Name)
		}
		if target, err = k.vmacLink(snap, parent, a); err != nil {
			return place{}, err
		}
	}
	_, routed := snap.networkOf(parent.Index, a.Prefix.Addr(), ours)
	return place{
		index: target.Index, name: target.Name, mac: string(target.MAC), parent: parent.Index, parentName: parent.Name,
		virtual: a.virtual(), noPrefixRoute: routed,
	}, nil
}

// build makes everything for a VIP at its place. The address itself can be added even if there is an error.
func (k *Keeper) build(snap *snapshot, a Address, at place) (*slot, error) {
	s := &slot{
		Address: a, at: at,
		add:   addMessage(at.index, a.Prefix, at.noPrefixRoute),
		del:   deleteRequest(at.index, a.Prefix),
		raise: linkMessage(at.index, true),

		routing: planRouting(snap, a, at),
	}
	if a.Prefix.Addr().Is6() {
		s.local = routeMessage(a.Prefix.Addr())
	}
	err := k.ns.in(func() error {
		err := setSysctls(at.name, carrierSysctls[:])
		if at.virtual {
			err = errors.Join(err, setSysctls(at.parentName, carrierSysctls[:]))
		}
		return errors.Join(err, prepareAlternates(snap, a), k.buildFrames(s))
	})
	if err != nil {
		s.incomplete, s.unset = true, fmt.Errorf("VIP %v: %w", a.Prefix, err)
		return s, s.unset
	}
	return s, nil
}

func (k *Keeper) buildFrames(s *slot) (err error) {
	if len(s.at.mac) != 6 || s.at.name == "lo" {
		return nil
	}
	mac, ip := net.HardwareAddr(s.at.mac), s.Prefix.Addr()
	if s.probe, err = probeFrame(mac, ip); err != nil {
		return err
	}
	if ip.Is4() {
		s.frames, err = arp.Announce(mac, ip)
	} else {
		s.frames = make([][]byte, 1)
		s.frames[0], err = ndp.Announce(mac, ip, forwards(s.at.name))
	}
	if err != nil {
		return err
	}
	if s.wire, err = k.wireFor(s.at, ip.Is6()); err == nil && s.at.virtual {
		s.macWatch, err = k.watchMAC(s.at)
	}
	return err
}

func probeFrame(mac net.HardwareAddr, ip netip.Addr) ([]byte, error) {
	if ip.Is4() {
		return arp.Probe(mac, ip)
	}
	return ndp.Probe(mac, ip)
}

// wireFor returns the open socket of an interface, or opens it.
func (k *Keeper) wireFor(at place, v6 bool) (*wire, error) {
	key := wireKey{index: at.index, v6: v6}
	if w := k.wires[key]; w != nil {
		return w, nil
	}
	w, err := openWire(&link{Index: at.index, Name: at.name, MAC: net.HardwareAddr(at.mac)}, v6, addrsOf(k.known))
	if err != nil {
		return nil, err
	}
	k.wires[key] = w
	return w, nil
}

// swap puts new slots in place. A claimed VIP whose place is another one, or whose
// interface came up, is announced.
func (k *Keeper) swap(slots []*slot, ours map[netip.Addr]cluster.ServiceNo, links []link) {
	state := make(map[int]link, len(links))
	for _, l := range links {
		state[l.Index] = l
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	again := map[cluster.ServiceNo]bool{}
	for _, s := range slots {
		if s.err != nil || k.tenures[s.Service] == nil {
			continue
		}
		before, known := k.state[s.at.parent]
		after := state[s.at.parent]
		if known && before.Up != after.Up {
			kind := LinkDown
			if after.Up {
				kind = LinkUp
			}
			k.news = append(k.news, Event{Kind: kind, Service: s.Service, Prefix: s.Prefix, Interface: s.at.parentName})
		}
		if old := k.slotOf(s.Prefix.Addr()); old != nil && old.err == nil && len(s.Alternates)+len(old.Alternates) > 0 && old.at.parent != s.at.parent {
			k.tenures[s.Service].moving[s.Prefix] = true
		}
		if !slices.Contains(k.slots, s) || known && after.Up && !before.Up {
			again[s.Service] = true
		}
	}
	if !slices.EqualFunc(k.slots, slots, func(a, b *slot) bool { return a.same(b.Address) }) {
		k.gen++
	}
	k.retire(func(ip netip.Addr) bool { _, ok := ours[ip]; return ok })
	k.slots, k.ours, k.state = slots, ours, state
	for svc := range again {
		k.announceAgain(svc)
	}
}

// closeWires closes the sockets that no slot uses any more. prep is held, and the slots in place are the new ones.
func (k *Keeper) closeWires() {
	k.mu.Lock()
	defer k.mu.Unlock()
	for key, w := range k.wires {
		if !slices.ContainsFunc(k.slots, func(s *slot) bool { return s.wire == w || s.macWatch == w }) {
			w.close()
			delete(k.wires, key)
		}
	}
}

// usedLinks returns the interfaces that slots are on.
func (k *Keeper) usedLinks() map[int]bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	used := map[int]bool{}
	for _, s := range k.slots {
		if s.err == nil {
			used[s.at.index] = true
		}
	}
	return used
}

func addrsOf(addrs []Address) []netip.Addr {
	out := make([]netip.Addr, 0, len(addrs))
	for _, a := range addrs {
		out = append(out, a.Prefix.Addr())
	}
	return out
}

// snapshot is what the kernel has: interfaces and addresses.
type snapshot struct {
	theirs []kernelAddr // of addrs, those that are not ours; nil: nobody has sorted them
	links  []link
	addrs  []kernelAddr
}

func (s *snapshot) byIndex(index int) *link {
	for i := range s.links {
		if s.links[i].Index == index {
			return &s.links[i]
		}
	}
	return nil
}

func (s *snapshot) byName(name string) *link {
	for i := range s.links {
		if s.links[i].Name == name {
			return &s.links[i]
		}
	}
	return nil
}

// isOurs says that an address in the kernel belongs to us: by its mark, or because it is a VIP that we know.
type isOurs func(kernelAddr) bool

// networkOf returns the longest network of an own (not ours) address of the interface that contains ip.
func (s *snapshot) networkOf(index int, ip netip.Addr, ours isOurs) (netip.Prefix, bool) {
	best, found := netip.Prefix{}, false
	addrs := s.addrs
	if s.theirs != nil {
		addrs = s.theirs
	}
	for _, a := range addrs {
		if a.link != index || ours(a) || a.prefix.IsSingleIP() || !a.prefix.Masked().Contains(ip) {
			continue
		}
		if !found || a.prefix.Bits() > best.Bits() {
			best, found = a.prefix.Masked(), true
		}
	}
	return best, found
}

// find returns the interface on which a VIP goes: the named one, else the one whose network contains it, the longest
// network first, then the lowest index. Others that fit as well are returned too.
func (s *snapshot) find(a Address, ours isOurs) (*link, []string, error) {
	if a.Interface != "" {
		if l := s.byName(a.Interface); l != nil {
			return l, nil, nil
		}
		return nil, nil, fmt.Errorf("VIP %v: this node has no interface %s; create it, or select a different one with the interface key", a.Prefix, a.Interface)
	}
	var best *link
	var fits []string
	bits := -1
	for i := range s.links {
		l := &s.links[i]
		if l.Kind == macvlanKind && l.Alias == vmacAlias {
			continue
		}
		network, ok := s.networkOf(l.Index, a.Prefix.Addr(), ours)
		if !ok {
			continue
		}
		if network.Bits() > bits {
			best, bits, fits = l, network.Bits(), nil
		}
		if network.Bits() == bits {
			fits = append(fits, l.Name)
		}
	}
	if best == nil {
		return nil, nil, fmt.Errorf("VIP %v: no interface on this node has an address in %v; add one, or select an interface with the interface key",
			a.Prefix, a.Prefix.Masked())
	}
	return best, fits, nil
}
