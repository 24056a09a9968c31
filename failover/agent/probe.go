package agent

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/netip"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/base/sockets"
)

// dialTCP succeeds if somebody accepts a connection. It is closed by a reset, so that it leaves no TIME-WAIT behind.
func dialTCP(ctx context.Context, target string) (string, error) {
	conn, err := dial(ctx, "tcp", target)
	if err != nil {
		return "", err
	}
	if c, ok := conn.(*net.TCPConn); ok {
		c.SetLinger(0)
	}
	return "connected to " + conn.RemoteAddr().String(), conn.Close()
}

// dial connects, but not to itself: on one host, a connection to a port of the ephemeral range where nobody listens can
// meet itself (simultaneous open, RFC 9293 3.5).
func dial(ctx context.Context, network, target string) (net.Conn, error) {
	conn, err := sockets.Dial(ctx, net.Dialer{}, network, target)
	if err != nil {
		return nil, err
	}
	if itself(conn) {
		conn.Close()
		return nil, fmt.Errorf("nothing is listening on %s", target)
	}
	return conn, nil
}

// heartbeat succeeds if the process has reported within the timeout.
func heartbeat(spec *cluster.CheckSpec, d *Deps) (string, error) {
	if d.Heard == nil {
		return "", errors.New("the processes of this service cannot send heartbeats because it has no memory block")
	}
	last := d.Heard(spec.Target)
	if last == 0 {
		return "", fmt.Errorf("process %s has not sent a heartbeat since it started", spec.Target)
	}
	age := max(0, d.Now().Sub(last)).Round(time.Millisecond)
	if age > spec.Timeout {
		return "", fmt.Errorf("the last heartbeat from process %s was %s ago (timeout %s)", spec.Target, human.Duration(age), human.Duration(spec.Timeout))
	}
	return fmt.Sprintf("the last heartbeat from process %s was %s ago", spec.Target, human.Duration(age)), nil
}

func itself(c net.Conn) bool { return c.LocalAddr().String() == c.RemoteAddr().String() }

const (
	maxBody      = 4 << 10
	maxHeader    = 16 << 10
	maxRedirects = 5
)

var errRedirects = errors.New("more than 5 redirects")

// getHTTP succeeds if the answer to a GET is 200 to 399. A redirect is followed on the same host only; one that leads
// elsewhere is the answer. Proxies of the environment are not used. The certificate of a loopback address is not verified
// because no name fits it. Any other is.
func getHTTP(ctx context.Context, target string) (string, error) {
	u, err := url.Parse(target)
	if err != nil {
		return "", err
	}
	tr := &http.Transport{
		DialContext:            dial,
		DisableKeepAlives:      true,
		DisableCompression:     true,
		MaxResponseHeaderBytes: maxHeader,
		TLSClientConfig:        &tls.Config{InsecureSkipVerify: loopback(u.Hostname())},
	}
	defer tr.CloseIdleConnections()
	client := &http.Client{Transport: tr, CheckRedirect: func(req *http.Request, via []*http.Request) error {
		switch {
		case req.URL.Host != u.Host || req.URL.Scheme != u.Scheme:
			return http.ErrUseLastResponse
		case len(via) > maxRedirects:
			return errRedirects
		}
		return nil
	}}
	var resolving atomic.Bool // the client's error does not say at which step it timed out
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		DNSStart: func(httptrace.DNSStartInfo) { resolving.Store(true) },
		DNSDone:  func(i httptrace.DNSDoneInfo) { resolving.Store(i.Err != nil) },
	})
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, target, nil)
	if err != nil {
		return "", err
	}
	req.Header.Set("User-Agent", "hanode-check")
	resp, err := client.Do(req)
	if resolving.Load() && err != nil && ctx.Err() != nil {
		return "", &net.DNSError{Name: u.Hostname(), Err: "no response from the name server"}
	}
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxBody))
	text := resp.Status
	if b := strings.TrimSpace(string(body)); b != "" {
		text += ": " + b
	}
	switch {
	case resp.StatusCode == http.StatusTooManyRequests:
		return "", busy{errors.New(text)}
	case resp.StatusCode == http.StatusUnauthorized, resp.StatusCode == http.StatusForbidden:
		return "", refused{errors.New(text)}
	case resp.StatusCode/100 == 4 && resp.StatusCode != http.StatusRequestTimeout:
		return "", notFound{errors.New(text)}
	case resp.StatusCode < 200 || resp.StatusCode > 399:
		return "", errors.New(text)
	case err != nil:
		return text, fmt.Errorf("incomplete response: %w", err)
	case resp.TLS != nil && len(resp.TLS.VerifiedChains) > 0:
		return text, expiresSoon(resp.TLS.VerifiedChains[0][0], time.Now())
	}
	return text, nil
}

// expiresSoon warns in the last 14 days of a certificate, or in the last fifth of its lifetime if that is shorter. Automatic
// renewal usually takes place before that.
func expiresSoon(c *x509.Certificate, now time.Time) error {
	if c.NotAfter.Sub(now) > min(14*24*time.Hour, c.NotAfter.Sub(c.NotBefore)/5) {
		return nil
	}
	return warning("the server's certificate expires on " + c.NotAfter.UTC().Format("2006-01-02 at 15:04 MST") + "; renew it on every node")
}

func loopback(host string) bool {
	a, err := netip.ParseAddr(host)
	return err == nil && a.IsLoopback() || host == "localhost"
}
