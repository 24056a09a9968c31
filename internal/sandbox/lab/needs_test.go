package lab

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

const listeningService = `
service "app" {
  nodes = ["a", "b"]
  vip "10.0.9.61/24" {}
  volume "data" {
    path = "/srv/app"
  }
  process "app" {
    start = ["/srv/bin/app", "-MIO::Socket::INET", "-e", "` + listenScript + `"]
    user  = "app"
    dir   = "/srv/work"

    environment_file = "/etc/app.env"
  }
  verify "license" {
    exec = ["/usr/bin/test", "-r", "/etc/app.license"]
  }
}
`

const (
	listenScript    = `$s = IO::Socket::INET->new(LocalPort => 5432, Listen => 5, ReuseAddr => 1) or die; ` + udpScript
	udpScript       = `$u = IO::Socket::INET->new(LocalPort => 5060, Proto => q(udp)) or die; sleep`
	installListener = "install -D /usr/bin/perl /srv/bin/app"
	prepareListener = installListener + " && mkdir -p /srv/work && touch /etc/app.env /etc/app.license && echo app:x:4242:4242::/:/bin/false >> /etc/passwd && " +
		"ip link add clients up type veth peer name switch && ip link set switch up && ip address add 10.0.9.1/24 dev clients"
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
	firewalled("tls", "input", "tcp dport 7400 @ih,0,16 0x1603 drop", "TCP connections fail from . to HOST"),
	firewalled("tls-reset", "input", "tcp dport 7400 @ih,0,16 0x1603 reject with tcp reset", "TCP connections fail from . to HOST"),
	firewalled("udp", "output", "udp dport 7400 drop", "HOST is unreachable"),
	{"log", "echo 2s > /etc/slow-log", "rm /etc/slow-log", "HOST cannot write to its Raft log"},
	{"log-error", `prlimit --fsize=0 --pid $(ss -Htlnp sport = :7400 | grep -oP 'pid=\K\d+' | head -1)`, "true", "HOST cannot write to its Raft log"},
}

// whileRunning breaks a need with a shell script that runs in the background.
func whileRunning(name, script, cleanup, alarm string) brokenNeed {
	return brokenNeed{name, "cat > fault.sh <<'END'\n" + script + "\nEND\nsetsid bash fault.sh >/dev/null 2>&1 & echo $! > fault.pid", "kill $(cat fault.pid); " + cleanup, alarm}
}

// removeGate keeps detaching the first tcx program of eth0, and deleting the nftables gate that replaces it.
var removeGate = fmt.Sprintf(`for i in $(seq 300); do
perl -e '$attr = pack("L8", $ARGV[0], 0, %d, %d); syscall(%d, %d, $attr, 32)' $(ip -o link show eth0 | cut -d: -f1)
tc qdisc del dev eth0 clsact; nft flush ruleset; sleep 0.2
done`, unix.BPF_TCX_INGRESS, unix.BPF_F_BEFORE, unix.SYS_BPF, unix.BPF_PROG_DETACH)

var activeNeeds = []brokenNeed{
	{"active-uid", "sed -i s/:4242:4242:/:4243:4242:/ /etc/passwd", "sed -i s/:4243:4242:/:4242:4242:/ /etc/passwd", "app on .*4243"},
	whileRunning("active-gate", removeGate, "true", "HOST.*packet gate"),
}

var standbyNeeds = []brokenNeed{
	whileRunning("gate", removeGate, "true", "HOST.*packet gate"),
	whileRunning("hung-file-system", "exec 9<>/dev/fuse; mount -i -t fuse -o fd=9,rootmode=40000,user_id=0,group_id=0 hung /srv/work; exec sleep 60",
		"umount -lc /srv/work", "HOST is not ready.*hung"),
	{"interface", "ip link set clients down", "ip link set clients up", "HOST is not ready.*clients"},
	{"environment-file", "rm /etc/app.env", "touch /etc/app.env", "app on HOST.*/etc/app.env"},
	{"verify-block", "rm /etc/app.license", "touch /etc/app.license", "app on HOST.*/usr/bin/test"},
	{"interpreter", "rm /srv/bin/app; echo '#!/bin/missing' | install /dev/stdin /srv/bin/app", installListener, "HOST.*/bin/missing"},
	{"udp-port", "setsid perl -MIO::Socket::INET -e '" + udpScript + "' >/dev/null 2>&1 & echo $! > rival", "kill $(cat rival)", "HOST is not ready.*UDP port 5060"},
	{"directory-permission", "chmod 700 /srv/work", "chmod 755 /srv/work", "app on HOST.*/srv/work"},
	{"directory", "rmdir /srv/work", "mkdir /srv/work", "HOST is not ready.*/srv/work"},
	{"parent-directory", "chmod 700 /srv/bin", "chmod 755 /srv/bin", "app on HOST.*/srv/bin"},
	{"noexec", "mount --bind -o noexec /srv/bin /srv/bin", "umount -l /srv/bin", "HOST is not ready.*/srv/bin/app.*noexec"},
	{"volume-server", "echo 1 > $(cat /var/lib/hanode/cgroup)/app.volumes/cgroup.freeze", "echo 0 > $(cat /var/lib/hanode/cgroup)/app.volumes/cgroup.freeze", "volume server\\|HOST.*in sync"},
	{"program", "rm /srv/bin/app", installListener, "HOST is not ready.*/srv/bin/app"},
	{"permission", "chmod 700 /srv/bin/app", installListener, "app on HOST.*/srv/bin/app"},
	{"user", "sed -i s/^app:/gone:/ /etc/passwd", "sed -i s/^gone:/app:/ /etc/passwd", "HOST is not ready.*user"},
	{"uid", "sed -i s/:4242:4242:/:4243:4242:/ /etc/passwd", "sed -i s/:4243:4242:/:4242:4242:/ /etc/passwd", "app on HOST.*4243"},
	{"port", "setsid perl -MIO::Socket::INET -e '" + listenScript + "' >/dev/null 2>&1 & echo $! > rival", "kill $(cat rival)", "HOST is not ready.*port 5432"},
	{"cgroup", "echo 0 > $(cat /var/lib/hanode/cgroup)/cgroup.max.descendants", "echo max > $(cat /var/lib/hanode/cgroup)/cgroup.max.descendants", "HOST is not ready.*cgroup"},
	{"mount-point", "mount -t tmpfs none /srv/app", "umount /srv/app", "/srv/app"},
	{"replica", "mount -t tmpfs none /srv/.hanode-app", "umount /srv/.hanode-app", "HOST is not ready.*replica"},
}

const (
	dummyAgent  = "/usr/lib/ocf/resource.d/heartbeat/Dummy"
	dummyScript = `#!/bin/sh
case $1 in
meta-data) echo '<resource-agent name="Dummy"><actions><action name="start"/><action name="stop"/><action name="monitor"/></actions></resource-agent>' ;;
start) touch /run/started ;;
stop) rm -f /run/started ;;
monitor) test -e /run/started -o -e /run/stuck || exit 7 ;;
esac`
)

// agentNeeds have their own cluster, because an agent may create files, which turns other failures into warnings.
// Its service has no environment file, which has the same effect on a missing library.
var agentNeeds = []brokenNeed{
	{"library", strings.ReplaceAll(removeLibrary, "/usr/local/bin", "/srv/bin"), installListener, "app on HOST.*libq.so.6"},
	{"agent", "chmod -x " + dummyAgent, "chmod +x " + dummyAgent, "HOST is not ready.*Dummy"},
	{"resource", "touch /run/stuck", "rm /run/stuck", "HOST.*is active outside"},
}

// needsOffice is a cluster whose service is active on a.
func needsOffice(t *testing.T, spec string) *office {
	o := forecastOffice(t, 30*time.Minute)
	for _, host := range []string{nodeA, nodeB, witnessHost} {
		o.saves(host, dummyAgent, dummyScript)
		o.types(host, prepareListener+" && chmod +x "+dummyAgent)
		o.types(host, fmt.Sprintf(`sed -i '/^ExecStart=/i Environment=HANODE_FAULT_DISK=/etc/slow-log' $(ls {/etc,/usr/lib}/systemd/system/%s.service 2>/dev/null) && systemctl restart %[1]s`, daemonUnitOf(host)))
		o.sees(nodeA, "hanode status", "quorum 3/3", time.Minute)
	}
	o.addsService(forecastCase{service: "app", spec: spec})
	return o
}

func daemonUnitOf(host string) string {
	if host == witnessHost {
		return "hanode-witness"
	}
	return "hanode"
}

// Each subtest has its own cluster, and spends most of its time waiting.
func TestVerifyEachBrokenNeedEndsProtection(t *testing.T) {
	onlyForVerify(t)
	t.Run("agent", func(t *testing.T) {
		o := needsOffice(t, strings.Replace(listeningService, `environment_file = "/etc/app.env"`, "}\nprocess \"dummy\" {\nocf = \"heartbeat:Dummy\"", 1))
		o.breaks(nodeB, nodeA, agentNeeds)
		o.protects("app")
		o.types(nodeA, "hanode switchover app --yes")
		o.breaks(nodeA, nodeB, agentNeeds)
	})
	for host, other := range map[string]string{nodeA: nodeB, nodeB: nodeA, witnessHost: nodeA} {
		t.Run("voter-"+host, func(t *testing.T) { needsOffice(t, listeningService).breaks(host, other, memberNeeds) })
		if host == witnessHost {
			continue
		}
		t.Run("standby-"+host, func(t *testing.T) {
			o := needsOffice(t, listeningService)
			if host == nodeA {
				o.types(nodeA, "hanode switchover app --yes")
			}
			const guard = "$(find $(cat /var/lib/hanode/cgroup)/@guard -name cgroup.procs | xargs cat)" // it is replaced, so protection does not end
			o.types(host, "echo "+guard+" > guard.pid; kill -STOP $(cat guard.pid)")
			o.sees(host, `sleep 0.3; test `+guard+` -ne $(cat guard.pid) && hanode alarm list`, "guard", 15*time.Second)
			o.breaks(other, host, activeNeeds)
			o.breaks(host, other, standbyNeeds)
			o.types(other, "hanode wait app --for protected --timeout 50s && hanode switchover app --yes")
		})
	}
}

// breaks breaks each need alone on a host, and expects the observer to report it within 15 s.
func (o *office) breaks(host, observer string, needs []brokenNeed) {
	for _, n := range needs {
		o.Run(host+"-"+n.name, func(t *testing.T) {
			at := *o
			at.T = t
			at.sees(observer, "hanode status", "PROTECTED", time.Minute)
			at.types(host, n.plant)
			began := time.Now()
			defer at.types(host, n.undo+"; systemctl start "+daemonUnitOf(host)) // a member that cannot write its log exits
			at.sees(observer, fmt.Sprintf(`sleep 0.3; s=$(hanode status; hanode alarm list --json); echo "$s"; ! grep -q PROTECTED <<<"$s" && grep -q '%s' <<<"$s" && echo NOTICED`,
				strings.ReplaceAll(n.alarm, "HOST", host)), "NOTICED", 15*time.Second)
			t.Logf("noticed after %.1f s", time.Since(began).Seconds())
		})
	}
}

func TestVerifyEachBrokenNeedOfTheMySQLAgentEndsProtection(t *testing.T) {
	onlyForVerify(t)
	a := debianAgents[slices.IndexFunc(debianAgents, func(a debianAgent) bool { return a.name == "mysql" })]
	if !isProgram(a.program) || !isProgram("/usr/lib/ocf/resource.d/heartbeat/mysql") {
		t.Skip("needs mariadb-server and resource-agents")
	}
	o, install := agentOffice(t), "ln -s "+a.program+" /srv/mariadbd"
	o.must(nodeA, a.setUp+"; "+install+"; "+a.first)
	o.must(nodeB, a.setUp+"; "+install)
	o.savesSpec("", strings.ReplaceAll(a.blocks, a.program, "/srv/mariadbd"))
	o.types(nodeA, "hanode apply app.hcl --yes")
	o.protects("app")
	o.breaks(nodeB, nodeA, []brokenNeed{
		{"uid", "sed -i s/^mysql:x:/mysql:x:1/ /etc/passwd", "sed -i s/^mysql:x:1/mysql:x:/ /etc/passwd", "app on HOST.*parameter user"},
		{"program", "rm /srv/mariadbd", install, "app on HOST.*parameter binary"},
		{"configuration", "mv /srv/my.cnf /srv/gone", "mv /srv/gone /srv/my.cnf", "app on HOST.*parameter config"},
	})
}
