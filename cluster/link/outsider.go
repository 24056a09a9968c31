package link

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/hanode/hanode/internal/base/sockets"
)

// Outsider is somebody who is no member and has a certificate of the cluster: a remote operator.
type Outsider struct {
	ClusterID   string
	Certificate tls.Certificate
	Verify      func(chain []*x509.Certificate) error // of the member that answers
}

// outsideTime bounds the connection to one address, with TLS.
const outsideTime = 3 * time.Second

// outsideStagger is the head start of an address over the next one (RFC 8305). Behind NAT, some of a member's addresses never answer.
const outsideStagger = 300 * time.Millisecond

// Dial connects to the first of the addresses at which a member takes the channel from this outsider. The member's listener of that channel decides
// whom it allows.
func (o Outsider) Dial(ctx context.Context, addrs []netip.AddrPort, ch Channel) (net.Conn, error) {
	type result struct {
		conn net.Conn
		addr netip.AddrPort
		err  error
	}
	ctx, cancel := context.WithCancel(ctx)
	results, running := make(chan result), 0
	defer func() {
		cancel()
		for ; running > 0; running-- {
			if r := <-results; r.err == nil {
				r.conn.Close()
			}
		}
	}()
	errs := []error{errors.New("no member responded")}
	for len(addrs)+running > 0 {
		var next <-chan time.Time
		if len(addrs) > 0 {
			addr := addrs[0]
			addrs, next = addrs[1:], time.After(outsideStagger)
			running++
			go func() {
				c, err := o.dialAt(ctx, addr, ch)
				results <- result{c, addr, err}
			}()
		}
		select {
		case <-next:
		case r := <-results:
			running--
			var refused *RefusedError
			if r.err == nil || ctx.Err() != nil || errors.As(r.err, &refused) && refused.Code == codeNotAllowed { // the others would say the same
				return r.conn, r.err
			}
			errs = append(errs, fmt.Errorf("%v: %w", r.addr, r.err))
		}
	}
	return nil, errors.Join(errs...)
}

func (o Outsider) dialAt(ctx context.Context, addr netip.AddrPort, ch Channel) (conn net.Conn, err error) {
	ctx, cancel := context.WithTimeout(ctx, outsideTime)
	defer cancel()
	raw, err := sockets.DialTCP(ctx, net.Dialer{}, addr.String())
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { raw.SetDeadline(time.Unix(1, 0)) })
	defer func() {
		if !stop() && err == nil {
			err = context.Cause(ctx)
		}
		if err != nil {
			raw.Close()
			conn = nil
		}
	}()
	c := tls.Client(raw, &tls.Config{
		MinVersion: tls.VersionTLS13, ServerName: o.ClusterID, Certificates: []tls.Certificate{o.Certificate}, NextProtos: []string{string(ch)},
		InsecureSkipVerify: true, // names are URIs: verified by VerifyConnection
		VerifyConnection:   func(s tls.ConnectionState) error { return o.Verify(s.PeerCertificates) },
	})
	if err := c.HandshakeContext(ctx); err != nil {
		return nil, explainAlert(err, o.ClusterID)
	}
	h := hello{MinVersion: minVersion, MaxVersion: maxVersion}
	rand.Read(h.Run[:])
	var a answer
	if err := writeMessage(c, h, maxHello); err != nil {
		return nil, err
	}
	if err := readMessage(c, &a, maxHello); err != nil {
		return nil, err
	}
	if a.Code != "" {
		return nil, &RefusedError{a.Code, a.Text}
	}
	return c, nil
}
