package link

import (
	"context"
	"errors"
	"net"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/sockets"
)

// reachMessage is a probe that no endpoint expects, so an endpoint of any version reads its start and closes the connection.
// It is as large as a TLS handshake message, and so does not cross a path that drops full-sized packets.
var reachMessage = [2048]byte{classProbe}

// Reach tests whether a new TCP connection carries data to a member on the preferred path, before ctx ends.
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
	if _, err = c.Write(reachMessage[:]); err == nil {
		_, err = c.Read(make([]byte, 1))
	}
	if err == nil {
		return errors.New("a different program is listening on that port")
	}
	return ctx.Err() // otherwise, the peer has closed the connection
}
