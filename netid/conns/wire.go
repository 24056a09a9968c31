package conns

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/netip"

	"github.com/hanode/hanode/cluster"
)

// A frame is: length of what follows u32, version u8, flags u8 (1: forget what you were told of this service), connections that have gone u16, new
// ones u16, service u32, epoch u64; then the connections: 4 or 6, VIP, port, client, port. Big endian.
const (
	frameVersion = 1
	flagWhole    = 1
	headSize     = 4 + 1 + 1 + 2 + 2 + 4 + 8
	mostEach     = 37
	perFrame     = 1024 // connections
	maxFrame     = headSize + perFrame*mostEach
)

// Update is a piece of news about the connections of one service.
type Update struct {
	Service     cluster.ServiceNo
	Epoch       cluster.Epoch
	Whole       bool // what was told before does not count any more
	Gone, Fresh Set
}

// updates says in frames what has changed since before; nil: nothing was told in this epoch.
func updates(before *Held, now Held) []Update {
	u := Update{Service: now.Service, Epoch: now.Epoch}
	if before == nil || before.Epoch != now.Epoch {
		before, u.Whole = &Held{}, true
	}
	gone, fresh := difference(before.Conns, now.Conns)
	var out []Update
	for u.Whole || len(gone)+len(fresh) > 0 {
		n := min(len(gone), perFrame)
		u.Gone, gone = gone[:n], gone[n:]
		n = min(len(fresh), perFrame-n)
		u.Fresh, fresh = fresh[:n], fresh[n:]
		out = append(out, u)
		u.Whole = false
	}
	return out
}

func (u *Update) append(b []byte) []byte {
	start := len(b)
	flags := byte(0)
	if u.Whole {
		flags = flagWhole
	}
	b = append(b, 0, 0, 0, 0, frameVersion, flags)
	b = binary.BigEndian.AppendUint16(b, uint16(len(u.Gone)))
	b = binary.BigEndian.AppendUint16(b, uint16(len(u.Fresh)))
	b = binary.BigEndian.AppendUint32(b, uint32(u.Service))
	b = binary.BigEndian.AppendUint64(b, uint64(u.Epoch))
	for _, s := range []Set{u.Gone, u.Fresh} {
		for _, c := range s {
			b = c.append(b)
		}
	}
	binary.BigEndian.PutUint32(b[start:], uint32(len(b)-start-4))
	return b
}

func (c Conn) append(b []byte) []byte {
	kind := byte(6)
	if c.VIP.Addr().Is4() {
		kind = 4
	}
	b = append(b, kind)
	for _, a := range []netip.AddrPort{c.VIP, c.Client} {
		b = append(b, a.Addr().AsSlice()...)
		b = binary.BigEndian.AppendUint16(b, a.Port())
	}
	return b
}

var errFrame = errors.New("malformed connection list")

// Read reads the next piece of news. An error ends the connection: what follows cannot be understood.
func Read(r io.Reader) (Update, error) {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return Update{}, err
	}
	n := binary.BigEndian.Uint32(head[:])
	if n < headSize-4 || n > maxFrame-4 {
		return Update{}, fmt.Errorf("%w: invalid length of %d bytes", errFrame, n)
	}
	b := make([]byte, n)
	if _, err := io.ReadFull(r, b); err != nil {
		return Update{}, err
	}
	return parse(b)
}

func parse(b []byte) (Update, error) {
	if b[0] != frameVersion {
		return Update{}, fmt.Errorf("%w: unsupported version %d (expected %d)", errFrame, b[0], frameVersion)
	}
	u := Update{Whole: b[1]&flagWhole != 0, Service: cluster.ServiceNo(binary.BigEndian.Uint32(b[6:])), Epoch: cluster.Epoch(binary.BigEndian.Uint64(b[10:]))}
	counts := [2]int{int(binary.BigEndian.Uint16(b[2:])), int(binary.BigEndian.Uint16(b[4:]))}
	b = b[headSize-4:]
	for i, into := range []*Set{&u.Gone, &u.Fresh} {
		for range counts[i] {
			c, rest, ok := cut(b)
			if !ok {
				return Update{}, fmt.Errorf("%w: truncated entry", errFrame)
			}
			*into, b = append(*into, c), rest
		}
	}
	if len(b) != 0 {
		return Update{}, fmt.Errorf("%w: %d trailing bytes", errFrame, len(b))
	}
	return u, nil
}

// cut takes one connection off b.
func cut(b []byte) (c Conn, rest []byte, ok bool) {
	if len(b) == 0 {
		return c, nil, false
	}
	size := map[byte]int{4: 4, 6: 16}[b[0]]
	if b = b[1:]; size == 0 || len(b) < 2*(size+2) {
		return c, nil, false
	}
	for _, at := range []*netip.AddrPort{&c.VIP, &c.Client} {
		addr, _ := netip.AddrFromSlice(b[:size]) // 4 or 16 bytes
		*at = netip.AddrPortFrom(addr, binary.BigEndian.Uint16(b[size:]))
		b = b[size+2:]
	}
	return c, b, true
}

// Tell writes to another node what has changed since it was told before; nil: it was told nothing on this connection.
func Tell(w io.Writer, before, now map[cluster.ServiceNo]Held) error {
	var b []byte
	for no, h := range now {
		var last *Held
		if l, ok := before[no]; ok {
			last = &l
		}
		for _, u := range updates(last, h) {
			if b = u.append(b); len(b) >= maxFrame {
				if _, err := w.Write(b); err != nil {
					return err
				}
				b = b[:0]
			}
		}
	}
	if len(b) == 0 {
		return nil
	}
	_, err := w.Write(b)
	return err
}
