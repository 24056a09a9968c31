package vip

import (
	"encoding/binary"
	"fmt"
	"net/netip"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/netid/nlmsg"
)

// The rtnetlink messages that this package needs. The library at hand does not know IFA_PROTO. See rtnetlink(7), linux/if_addr.h.

const (
	ifaProto = 11 // IFA_PROTO, linux/if_addr.h
	forever  = 0xffffffff
)

// link is an interface as the kernel reports it.
type link = nlmsg.Link

// kernelAddr is an address as the kernel reports it.
type kernelAddr struct {
	link   int
	prefix netip.Prefix
	flags  uint32
	proto  uint8
	valid  uint32 // seconds that it still lives, or forever
}

// addMessage is the request that adds the address, or renews the one that is there.
func addMessage(ifindex int, p netip.Prefix, noPrefixRoute bool) []byte {
	b := addrHeader(unix.RTM_NEWADDR, unix.NLM_F_ACK|unix.NLM_F_CREATE|unix.NLM_F_REPLACE, ifindex, p)
	flags, preferred := uint32(0), uint32(forever)
	if noPrefixRoute {
		flags |= unix.IFA_F_NOPREFIXROUTE
	}
	if p.Addr().Is6() {
		flags |= unix.IFA_F_NODAD
		preferred = 0
	}
	b = nlmsg.Attr32(b, unix.IFA_FLAGS, flags)
	b = nlmsg.Attr(b, ifaProto, []byte{Proto})
	var ci [16]byte
	binary.NativeEndian.PutUint32(ci[0:], preferred)
	binary.NativeEndian.PutUint32(ci[4:], forever)
	return nlmsg.Finish(nlmsg.Attr(b, unix.IFA_CACHEINFO, ci[:]))
}

// DeleteMessage is the RTM_DELADDR request that takes the address from the interface: the bytes to send, as they are, on
// a NETLINK_ROUTE socket of the network namespace. It asks for no answer, so that a process that must not allocate or
// wait (the guard) can send it and be done; the address is gone when send(2) returns. The kernel answers only a refusal,
// and that is harmless: EADDRNOTAVAIL means that it was gone already.
func DeleteMessage(ifindex int, p netip.Prefix) []byte {
	return nlmsg.Finish(addrHeader(unix.RTM_DELADDR, 0, ifindex, p))
}

// deleteRequest is DeleteMessage with an answer.
func deleteRequest(ifindex int, p netip.Prefix) []byte {
	return nlmsg.Finish(addrHeader(unix.RTM_DELADDR, unix.NLM_F_ACK, ifindex, p))
}

func addrHeader(typ, flags uint16, ifindex int, p netip.Prefix) []byte {
	family := byte(unix.AF_INET)
	if p.Addr().Is6() {
		family = unix.AF_INET6
	}
	b := nlmsg.New(typ, flags)
	b = append(b, family, byte(p.Bits()), 0, unix.RT_SCOPE_UNIVERSE)
	b = binary.NativeEndian.AppendUint32(b, uint32(ifindex))
	ip := p.Addr().AsSlice()
	b = nlmsg.Attr(b, unix.IFA_LOCAL, ip)
	return nlmsg.Attr(b, unix.IFA_ADDRESS, ip)
}

// linkMessage sets an interface up or down.
func linkMessage(ifindex int, up bool) []byte {
	var flags uint32
	if up {
		flags = unix.IFF_UP
	}
	b := nlmsg.New(unix.RTM_NEWLINK, unix.NLM_F_ACK)
	b = append(b, unix.AF_UNSPEC, 0, 0, 0)
	b = binary.NativeEndian.AppendUint32(b, uint32(ifindex))
	b = binary.NativeEndian.AppendUint32(b, flags)
	b = binary.NativeEndian.AppendUint32(b, unix.IFF_UP)
	return nlmsg.Finish(b)
}

// routeMessage asks for the route to an IPv6 address.
func routeMessage(ip netip.Addr) []byte {
	b := append(nlmsg.New(unix.RTM_GETROUTE, 0), unix.AF_INET6, 128)
	b = append(b, make([]byte, unix.SizeofRtMsg-2)...)
	return nlmsg.Finish(nlmsg.Attr(b, unix.RTA_DST, ip.AsSlice()))
}

// routeType is the type of the route that a routeMessage asks for: unix.RTN_LOCAL once the kernel takes packets to it.
func routeType(s *nlmsg.Socket, req []byte) (typ uint8, err error) {
	err = s.Ask(req, func(t, flags uint16, body []byte) (bool, error) {
		switch {
		case t == unix.NLMSG_ERROR:
			return true, nlmsg.AckError(flags, body)
		case t == unix.RTM_NEWROUTE && len(body) >= unix.SizeofRtMsg:
			typ = body[7]
			return true, nil
		}
		return false, nil
	})
	return typ, err
}

// listAll reads all interfaces and addresses of the namespace.
func listAll(s *nlmsg.Socket) (snap snapshot, err error) {
	if snap.links, err = s.Links(); err != nil {
		return snap, err
	}
	return snap, snap.listAddrs(s)
}

func (s *snapshot) listAddrs(from *nlmsg.Socket) error {
	b := append(nlmsg.New(unix.RTM_GETADDR, unix.NLM_F_DUMP), make([]byte, unix.SizeofIfAddrmsg)...)
	err := from.Dump(nlmsg.Finish(b), unix.RTM_NEWADDR, func() { s.addrs = nil }, func(b []byte) {
		if a, ok := parseAddr(b); ok {
			s.addrs = append(s.addrs, a)
		}
	})
	if err != nil {
		return fmt.Errorf("cannot list the addresses: %w", err)
	}
	return nil
}

// parseAddr reads the body of RTM_NEWADDR.
func parseAddr(b []byte) (kernelAddr, bool) {
	if len(b) < unix.SizeofIfAddrmsg {
		return kernelAddr{}, false
	}
	a := kernelAddr{link: int(binary.NativeEndian.Uint32(b[4:])), flags: uint32(b[2]), valid: forever}
	var local, remote netip.Addr
	nlmsg.Attrs(b[unix.SizeofIfAddrmsg:], func(typ uint16, data []byte) {
		switch {
		case typ == unix.IFA_LOCAL:
			local, _ = netip.AddrFromSlice(data)
		case typ == unix.IFA_ADDRESS:
			remote, _ = netip.AddrFromSlice(data)
		case typ == unix.IFA_FLAGS && len(data) >= 4:
			a.flags = binary.NativeEndian.Uint32(data)
		case typ == unix.IFA_CACHEINFO && len(data) >= 8:
			a.valid = binary.NativeEndian.Uint32(data[4:])
		case typ == ifaProto && len(data) >= 1:
			a.proto = data[0]
		}
	})
	if !local.IsValid() { // IPv6 sends only IFA_ADDRESS unless there is a peer
		local = remote
	}
	a.prefix = netip.PrefixFrom(local, int(b[1]))
	return a, a.prefix.IsValid()
}
