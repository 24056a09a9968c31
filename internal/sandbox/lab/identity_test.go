package lab

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
	"github.com/hanode/hanode/internal/test/tier"
)

// identityVar selects the scenarios of make test-identity: all, or some of gateway, cloud and mounts, separated by commas.
const identityVar = "HANODE_IDENTITY"

const identityWait = 3 * time.Minute

// identityOffice starts two nodes and a witness for a scenario, or skips the test.
func identityOffice(t *testing.T, scenario string) *office {
	t.Helper()
	wanted := strings.Split(os.Getenv(identityVar), ",")
	if wanted[0] == "" || os.Getenv("HANODE_DEBS") == "" {
		t.Skip("downloads packages and takes some minutes: make test-identity")
	}
	if wanted[0] != "all" && !slices.Contains(wanted, scenario) {
		t.Skip(tier.NotSelected)
	}
	alongside(t)
	bin := programs(t)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Minute)
	t.Cleanup(cancel)
	o := openOffice(t, ctx, bin)
	o.types(nodeA, "./bin/hanode init --name a --advertise 10.0.0.11 --start")
	o.sees(nodeA, "hanode status", "quorum 1/1", identityWait)
	o.applies("")
	o.opens("Joining without ssh").rest()
	o.sees(nodeA, "hanode status", "quorum 3/3", identityWait)
	return o
}

// applies replaces the spec. The lease is long, because these scenarios load the machine.
func (o *office) applies(services string, flags ...string) {
	o.Helper()
	o.putFile(nodeA, "/root/ha.hcl", "cluster {\nprofile = \"wan\"\nlease = \"5s\"\nmax_failovers = 100\n}\n"+services)
	o.types(nodeA, "hanode apply --yes ha.hcl "+strings.Join(flags, " "))
}

func (o *office) putFile(host, path, text string) {
	o.Helper()
	must(o.T, os.WriteFile(o.at(host, "/root/upload"), []byte(text), 0o644))
	o.must(host, "install -D -m 755 upload "+path)
}

// fencedBlocks returns the code blocks of a language in a section of a guide.
func fencedBlocks(t *testing.T, guide, title, language string) (out []string) {
	t.Helper()
	for _, part := range strings.Split(readPage(t, "../../../docs/guides/"+guide, title).text, "```"+language+"\n")[1:] {
		block, _, _ := strings.Cut(part, "```")
		out = append(out, block)
	}
	return out
}

// protectedOn waits until a service is protected, and returns its active node and its standby.
func (o *office) protectedOn(service string) (active, standby string) {
	o.Helper()
	o.sees(nodeA, "hanode wait "+service+" --for protected --timeout 20s && echo is-protected", "is-protected", identityWait)
	active = o.serviceStatus(nodeA, service).Active
	return active, otherNode(active)
}

func (o *office) serviceStatus(host, service string) *api.Service {
	o.Helper()
	var st api.Status
	out, _ := o.sh(host, "hanode status --json")
	if err := json.Unmarshal([]byte(out), &st); err != nil || st.Service(service) == nil {
		o.Fatalf("the status on %s does not have %s: %v\n%s", host, service, err, out)
	}
	return st.Service(service)
}

// gatewayLab is the network of docs/guides/addresses.md: pc is in the office, and isp is the provider's router and a remote server.
type gatewayLab struct{ *office }

const (
	officeLink, providerLink, alternateLink = 1, 2, 3

	countRouting = "echo entries=$(for f in -4 -6; do ip $f route show table all; ip $f -d rule; done | grep -c 'proto 104')."
	allEntries   = "entries=6."
	noEntries    = "entries=0."
	enableIPv6   = "sysctl -qw net.ipv6.conf.all.disable_ipv6=0; "
)

func (g gatewayLab) build() {
	for range alternateLink {
		_, err := g.world.AddLink(g.ctx)
		must(g.T, err)
	}
	must(g.T, g.world.Join(g.ctx, world.Wire{A: officeLink, B: alternateLink}))
	for name, nic := range map[string]world.Nic{"pc": {Link: officeLink, Prefix: "10.1.0.20/24", MAC: "02:00:00:00:01:20"}, "isp": {Link: providerLink, Prefix: "203.0.113.1/24", MAC: "02:00:00:00:02:01"}} {
		_, err := g.world.Add(g.ctx, world.Spec{Name: name, Nics: []world.Nic{nic}})
		must(g.T, err)
	}
	g.must("pc", enableIPv6+"ip addr add fd01::20/64 dev eth1 && ip route add default via 10.1.0.1 && ip route add default via fd01::1")
	g.must("isp", enableIPv6+"ip addr add 2001:db8::1/64 dev eth2 && ip addr add 198.51.100.7/32 dev lo && ip addr add 2001:db8:7::7/128 dev lo && ip route add fd01::/64 via 2001:db8::2")
	_, err := g.world.Host("isp").Spawn(g.ctx, world.Cmd{Argv: []string{"/usr/bin/python3", "-c", echoPeerServer}, Log: g.world.Host("isp").Log("echo")})
	must(g.T, err)
	for i, host := range []string{nodeA, nodeB} {
		for link, network := range map[int]string{officeLink: "10.1.0", providerLink: "203.0.113", alternateLink: "192.168.3"} {
			must(g.T, g.world.Host(host).AddNic(g.ctx, world.Nic{Link: link, Prefix: fmt.Sprintf("%s.%d/24", network, 11+i), MAC: fmt.Sprintf("02:00:00:00:%02d:%d", link, 11+i)}))
		}
		// The firewall forwards only new connections from the office, and those that it knows. It never reuses the client's port.
		g.must(host, enableIPv6+fmt.Sprintf(`set -e; ip addr flush dev eth3 scope global; ip addr add fd01::%[1]d/64 dev eth1; ip addr add 2001:db8::%[1]d/64 dev eth2
sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1
nft 'add table ip fw; add chain ip fw post { type nat hook postrouting priority 100; }; add rule ip fw post oifname eth2 ip saddr 10.1.0.0/24 meta l4proto tcp snat to 203.0.113.2:2000-3000
add chain ip fw through { type filter hook forward priority 0; }; add rule ip fw through ct state invalid drop'
sysctl -qw net.netfilter.nf_conntrack_tcp_loose=0`, 11+i))
	}
}

// echoPeerServer answers each line with the address of its client.
const echoPeerServer = `
import socket, socketserver
class Server(socketserver.ThreadingTCPServer):
    address_family = socket.AF_INET6
class Handler(socketserver.StreamRequestHandler):
    def handle(self):
        for line in self.rfile:
            self.wfile.write(self.client_address[0].encode() + b"\n")
Server(("::", 7), Handler).serve_forever()
`

// forwards waits until the office reaches the remote server over IPv4, through NAT, and over IPv6.
func (g gatewayLab) forwards() {
	g.Helper()
	for server, client := range map[string]string{"198.51.100.7": "203.0.113.2", "2001:db8:7::7": "fd01::20"} {
		g.sees("pc", "timeout 3 bash -c 'exec 3<>/dev/tcp/"+server+"/7; echo >&3; head -1 <&3'", client, identityWait)
	}
}

// holdsConnection opens one connection through the NAT, and returns a function that waits until it carries more data.
func (g gatewayLab) holdsConnection(name string) (stillOpen func()) {
	pc := g.world.Host("pc")
	_, err := pc.Spawn(g.ctx, world.Cmd{Log: pc.Log(name), Argv: []string{"/bin/bash", "-c",
		"exec 3<>/dev/tcp/198.51.100.7/7; for i in {1..3000}; do echo >&3 && read -u 3 || break; echo answer; read -t 0.3 -u 3; done; echo closed"}})
	must(g.T, err)
	answers := func() int {
		log := pc.Tail(name, 1<<20)
		if strings.Contains(log, "closed") {
			g.Fatalf("the connection %s was closed", name)
		}
		return strings.Count(log, "answer")
	}
	stillOpen = func() {
		g.Helper()
		before := answers()
		g.waits("the connection "+name+" carries data", func() bool { return answers() > before+3 })
	}
	stillOpen()
	return stillOpen
}

func (o *office) waits(what string, done func() bool) {
	o.Helper()
	for end := time.Now().Add(identityWait); !done(); must(o.T, sleep(o.ctx, 200*time.Millisecond)) {
		if time.Now().After(end) {
			o.Fatalf("timed out waiting until %s", what)
		}
	}
}

func (g gatewayLab) step(name string) { g.Logf("%s %s", time.Now().Format(time.TimeOnly), name) }

// The spec and the conntrackd configuration are those of the guide.
func TestIdentityOfAGateway(t *testing.T) {
	g := gatewayLab{identityOffice(t, "gateway")}
	g.build()
	gateway := fencedBlocks(t, "addresses.md", "Routes and rules", "hcl")[0]
	g.putFile(nodeA, "/root/wrong.hcl", strings.Replace(gateway, "via 203.0.113.1", "via 192.0.2.1", 1))
	g.tells(nodeA, "hanode apply --yes wrong.hcl", 2, "is not in a subnet of this node")
	g.applies(gateway)
	g.onlyOnActive()
	g.usesAlternate()
	g.survivesItsDaemon()
	g.changesRoutes(gateway)
	g.hasHostname(gateway)
	g.importsKeepalived()
	g.keepsConnections(gateway)
}

func (g gatewayLab) onlyOnActive() (active, standby string) {
	g.Helper()
	active, standby = g.protectedOn("gateway")
	g.forwards()
	g.sees(active, countRouting, allEntries, identityWait)
	g.sees(standby, countRouting, noEntries, identityWait)
	return active, standby
}

func (g gatewayLab) usesAlternate() {
	active, standby := g.protectedOn("gateway")
	epoch, stillOpen, node := g.serviceStatus(active, "gateway").Epoch, g.holdsConnection("cable"), g.world.Host(active)
	g.step("the office cable of the active node is pulled")
	must(g.T, node.Cable(g.ctx, officeLink, false))
	g.sees(active, "hanode status", "alternate-interface", identityWait)
	stillOpen()
	g.forwards()
	g.sees(active, "ip -br addr show dev eth3", "10.1.0.1/24", identityWait)
	g.step("it is plugged in again")
	must(g.T, node.Cable(g.ctx, officeLink, true))
	g.sees(active, "ip -br addr show dev eth1", "10.1.0.1/24", identityWait)
	stillOpen()
	if now := g.serviceStatus(active, "gateway"); now.Epoch != epoch {
		g.Fatalf("the service moved to %s, although an alternate interface was available", now.Active)
	}
	g.step("both cables are pulled")
	for _, up := range []bool{false, true} {
		must(g.T, node.Cable(g.ctx, officeLink, up))
		must(g.T, node.Cable(g.ctx, alternateLink, up))
		g.sees(standby, countRouting, allEntries, identityWait)
		g.forwards()
	}
}

func (g gatewayLab) survivesItsDaemon() {
	const pids = "read keeper daemon < /run/unit-hanode.pid; "
	for _, fault := range []struct{ name, cause, left, end string }{
		{"the daemon hangs", "kill -STOP $daemon", noEntries, "kill -CONT $daemon"},
		{"the daemon is killed", "kill -9 $keeper $daemon", noEntries, "systemctl start hanode"},
		{"the daemon and its guard are killed", "kill -STOP $daemon; kill -9 $(pgrep -P $daemon -fx '/proc/self/exe guard') $keeper $daemon", allEntries, "systemctl start hanode"},
	} {
		active, standby := g.onlyOnActive()
		g.step(fault.name)
		g.must(active, pids+fault.cause)
		g.sees(standby, countRouting, allEntries, identityWait)
		if out := g.must(active, countRouting); !strings.Contains(out, fault.left) {
			g.Fatalf("%s: when %s has taken over, %s has %s", fault.name, standby, active, out)
		}
		g.forwards()
		g.must(active, pids+fault.end)
		g.sees(active, countRouting, noEntries, identityWait)
	}
}

func (g gatewayLab) changesRoutes(gateway string) {
	active, _ := g.onlyOnActive()
	g.step("a route that the kernel refuses is added and removed")
	epoch := g.serviceStatus(active, "gateway").Epoch
	g.must(active, "ip route add fd09::/64 via 2001:db8::9 metric 7")
	g.applies(strings.Replace(gateway, `"throw fd01`, `"fd09::/64 via 2001:db8::1 metric 7", "throw fd01`, 1))
	g.sees(active, "hanode status", "route-failed", identityWait)
	g.must(active, "ip route del fd09::/64")
	g.sees(active, countRouting, "entries=7.", identityWait)
	g.applies(gateway)
	g.sees(active, countRouting, allEntries, identityWait)
	g.sees(active, "hanode status | grep -q route-failed || echo cleared", "cleared", identityWait)
	if g.serviceStatus(active, "gateway").Epoch != epoch {
		g.Fatal("a change of the routes restarted the service")
	}
}

func (g gatewayLab) hasHostname(gateway string) {
	g.step("a service has its own host name")
	const named = `service "named" {
  nodes    = ["a", "b"]
  hostname = "files.example.org"
  process "p" {
    start = ["/bin/sh", "-c", "hostname > /tmp/name-process; exec sleep 3600"]
    user  = "nobody"
  }
  process "agent" {
    ocf    = "lab:Name"
    effect = "processes"
  }
  hook "h" {
    at   = "after-start"
    exec = ["/bin/sh", "-c", "hostname > /tmp/name-hook"]
  }
  check "c" {
    exec    = ["/bin/sh", "-c", "hostname > /tmp/name-check"]
    every   = "3s"
    timeout = "30s"
  }
}
`
	const agent = `#!/bin/sh
case $1 in
meta-data) echo '<resource-agent name="Name"><parameters/><actions><action name="start" timeout="60s"/><action name="stop" timeout="60s"/><action name="monitor" timeout="60s" interval="30s"/></actions></resource-agent>' ;;
start) hostname > /tmp/name-agent; touch /run/named ;;
stop) rm -f /run/named ;;
monitor) [ -e /run/named ] || exit 7 ;;
esac
`
	for _, host := range []string{nodeA, nodeB} {
		g.putFile(host, "/usr/lib/ocf/resource.d/lab/Name", agent)
	}
	g.applies(gateway + named)
	active, standby := g.protectedOn("named")
	for _, host := range []string{active, standby} {
		if host == standby {
			g.types(active, "hanode switchover named")
		}
		g.sees(host, "echo $(cat /tmp/name-{process,agent,hook,check}) $(hostname).", strings.Repeat("files.example.org ", 4)+host+".", identityWait)
	}
	g.applies(gateway, "--remove named")
}

func (g gatewayLab) importsKeepalived() {
	g.step("the same gateway is imported from keepalived")
	g.putFile(nodeA, "/root/keepalived.conf", `vrrp_instance imported {
    interface eth2
    virtual_router_id 1
    priority 150
    nopreempt
    virtual_ipaddress {
        203.0.113.2/24
        10.1.0.1/24 dev eth1
    }
    virtual_ipaddress_excluded {
        2001:db8::2/64
        fd01::1/64 dev eth1
    }
    virtual_routes {
        to 0.0.0.0/0 gw 203.0.113.1 table 100
        default6 via 2001:db8::1 dev eth2 table 100
    }
    virtual_rules {
        to 198.51.100.0/24 table 100
        inet6 to 2001:db8:7::/64 table 100
    }
}
`)
	g.applies("", "--remove gateway")
	g.applies(withoutClusterBlock(g.must(nodeA, "hanode import keepalived --nodes a,b keepalived.conf 2>report || { cat report; exit 1; }")))
	active, _ := g.protectedOn("imported")
	g.sees(active, countRouting, "entries=4.", identityWait)
	g.forwards()
	g.applies("", "--remove imported")
	g.sees(active, countRouting, noEntries, identityWait)
}

func (g gatewayLab) keepsConnections(gateway string) {
	packagesOf(g.T, "conntrackd")
	g.brings("conntrackd", nodeA, nodeB)
	g.installs("apt install -y conntrackd", nodeA, nodeB)
	config := fencedBlocks(g.T, "addresses.md", "Connection tracking", "text")[0]
	g.putFile(nodeA, "/etc/conntrackd/conntrackd.conf", config)
	g.putFile(nodeB, "/etc/conntrackd/conntrackd.conf", strings.NewReplacer("0.11", "0.12", "0.12", "0.11").Replace(config))
	for _, host := range []string{nodeA, nodeB} {
		g.sh(host, "systemctl disable --now conntrackd")
	}
	g.applies(gateway + fencedBlocks(g.T, "addresses.md", "Connection tracking", "hcl")[0])
	active, standby := g.onlyOnActive()
	for _, host := range []string{nodeA, nodeB} {
		g.sees(host, "conntrackd -s", "UDP traffic", identityWait)
	}
	stillOpen := g.holdsConnection("failover")
	g.sees(standby, "grep dst=198.51.100.7 /proc/net/nf_conntrack", "ESTABLISHED", identityWait)
	g.step("the active node dies under a connection through the NAT")
	must(g.T, g.world.Host(active).Die(g.ctx))
	g.sees(standby, countRouting, allEntries, identityWait)
	stillOpen()
	g.forwards()
}
