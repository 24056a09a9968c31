package alive

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"
)

// A client that sends while its connection moves sends to nobody, and tries again only after 200 ms, 600 ms and so on (RFC 6298). One that was told that there is no room keeps
// what it has, and sends it in the moment in which it hears that there is room again.

// hushTime is how long what the client had sent before it heard that there is no room may still be under way.
const hushTime = time.Millisecond

// say sends the client an acknowledgement of everything so far, with the present window or with none. The kernel has no call for that. One that is lost costs time only.
func (s *state) say(fd int, window bool) error {
	stamp, err := unix.GetsockoptInt(fd, unix.SOL_TCP, unix.TCP_TIMESTAMP)
	if err != nil {
		return err
	}
	room := uint16(0)
	if window {
		room = uint16(min(s.Window[3]>>s.RecvScale, 1<<16-1))
	}
	raw, err := bound(s.local.Addr(), unix.SOCK_RAW, unix.IPPROTO_TCP, true)
	if err != nil {
		return fmt.Errorf("cannot open a raw socket on %v (requires CAP_NET_RAW): %w", s.local.Addr(), err)
	}
	defer unix.Close(raw)
	return unix.Sendto(raw, s.acknowledgement(room, uint32(stamp)), unix.MSG_DONTWAIT, sockaddr(netip.AddrPortFrom(s.remote.Addr(), 0)))
}

// acknowledgement is a TCP header with its options (RFC 9293 section 3.1, RFC 7323 section 3.2).
func (s *state) acknowledgement(room uint16, stamp uint32) []byte {
	const ack = 0x10
	b := binary.BigEndian.AppendUint16(nil, s.local.Port())
	b = binary.BigEndian.AppendUint16(b, s.remote.Port())
	b = binary.BigEndian.AppendUint32(b, s.SendEnd-s.Unsent)
	b = binary.BigEndian.AppendUint32(b, s.RecvEnd)
	b = binary.BigEndian.AppendUint16(append(b, 5<<4, ack), room)
	b = append(b, 0, 0, 0, 0)
	if s.Options&optTimestamps != 0 {
		b[12] = 8 << 4
		b = binary.BigEndian.AppendUint32(append(b, 1, 1, kindTimestamps, 10), stamp)
		b = append(b, 0, 0, 0, 0)
	}
	sum := uint32(unix.IPPROTO_TCP + len(b))
	for _, part := range [][]byte{s.local.Addr().AsSlice(), s.remote.Addr().AsSlice(), b} {
		for i := 0; i < len(part); i += 2 {
			sum += uint32(binary.BigEndian.Uint16(part[i:]))
		}
	}
	for sum > 0xffff {
		sum = sum>>16 + sum&0xffff
	}
	binary.BigEndian.PutUint16(b[16:], ^uint16(sum))
	return b
}

// bound opens a socket on an address, which must be here unless foreign.
func bound(a netip.Addr, kind, protocol int, foreign bool) (int, error) {
	family, level, transparent := familyOf(a)
	fd, err := unix.Socket(family, kind|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, protocol)
	if err != nil {
		return -1, err
	}
	if foreign {
		err = unix.SetsockoptInt(fd, level, transparent, 1)
	}
	if err == nil {
		err = unix.Bind(fd, sockaddr(netip.AddrPortFrom(a, 0)))
	}
	if err != nil {
		unix.Close(fd)
		return -1, err
	}
	return fd, nil
}

// arrivalTime bounds the wait for an address: a takeover has it here within milliseconds after the application has heard that it is active.
const arrivalTime = 5 * time.Second

// arrived waits until this host has an address and its network has heard of it: until then the client would answer to the old one.
func arrived(a netip.Addr) error {
	for end := time.Now().Add(arrivalTime); ; time.Sleep(time.Millisecond) {
		fd, err := bound(a, unix.SOCK_DGRAM, 0, false)
		if err == nil {
			unix.Close(fd)
			time.Sleep(time.Millisecond) // it is announced right after it was added
			return nil
		}
		if !errors.Is(err, unix.EADDRNOTAVAIL) || time.Now().After(end) {
			return fmt.Errorf("address %v is not configured on this host: %w", a, err)
		}
	}
}
