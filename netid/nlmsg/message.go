// Package nlmsg writes and reads the kernel's netlink messages (netlink(7)), and carries them over a socket. Messages can be built long before they are sent: a takeover
// and the end of a lease have no time for that.
//
// It knows how messages are laid out, and interfaces, because all of netid needs them; what else a message means, its user knows. Nothing that the kernel, or anybody
// else, says makes it panic or read beyond what was said.
package nlmsg

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// New begins a request. Its sequence number is set when it is sent.
func New(typ, flags uint16) []byte {
	b := make([]byte, 4, 128)
	b = binary.NativeEndian.AppendUint16(b, typ)
	b = binary.NativeEndian.AppendUint16(b, flags|unix.NLM_F_REQUEST)
	return append(b, 0, 0, 0, 0, 0, 0, 0, 0) // sequence number; port 0: the kernel
}

// Finish ends it.
func Finish(b []byte) []byte {
	binary.NativeEndian.PutUint32(b, uint32(len(b)))
	return b
}

// Attr adds an attribute.
func Attr(b []byte, typ uint16, value []byte) []byte {
	b = binary.NativeEndian.AppendUint16(b, uint16(4+len(value)))
	b = binary.NativeEndian.AppendUint16(b, typ)
	b = append(b, value...)
	for len(b)%4 != 0 {
		b = append(b, 0)
	}
	return b
}

// Attr32 adds one that is a number.
func Attr32(b []byte, typ uint16, v uint32) []byte {
	return Attr(b, typ, binary.NativeEndian.AppendUint32(nil, v))
}

// Attrs calls fn for each attribute of b, and stops at one whose length is wrong.
func Attrs(b []byte, fn func(typ uint16, value []byte)) {
	for len(b) >= 4 {
		n := int(binary.NativeEndian.Uint16(b))
		if n < 4 || n > len(b) {
			return
		}
		fn(binary.NativeEndian.Uint16(b[2:])&^(unix.NLA_F_NESTED|unix.NLA_F_NET_BYTEORDER), b[4:n])
		b = b[min((n+3)&^3, len(b)):]
	}
}

// Each calls fn for each message of a datagram.
func Each(b []byte, fn func(typ, flags uint16, seq uint32, body []byte)) {
	for len(b) >= unix.SizeofNlMsghdr {
		n := int(binary.NativeEndian.Uint32(b))
		if n < unix.SizeofNlMsghdr || n > len(b) {
			return
		}
		fn(binary.NativeEndian.Uint16(b[4:]), binary.NativeEndian.Uint16(b[6:]), binary.NativeEndian.Uint32(b[8:]), b[unix.SizeofNlMsghdr:n])
		b = b[min((n+3)&^3, len(b)):]
	}
}

// AckError is what an NLMSG_ERROR says; nil for an acknowledgement.
func AckError(flags uint16, body []byte) error {
	if len(body) < 4 {
		return errors.New("truncated response from the kernel")
	}
	code := int32(binary.NativeEndian.Uint32(body))
	if code == 0 {
		return nil
	}
	err := error(unix.Errno(-code))
	const ackTLVs, attrMsg = 0x200, 1 // NLM_F_ACK_TLVS, NLMSGERR_ATTR_MSG
	if flags&ackTLVs != 0 && flags&0x100 != 0 && len(body) >= 4+unix.SizeofNlMsghdr {
		Attrs(body[4+unix.SizeofNlMsghdr:], func(typ uint16, value []byte) {
			if typ == attrMsg && len(value) > 1 {
				err = fmt.Errorf("%w: %s", err, value[:len(value)-1])
			}
		})
	}
	return err
}

// Link is an interface as the kernel reports it.
type Link struct {
	Index  int
	Name   string
	Type   uint16 // of its hardware: unix.ARPHRD_ETHER, …
	Kind   string // "macvlan", "veth", ...; "" for hardware
	Alias  string
	MAC    net.HardwareAddr // nil unless Ethernet
	Parent int              // of a macvlan or VLAN
	Admin  bool             // set up by the administrator
	Up     bool             // and it has a carrier
}

// Links lists all interfaces of the namespace, by their numbers.
func (s *Socket) Links() (out []Link, err error) {
	const skipStats = 1 << 3 // RTEXT_FILTER_SKIP_STATS, linux/rtnetlink.h
	b := append(New(unix.RTM_GETLINK, unix.NLM_F_DUMP), make([]byte, unix.SizeofIfInfomsg)...)
	err = s.Dump(Finish(Attr32(b, unix.IFLA_EXT_MASK, skipStats)), unix.RTM_NEWLINK, func() { out = nil }, func(b []byte) {
		if l, ok := ParseLink(b); ok {
			out = append(out, l)
		}
	})
	if err != nil {
		return nil, fmt.Errorf("cannot list the interfaces: %w", err)
	}
	slices.SortFunc(out, func(a, b Link) int { return a.Index - b.Index })
	return out, nil
}

// ParseLink reads the body of RTM_NEWLINK.
func ParseLink(b []byte) (Link, bool) {
	if len(b) < unix.SizeofIfInfomsg || b[0] != unix.AF_UNSPEC {
		return Link{}, false
	}
	flags := binary.NativeEndian.Uint32(b[8:])
	l := Link{
		Index: int(int32(binary.NativeEndian.Uint32(b[4:]))),
		Type:  binary.NativeEndian.Uint16(b[2:]),
		Admin: flags&unix.IFF_UP != 0,
		Up:    flags&unix.IFF_UP != 0 && flags&unix.IFF_LOWER_UP != 0,
	}
	Attrs(b[unix.SizeofIfInfomsg:], func(typ uint16, data []byte) {
		switch {
		case typ == unix.IFLA_IFNAME:
			l.Name = strings.TrimRight(string(data), "\x00")
		case typ == unix.IFLA_IFALIAS:
			l.Alias = strings.TrimRight(string(data), "\x00")
		case typ == unix.IFLA_ADDRESS && l.Type == unix.ARPHRD_ETHER && len(data) == 6:
			l.MAC = append(net.HardwareAddr(nil), data...)
		case typ == unix.IFLA_LINK && len(data) >= 4:
			l.Parent = int(int32(binary.NativeEndian.Uint32(data)))
		case typ == unix.IFLA_LINKINFO:
			Attrs(data, func(typ uint16, data []byte) {
				if typ == unix.IFLA_INFO_KIND {
					l.Kind = strings.TrimRight(string(data), "\x00")
				}
			})
		}
	})
	return l, l.Index > 0 && l.Name != ""
}
