package lab

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/miekg/dns"
	"github.com/vishvananda/netlink"

	"github.com/hanode/hanode/internal/sandbox/daemons"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
	serviceclient "github.com/hanode/hanode/netid/client"
)

const (
	loopbackVIP = "192.0.2.10"
	healthPort  = ":9744"
)

// withHealth are the words before a daemon's argv that give it the page for load balancers.
func withHealth(string) []string {
	return []string{"/bin/sh", "-c", `case "$0" in */hanode) set -- "$@" --health 0.0.0.0` + healthPort + `;; esac; exec "$0" "$@"`}
}

// outsider is a host of the lab from which a test asks what clients ask.
type outsider struct {
	*testing.T
	*world.Host
}

// runs starts what a function of package daemons has prepared.
func (o outsider) runs(argv []string, err error) int {
	o.Helper()
	must(o.T, err)
	log := filepath.Base(argv[0])
	pid, err := o.Spawn(o.Context(), world.Cmd{Argv: argv, Env: []string{"PATH=/usr/sbin:/usr/bin"}, Log: o.Host.Log(log)})
	must(o.T, err)
	o.Cleanup(func() {
		if o.Failed() {
			o.Logf("%s on %s: %s", log, o.Host.Name(), o.Tail(log, 1000))
		}
	})
	return pid
}

func (o outsider) command(words ...string) []string {
	return append(append(testSelf(o.T), outsideCommand), words...)
}

// gets waits until a question of outsideMain has this answer.
func (o outsider) gets(want string, question ...string) {
	o.Helper()
	o.awaits(strings.Join(question, " "), want, func() string {
		r, err := o.Exec(o.Context(), world.Cmd{Argv: o.command(question...), Timeout: time.Minute})
		must(o.T, err)
		return string(r.Stdout)
	})
}

func (o outsider) awaits(what, want string, get func() string) {
	o.Helper()
	for end := time.Now().Add(time.Minute); ; must(o.T, sleep(o.Context(), 100*time.Millisecond)) {
		if got := strings.TrimSpace(get()); got == want {
			return
		} else if time.Now().After(end) {
			o.Fatalf("%s: got %q, want %q", what, got, want)
		}
	}
}

// follows starts a program with the client package. The function waits for its latest connection.
func (o outsider) follows(service string, nodes ...string) (connected func(node, address string)) {
	argv := o.command(append([]string{"follow", service}, nodes...)...)
	o.runs(argv, nil)
	return func(node, address string) {
		o.Helper()
		o.awaits("the client's connection", fmt.Sprintf("%s %s:%d", node, address, Port), func() string {
			lines := strings.Split(strings.TrimSpace(o.Tail(filepath.Base(argv[0]), 200)), "\n")
			return lines[len(lines)-1]
		})
	}
}

// outsideCommand asks one question within a host, and prints the answer or the error.
const outsideCommand = "outside"

func outsideMain(args []string) int {
	if err := askFromOutside(args[0], args[1:]); err != nil {
		fmt.Println(err)
	}
	return 0
}

func askFromOutside(question string, args []string) error {
	switch question {
	case "name":
		answer, err := dns.Exchange(new(dns.Msg).SetQuestion(daemons.Name+".", dns.TypeA), args[0]+":53")
		if err != nil {
			return err
		}
		fmt.Print(dns.RcodeToString[answer.Rcode])
		for _, rr := range answer.Answer {
			fmt.Print(" ", dns.Field(rr, 1))
		}
	case "route":
		routes, err := netlink.RouteGet(net.ParseIP(loopbackVIP))
		if err != nil {
			return err
		}
		fmt.Println(routes[0].Gw)
	case "page":
		for _, node := range args[1:] {
			resp, err := (&http.Client{Timeout: 5 * time.Second}).Get("http://" + node + healthPort + args[0])
			if err != nil {
				return err
			}
			resp.Body.Close()
			fmt.Print(resp.StatusCode, " ")
		}
	case "follow":
		return followService(args[0], args[1:])
	}
	return nil
}

// followService holds an idle connection, and prints where each new one leads.
func followService(service string, nodes []string) error {
	for i := range nodes {
		nodes[i] += healthPort
	}
	c, err := serviceclient.Follow(service, nodes...)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	for range 10_000 {
		conn, err := c.DialContext(ctx, "tcp", fmt.Sprintf(":%d", Port))
		if err != nil {
			return err
		}
		place, _, _ := c.Serving(ctx)
		fmt.Println(place.Node, conn.RemoteAddr())
		_, _ = io.Copy(io.Discard, conn)
		conn.Close()
	}
	return nil
}

// The service has its address on lo. Node a announces it by BIRD and node b by FRR, each with the
// example file. The client's host is the router and the name server.
func TestNameRouteAndClientFollowTheService(t *testing.T) {
	if why := daemons.Missing(daemons.NamedProgram, daemons.BIRDProgram, daemons.FRRProgram); why != "" {
		t.Skip(why)
	}
	p := openCluster(t, 6*time.Minute, func(p *product) { p.profile, p.around = "normal", withHealth })
	router, at := outsider{t, p.host(client)}, address(client, 0)
	a, b := address(nodeA, 0), address(nodeB, 0)
	named := router.runs(daemons.Named(router.Dir(), at, "db 3600 A 192.0.2.99"))
	router.runs(daemons.Router(router.Dir(), at, a, b))
	outsider{t, p.host(nodeA)}.runs(daemons.BIRD(p.host(nodeA).Dir(), a, at))
	outsider{t, p.host(nodeB)}.runs(daemons.FRR(p.host(nodeB).Dir(), b, at))
	router.gets("NOERROR 192.0.2.99", "name", at)

	usual := fmt.Sprintf(`vip "%s/24" {}`, VIP)
	routed := func(name string) string {
		return fmt.Sprintf("vip \"%s/32\" { interface = \"lo\" }\ndns %q {\nserver = %q\nkey = %q\n}", loopbackVIP, name, at, filepath.Join(router.Dir(), daemons.KeyFile))
	}
	p.must(os.WriteFile(p.file("www.hcl"), []byte(strings.Replace(p.spec(), usual, routed("www.example.org"), 1)), 0o644))
	_, err := p.command(p.ctx, nodeA, "apply", p.file("www.hcl"), "--yes")
	p.check(err != nil && strings.Contains(err.Error(), "is not allowed to update"), "a name that the key may not change: %v", err)
	p.applyWith(usual, routed(daemons.Name))
	router.gets("NOERROR "+loopbackVIP, "name", at)
	for _, command := range [][]string{{"status"}, {"explain", serviceName}} {
		p.until(command[0]+" on the standby tells of caches", time.Minute, func() bool {
			out, _ := p.command(p.ctx, nodeB, command...)
			return strings.Contains(strings.Join(strings.Fields(string(out)), " "), "caches may return 192.0.2.99 until")
		})
	}

	connected := router.follows(serviceName, a, b)
	servedBy := func(node string) {
		t.Helper()
		router.gets(address(node, 0), "route")
		connected(node, loopbackVIP)
	}
	p.must(p.waitProtected(p.ctx, protectedWithin))
	first := p.ask(nodeA).active()
	second := otherNode(first)
	servedBy(first)
	p.must(router.Signal(p.ctx, named, syscall.SIGKILL))
	for _, node := range []string{first, second} { // its routing daemon runs on: the guard withdraws the route
		p.must(p.signalDaemon(p.ctx, node, syscall.SIGSTOP))
		servedBy(otherNode(node))
		p.must(p.signalDaemon(p.ctx, node, syscall.SIGCONT))
		router.gets("503 200", "page", "/service/echo/active", address(node, 0), address(otherNode(node), 0))
		p.must(p.waitProtected(p.ctx, protectedWithin))
	}
	p.must(p.host(first).Die(p.ctx))
	servedBy(second)

	p.alarmed(second, "dns-late", time.Minute)
	router.runs(daemons.Named(filepath.Join(router.Dir(), "anew"), at))
	router.gets("NOERROR "+loopbackVIP, "name", at)
	p.until("the alarm is over", time.Minute, func() bool { return p.ask(second).alarm("dns-late") == "" })
	p.check(!strings.Contains(p.host(second).Tail("daemon", 1<<20), daemons.Secret), "the log of %s has the secret", second)
}
