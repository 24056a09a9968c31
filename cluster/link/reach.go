package link

import (
	"context"
	"errors"
	"net"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/sockets"
)

const (
	tlsAlert     = 21 // record types of RFC 8446
	tlsHandshake = 22
)

// reachMessage is a TLS record with a ClientHello that is all zeros after its version. An endpoint of any version reads all of it, and
// answers with an alert without using a key. It does not cross a path that drops TLS or full-sized packets.
var reachMessage = [5 + 0x800]byte{tlsHandshake, 3, 1, 0x08, 0x00, 1, 0x00, 0x07, 0xfc, 3, 3}

// Reach tests whether a new TCP connection carries TLS records to a member and back on the preferred path, before ctx ends.
// It is much cheaper than Dial, but does not authenticate the member.
func (m *Mesh) Reach(ctx context.Context, to cluster.NodeID) error {
	p := m.member(to)
	if p == nil {
		return ErrUnknownPeer
	}
	paths := p.preferred()
	if len(paths) == 0 {
		return ErrUnknownPeer
	}
	c, err := sockets.DialTCP(ctx, net.Dialer{LocalAddr: m.dialFrom(paths[0].own), KeepAlive: -1}, paths[0].targets()[0].String())
	if err != nil {
		return err
	}
	defer abort(c)
	defer context.AfterFunc(ctx, func() { abort(c) })()
	var answer [1]byte
	if _, err = c.Write(reachMessage[:]); err == nil {
		_, err = c.Read(answer[:])
	}
	if err == nil && answer[0] != tlsAlert {
		return errors.New("a different program is listening on that port")
	}
	return err
}
