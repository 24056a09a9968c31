package agent

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/textproto"
	"os"
	"os/user"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/miekg/dns"
	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/remedy"
	"github.com/hanode/hanode/internal/base/sockets"
)

// NeedsVIP applies remedy.NeedsVIP to the addresses of this node.
func NeedsVIP(sv *cluster.ServiceSpec, k *cluster.CheckSpec) bool {
	addrs, err := net.InterfaceAddrs()
	var local []netip.Prefix
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			local = append(local, p)
		}
	}
	return err == nil && remedy.NeedsVIP(sv, k, local)
}

// pingHost succeeds if an address answers an echo request (RFC 792, RFC 4443) that carries a word of its own.
func pingHost(ctx context.Context, target string) (string, error) {
	addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", target)
	if err != nil {
		return "", errors.New(err.Error()) // a fault of the network, which is what a ping tests
	}
	addr := addrs[0].Unmap()
	if n, ok := sockets.Simulated().(sockets.Pinger); ok {
		return "", n.Ping(ctx, addr)
	}
	network, from, echo, reply, proto := "ip4:icmp", "0.0.0.0", icmp.Type(ipv4.ICMPTypeEcho), icmp.Type(ipv4.ICMPTypeEchoReply), 1
	if addr.Is6() {
		network, from, echo, reply, proto = "ip6:ipv6-icmp", "::", ipv6.ICMPTypeEchoRequest, ipv6.ICMPTypeEchoReply, 58
	}
	c, err := icmp.ListenPacket(network, from)
	if err != nil {
		return "", cannotRun{fmt.Errorf("cannot send an echo request: %w", err)}
	}
	defer c.Close()
	stop := context.AfterFunc(ctx, func() { c.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	word := make([]byte, 16)
	rand.Read(word)
	request, err := (&icmp.Message{Type: echo, Body: &icmp.Echo{ID: int(word[0]) | int(word[1])<<8, Seq: 1, Data: word}}).Marshal(nil)
	if err != nil {
		return "", err
	}
	if _, err := c.WriteTo(request, &net.IPAddr{IP: addr.AsSlice(), Zone: addr.Zone()}); err != nil {
		return "", err
	}
	buf := make([]byte, 1500)
	for {
		n, peer, err := c.ReadFrom(buf)
		if err != nil {
			return "", err
		}
		m, err := icmp.ParseMessage(proto, buf[:n])
		if err != nil || m.Type != reply {
			continue // others' packets arrive here, too
		}
		if e, ok := m.Body.(*icmp.Echo); ok && string(e.Data) == string(word) {
			return "reply from " + peer.String(), nil
		}
	}
}

// askDNS succeeds if a server answers for a name without an error. target is name@server:port.
func askDNS(ctx context.Context, target string) (string, error) {
	name, server, _ := strings.Cut(target, "@")
	q := new(dns.Msg).SetQuestion(dns.Fqdn(name), dns.TypeA)
	var c dns.Client
	if deadline, ok := ctx.Deadline(); ok {
		c.Timeout = time.Until(deadline) // without it the library gives up after 2 s
	}
	a, _, err := c.ExchangeContext(ctx, q, server)
	if err != nil {
		return "", err
	}
	if a.Rcode != dns.RcodeSuccess {
		err := fmt.Errorf("%s returned %s for %s", server, dns.RcodeToString[a.Rcode], name)
		switch a.Rcode {
		case dns.RcodeRefused:
			return "", refused{err}
		case dns.RcodeNameError:
			return "", notFound{err}
		}
		return "", err
	}
	return fmt.Sprintf("%s resolved %s (%d records)", server, name, len(a.Answer)), nil
}

// greetSMTP succeeds if a mail server greets with 220 (RFC 5321 section 3.1).
func greetSMTP(ctx context.Context, target string) (string, error) {
	conn, err := dial(ctx, "tcp", target)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { conn.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	c := textproto.NewConn(conn)
	_, text, err := c.ReadResponse(220)
	if err != nil {
		return "", err
	}
	if _, err := c.Cmd("QUIT"); err == nil {
		_, _, _ = c.ReadResponse(221) // a server that is left without a word writes that into its log
	}
	return "greets: " + text, nil
}

// queryPostgres succeeds if the server answers a query. On a Unix socket it connects as the user of the machine whom the string names, as the
// server's usual rules for local connections (peer) demand.
func queryPostgres(ctx context.Context, target string) (string, error) {
	cfg, err := pgconn.ParseConfig(target)
	if err != nil {
		return "", cannotRun{err} // a file that it names is unreadable
	}
	cfg.RuntimeParams["application_name"] = "hanode-check"
	cfg.DialFunc = dialLocallyAs(cfg.User, cfg.DialFunc)
	c, err := pgconn.ConnectConfig(ctx, cfg)
	if err != nil {
		return "", connectError{err}
	}
	defer c.Close(ctx)
	if _, err := c.Exec(ctx, "select 1").ReadAll(); err != nil {
		return "", err
	}
	return "PostgreSQL " + c.ParameterStatus("server_version") + " is responding", nil
}

// connectError reduces an error of pgconn to its cause, because the status shows only the start of one line. The original
// has a heading, and then a line for each attempt: for each address, with and without TLS.
type connectError struct{ error }

func (e connectError) Unwrap() error { return e.error }

func (e connectError) Error() string {
	if reply, ok := errors.AsType[*pgconn.PgError](e.error); ok {
		return reply.Error()
	}
	attempts := []error{cmp.Or(errors.Unwrap(e.error), e.error)}
	var joined interface{ Unwrap() []error }
	if errors.As(e.error, &joined) {
		attempts = joined.Unwrap()
	}
	var causes []string
	for _, err := range slices.Backward(attempts) { // the final failure comes first
		if op, ok := errors.AsType[*net.OpError](err); ok {
			err = op
		}
		causes = append(causes, err.Error())
	}
	return strings.Join(slices.Compact(causes), "; ")
}

type dialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// dialLocallyAs returns a dialer that connects to Unix sockets as the named user, if this machine has one and the daemon is root.
func dialLocallyAs(name string, plain dialFunc) dialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		if network == "unix" && os.Geteuid() == 0 {
			if u, err := user.Lookup(name); err == nil {
				return dialAs(ctx, u, addr)
			}
		}
		return plain(ctx, network, addr)
	}
}
