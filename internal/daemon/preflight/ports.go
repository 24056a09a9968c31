package preflight

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
)

// answeredChecks warns if a program on this node already listens where a new service's check connects. That program would pass the check
// while the service fails to bind its port. A service with systemd units is exempt, because hanode takes over a running unit.
func answeredChecks(ctx context.Context, next, now *cluster.Spec, node string) (out []api.Obstacle) {
	for i := range next.Services {
		sv := &next.Services[i]
		adopts := slices.ContainsFunc(sv.Processes, func(p cluster.ProcessSpec) bool { return len(p.Start) == 0 })
		if now.Service(sv.Name) != nil || len(sv.Processes) == 0 || adopts || !slices.Contains(sv.Nodes, node) {
			continue
		}
		for _, c := range sv.Checks {
			address, ok := loopbackTarget(c.Target)
			if !ok {
				continue
			}
			if conn, err := (&net.Dialer{Timeout: 100 * time.Millisecond}).DialContext(ctx, "tcp", address.String()); err == nil {
				conn.Close()
				out = append(out, api.Obstacle{Service: sv.Name, Where: fmt.Sprintf("check %q", c.Name),
					What:   fmt.Sprintf("another program already listens on %s, so this check can succeed while the service is not running", address),
					Remedy: fmt.Sprintf("find it with ss -ltnp sport = %d, and disable it or choose another port", address.Port())})
			}
		}
	}
	return out
}

// loopbackTarget returns the address of a check's target, which is HOST:PORT or a URL, if that is on the loopback interface.
func loopbackTarget(target string) (netip.AddrPort, bool) {
	host, port, err := net.SplitHostPort(target)
	if u, invalid := url.Parse(target); invalid == nil && u.Host != "" {
		host, port, err = u.Hostname(), cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme]), nil
	}
	if host == "localhost" {
		host = "127.0.0.1"
	}
	address, invalid := netip.ParseAddrPort(net.JoinHostPort(host, port))
	return address, err == nil && invalid == nil && address.Addr().IsLoopback()
}
