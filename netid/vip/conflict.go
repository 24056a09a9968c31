package vip

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/netid/arp"
	"github.com/hanode/hanode/netid/ndp"
)

// A virtual MAC is in conflict when a frame with that source arrives that no node of this cluster sends: a VRRP advertisement, or
// an ARP or neighbour claim of an address that is not one of our VIPs. During a failover the other node claims only our VIPs, so
// it cannot cause a false alarm.
//
// The kernel delivers a broadcast or multicast frame whose source is the MAC of a private macvlan to that macvlan alone. The socket
// is therefore on the macvlan, and it is silent on a standby, where the macvlan is down.

const (
	etherTypeIPv4 = 0x0800
	protoVRRP     = 112
	protoICMPv6   = 58
)

// vrrpGroups are the multicast MACs of VRRP advertisements (RFC 9568, section 5.1). A network card drops them unless they are joined.
var vrrpGroups = [...][8]byte{{0x01, 0x00, 0x5e, 0, 0, 0x12}, {0x33, 0x33, 0, 0, 0, 0x12}}

// watchMAC opens the socket that listens for other users of a macvlan's MAC, unless it is open. prep is held.
func (k *Keeper) watchMAC(at place) (*wire, error) {
	key := wireKey{index: at.index, conflicts: true}
	if w := k.wires[key]; w != nil {
		return w, nil
	}
	l := &link{Index: at.index, Name: at.name, MAC: net.HardwareAddr(at.mac)}
	filter, err := bpf.Assemble(conflictFilter(l.MAC))
	if err != nil {
		return nil, err
	}
	w, err := openPacketSocket(l, unix.ETH_P_ALL, filter)
	if err != nil {
		return nil, err
	}
	w.parse, w.conflicts = parseConflict, true
	var joinErr error
	err = w.raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING, 1) // saves work since Linux 4.20; the filter drops them too
		for _, group := range vrrpGroups {
			join := &unix.PacketMreq{Ifindex: int32(at.index), Type: unix.PACKET_MR_MULTICAST, Alen: 6, Address: group}
			joinErr = errors.Join(joinErr, unix.SetsockoptPacketMreq(int(fd), unix.SOL_PACKET, unix.PACKET_ADD_MEMBERSHIP, join))
		}
	})
	if err = errors.Join(err, joinErr); err != nil {
		w.close()
		return nil, fmt.Errorf("cannot listen for VRRP advertisements on %s: %w", at.name, err)
	}
	k.wires[key] = w
	return w, nil
}

// conflictFilter accepts incoming ARP, VRRP and ICMPv6 frames whose source is mac.
func conflictFilter(mac net.HardwareAddr) []bpf.Instruction {
	const accept, drop = 14, 15 // positions of the last two instructions
	jump := func(at int, val uint32, ifEqual, otherwise int) bpf.Instruction {
		return bpf.JumpIf{Cond: bpf.JumpEqual, Val: val, SkipTrue: uint8(ifEqual - at - 1), SkipFalse: uint8(otherwise - at - 1)}
	}
	return []bpf.Instruction{
		0:      bpf.LoadAbsolute{Off: 8, Size: 4},
		1:      jump(1, binary.BigEndian.Uint32(mac[2:]), 2, drop),
		2:      bpf.LoadAbsolute{Off: 6, Size: 2},
		3:      jump(3, uint32(binary.BigEndian.Uint16(mac)), 4, drop),
		4:      bpf.LoadExtension{Num: bpf.ExtType},
		5:      jump(5, unix.PACKET_OUTGOING, drop, 6),
		6:      bpf.LoadAbsolute{Off: 12, Size: 2},
		7:      jump(7, arp.EtherType, accept, 8),
		8:      jump(8, etherTypeIPv4, 9, 11),
		9:      bpf.LoadAbsolute{Off: 23, Size: 1}, // IPv4 protocol
		10:     jump(10, protoVRRP, accept, drop),
		11:     bpf.LoadAbsolute{Off: 20, Size: 1}, // IPv6 next header; parseConflict checks the EtherType
		12:     jump(12, protoVRRP, accept, 13),
		13:     jump(13, protoICMPv6, accept, drop),
		accept: bpf.RetConstant{Val: 0xffff},
		drop:   bpf.RetConstant{Val: 0},
	}
}

// parseConflict returns the address that the sender of a frame has or claims.
func parseConflict(b []byte) (c claim, ok bool) {
	if len(b) < 14 {
		return claim{}, false
	}
	source := net.HardwareAddr(bytes.Clone(b[6:12]))
	switch etherType := binary.BigEndian.Uint16(b[12:]); {
	case etherType == etherTypeIPv4 && len(b) >= 34 && b[23] == protoVRRP:
		return claim{ip: netip.AddrFrom4([4]byte(b[26:30])), mac: source, vrrp: true}, true
	case etherType == ndp.EtherType && len(b) >= 54 && b[20] == protoVRRP:
		return claim{ip: netip.AddrFrom16([16]byte(b[22:38])), mac: source, vrrp: true}, true
	case etherType == ndp.EtherType:
		c.ip, _, ok = ndp.Claim(b)
	default:
		c.ip, _, ok = arp.Claim(b)
	}
	c.mac = source
	return c, ok
}

// hearConflict reports another user of the MAC of a claimed service. It does not announce the MAC again: the other user may be
// the network's gateway.
func (k *Keeper) hearConflict(c claim) {
	k.mu.Lock()
	var held *slot
	if i := slices.IndexFunc(k.slots, func(s *slot) bool {
		return s.err == nil && s.at.name == c.iface && k.tenures[s.Service] != nil
	}); i >= 0 {
		held = k.slots[i]
	}
	now := time.Now()
	_, known := k.ours[c.ip]
	ours := known || now.Sub(k.retired[c.ip]) < retiredFor
	say := held != nil && (c.vrrp || !ours) && k.limiter.allow(now, "conflict "+c.iface)
	k.mu.Unlock()
	if say {
		k.tell(Event{Kind: MACConflict, Service: held.Service, Prefix: held.Prefix, Interface: held.at.parentName, MAC: c.mac, Other: c.ip, VRRP: c.vrrp})
	}
}

// retiredFor is how long a VIP that was removed from the spec still counts as ours. Another node may apply the spec later.
const retiredFor = time.Minute

// retire notes the VIPs that are about to leave k.ours. mu is held.
func (k *Keeper) retire(stays func(netip.Addr) bool) {
	now := time.Now()
	for ip, since := range k.retired {
		if now.Sub(since) >= retiredFor {
			delete(k.retired, ip)
		}
	}
	for ip := range k.ours {
		if !stays(ip) {
			k.retired[ip] = now
		}
	}
}
