package conns

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"
)

// rounds are when each client is told, from the begin. Linux answers an acknowledgement that is out of its window at most every 500 ms for a connection
// (tcp_invalid_ratelimit). Its last answer may have gone to a probe of the dead active just before, or to the dead host, so one round must come that much later than
// the first; those between shorten the wait, and make up for what was lost. Most come just after an announcement of the VIP.
var rounds = []time.Duration{0, 60 * time.Millisecond, 210 * time.Millisecond, 350 * time.Millisecond, 520 * time.Millisecond, 1040 * time.Millisecond}

// At most slice segments are sent at once, then there is a pause: about 25,000 a second.
const (
	slice = 64
	pause = 2 * time.Millisecond
)

// Tickle tells the clients that their connections are gone, several times in a second, and returns after the last; ctx ends it earlier. After the first
// round it calls told with the number of those to whom something was sent. The error is the first of a socket; the others were told all the same.
func Tickle(ctx context.Context, clients Set, told func(int)) error {
	from := senders{}
	defer from.close()
	began := time.Now()
	var first error
	for i, at := range rounds {
		if !wait(ctx, at-time.Since(began)) {
			break
		}
		n := 0
		for k, c := range clients {
			if k%slice == slice-1 && !wait(ctx, pause) {
				break
			}
			if err := from.send(c, i); err != nil {
				if first == nil {
					first = fmt.Errorf("cannot notify client %v that its connection to %v was lost: %w", c.Client, c.VIP, err)
				}
				continue
			}
			n++
		}
		if i == 0 {
			told(n)
		}
	}
	return first
}

func wait(ctx context.Context, d time.Duration) bool {
	if d <= 0 {
		return ctx.Err() == nil
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// senders has a raw socket for each VIP. It is bound to it, so that rules that route by source hold; one of IPPROTO_RAW receives nothing (raw(7)).
type senders map[netip.Addr]int

func (s senders) close() {
	for _, fd := range s {
		unix.Close(fd)
	}
}

func (s senders) send(c Conn, round int) error {
	fd, ok := s[c.VIP.Addr()]
	if !ok {
		var err error
		if fd, err = openSender(c.VIP.Addr()); err != nil {
			return err
		}
		s[c.VIP.Addr()] = fd
	}
	err := unix.Sendto(fd, segment(c, round), unix.MSG_DONTWAIT, sockaddr(c.Client.Addr()))
	if errors.Is(err, unix.EINTR) {
		err = unix.Sendto(fd, segment(c, round), unix.MSG_DONTWAIT, sockaddr(c.Client.Addr()))
	}
	return err
}

func openSender(vip netip.Addr) (int, error) {
	family := unix.AF_INET6
	if vip.Is4() {
		family = unix.AF_INET
	}
	fd, err := unix.Socket(family, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_RAW)
	if err != nil {
		return -1, fmt.Errorf("cannot open a raw socket: %w", err)
	}
	level, freebind := unix.SOL_IPV6, unix.IPV6_FREEBIND // an IPv6 address can be bound only some time after it was added
	if vip.Is4() {
		level, freebind = unix.SOL_IP, unix.IP_FREEBIND
	}
	if err = unix.SetsockoptInt(fd, level, freebind, 1); err == nil {
		err = unix.Bind(fd, sockaddr(vip))
	}
	if err != nil {
		unix.Close(fd)
		return -1, fmt.Errorf("cannot bind a raw socket to %v: %w", vip, err)
	}
	return fd, nil
}

func sockaddr(a netip.Addr) unix.Sockaddr {
	if a.Is4() {
		return &unix.SockaddrInet4{Addr: a.As4()}
	}
	return &unix.SockaddrInet6{Addr: a.As16()}
}

const (
	tcpSize   = 32 // with the timestamps
	flagACK   = 0x10
	hopLimit  = 64
	dontSplit = 0x4000 // of an IPv4 header
)

// segment is a bare acknowledgement from the VIP to the client, with its IP header (RFC 791, 8200, 9293). Its sequence number is out of the client's window, whatever that is,
// in one round of two: a window has at most 2^30 bytes. So is its timestamp newer than the client's last in one of two; a client
// that was promised timestamps may ignore what has none or an old one (RFC 7323 sections 3.2 and 5.3), Linux answers to all of them.
func segment(c Conn, round int) []byte {
	odd := uint32(round&1) << 31
	from, to := c.VIP.Addr().AsSlice(), c.Client.Addr().AsSlice()
	var b []byte
	if c.VIP.Addr().Is4() {
		b = append(b, 0x45, 0, 0, 20+tcpSize, 0, 0)
		b = binary.BigEndian.AppendUint16(b, dontSplit)
		b = append(b, hopLimit, unix.IPPROTO_TCP, 0, 0) // the kernel sums it up
	} else {
		b = append(b, 0x60, 0, 0, 0, 0, tcpSize, unix.IPPROTO_TCP, hopLimit)
	}
	b = append(append(b, from...), to...)
	head := len(b)
	b = binary.BigEndian.AppendUint16(b, c.VIP.Port())
	b = binary.BigEndian.AppendUint16(b, c.Client.Port())
	b = binary.BigEndian.AppendUint32(b, odd)
	b = append(b, 0, 0, 0, 0, tcpSize/4<<4, flagACK, 4, 0, 0, 0, 0, 0)
	b = append(b, 1, 1, 8, 10) // no operation, twice; timestamps
	b = binary.BigEndian.AppendUint32(b, odd)
	b = append(b, 0, 0, 0, 0)
	binary.BigEndian.PutUint16(b[head+16:], checksum(from, to, b[head:]))
	return b
}

// checksum is TCP's, over the pseudo header too (RFC 9293 section 3.1). All lengths are even.
func checksum(from, to, tcp []byte) uint16 {
	sum := uint32(unix.IPPROTO_TCP + len(tcp))
	for _, part := range [][]byte{from, to, tcp} {
		for i := 0; i < len(part); i += 2 {
			sum += uint32(binary.BigEndian.Uint16(part[i:]))
		}
	}
	for sum > 0xffff {
		sum = sum>>16 + sum&0xffff
	}
	return ^uint16(sum)
}
