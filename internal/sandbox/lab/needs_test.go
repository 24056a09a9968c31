package lab

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

const listeningService = `
service "app" {
  nodes = ["a", "b"]
  vip "10.0.0.61/24" {}
  volume "data" {
    path = "/srv/app"
  }
  process "app" {
    start = ["/usr/local/bin/app", "-MIO::Socket::INET", "-e", "` + listenScript + `"]
    user  = "app"
  }
}
`

const (
	listenScript    = `$s = IO::Socket::INET->new(LocalPort => 5432, Listen => 5, ReuseAddr => 1) or die; sleep`
	installListener = "install /usr/bin/perl /usr/local/bin/app"
)

// brokenNeed breaks one thing that a failover needs. In alarm, HOST stands for the member.
type brokenNeed struct{ name, plant, undo, alarm string }

func firewalled(name, hook, rule, alarm string) brokenNeed {
	return brokenNeed{name, fmt.Sprintf("nft 'add table inet f; add chain inet f c { type filter hook %s priority 0; }; add rule inet f c %s'", hook, rule),
		"nft delete table inet f", alarm}
}

var memberNeeds = []brokenNeed{
	firewalled("incoming", "input", "tcp dport 7400 tcp flags == syn drop", "TCP connections fail from . to HOST"),
	firewalled("outgoing", "output", "tcp dport 7400 tcp flags == syn reject with tcp reset", "TCP connections fail from HOST to"),
	firewalled("large-packets", "input", "tcp dport 7400 meta length > 1400 drop", "TCP connections fail from . to HOST"),
	{"log", "echo 2s > /etc/slow-log", "rm /etc/slow-log", "HOST cannot write to its Raft log"},
}

var standbyNeeds = []brokenNeed{
	{"program", "rm /usr/local/bin/app", installListener, "HOST is not ready.*/usr/local/bin/app"},
	{"library", removeLibrary, installListener, "app on HOST.*libq.so.6"},
	{"permission", "chmod 700 /usr/local/bin/app", installListener, "app on HOST.*/usr/local/bin/app"},
	{"user", "sed -i s/^app:/gone:/ /etc/passwd", "sed -i s/^gone:/app:/ /etc/passwd", "HOST is not ready.*user"},
	{"uid", "sed -i s/:4242:4242:/:4243:4242:/ /etc/passwd", "sed -i s/:4243:4242:/:4242:4242:/ /etc/passwd", "app on HOST.*4243"},
	{"port", "setsid perl -MIO::Socket::INET -e '" + listenScript + "' >/dev/null 2>&1 & echo $! > rival", "kill $(cat rival)", "HOST is not ready.*port 5432"},
	{"cgroup", "echo 0 > $(cat /var/lib/hanode/cgroup)/cgroup.max.descendants", "echo max > $(cat /var/lib/hanode/cgroup)/cgroup.max.descendants", "HOST is not ready.*cgroup"},
	{"mount-point", "mount -t tmpfs none /srv/app", "umount /srv/app", "/srv/app"},
	{"replica", "mount -t tmpfs none /srv/.hanode-app", "umount /srv/.hanode-app", "HOST is not ready.*replica"},
}

func TestVerifyEachBrokenNeedEndsProtection(t *testing.T) {
	onlyForVerify(t)
	o := forecastOffice(t, 30*time.Minute)
	for host, unit := range map[string]string{nodeA: "hanode", nodeB: "hanode", witnessHost: "hanode-witness"} {
		o.types(host, installListener+" && echo app:x:4242:4242::/:/bin/false >> /etc/passwd")
		o.types(host, fmt.Sprintf(`sed -i '/^ExecStart=/i Environment=HANODE_FAULT_DISK=/etc/slow-log' $(ls {/etc,/usr/lib}/systemd/system/%s.service 2>/dev/null) && systemctl restart %[1]s`, unit))
		o.sees(nodeA, "hanode status", "quorum 3/3", time.Minute)
	}
	o.addsService(forecastCase{service: "app", spec: listeningService})
	breaks := func(host, observer string, needs []brokenNeed) {
		for _, n := range needs {
			t.Run(host+"-"+n.name, func(t *testing.T) {
				at := *o
				at.T = t
				at.sees(observer, "hanode status", "PROTECTED", time.Minute)
				at.types(host, n.plant)
				began := time.Now()
				defer at.types(host, n.undo+"; "+map[bool]string{true: "true", false: "systemctl start hanode"}[host == witnessHost]) // a node with a stalled log exits
				at.sees(observer, fmt.Sprintf(`sleep 0.3; s=$(hanode status; hanode alarm list --json); echo "$s"; ! grep -q PROTECTED <<<"$s" && grep -q '%s' <<<"$s" && echo NOTICED`,
					strings.ReplaceAll(n.alarm, "HOST", host)), "NOTICED", 15*time.Second)
				t.Logf("noticed after %.1f s", time.Since(began).Seconds())
			})
		}
	}
	breaks(witnessHost, nodeA, memberNeeds)
	for _, pair := range [][2]string{{nodeB, nodeA}, {nodeA, nodeB}} {
		breaks(pair[0], pair[1], standbyNeeds)
		breaks(pair[0], pair[1], memberNeeds)
		o.protects("app")
		o.types(pair[1], "hanode switchover app --yes")
	}
}
