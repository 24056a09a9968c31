package machine

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// mishap has exactly one of host, each and outside.
type mishap struct {
	name, report string
	layout       layout // withWitness by default
	on           role
	lasts        float64 // seconds
	times        int     // each occurrence is judged separately, and nothing is reset between them
	then         *mishap // follows without a reset

	host    scripts    // runs once on each host
	each    perProgram // runs for each of these programs on each host
	outside outsideFault

	check     string // is added to the examples
	noRestart bool   // a restart would end working sessions, even if it is too quick to count as an outage
	failsOver bool   // the outage must end before the mishap does
	exception string // its heading in the manual
}

// scripts are run by bash -e. The proof and undo are repeated until they succeed.
type scripts struct{ prepare, do, proof, undo string }

type perProgram map[string]scripts

func allPrograms(s scripts) perProgram {
	return perProgram{"postgres": s, "mariadb": s, "nginx": s, "redis": s}
}

func (m mishap) affects(p twinProgram) bool {
	_, ok := m.each[p.kind()]
	return ok || m.each == nil
}

// role is a set of hosts. The twin gets whatever happens to the active node, except for mishaps of hanode itself.
type role int

const (
	theTwin role = 1 << iota
	theActive
	theStandby
	theWitness

	serving    = theTwin | theActive
	allServers = serving | theStandby
	allMembers = theActive | theStandby | theWitness
	allHosts   = theTwin | allMembers
)

const (
	quorumLost    = "Loss of quorum"
	logStalled    = "A stalled state disk on one node"
	daemonStalled = "A stalled daemon without a failover"
	coldStart     = "Cold start"
)

// mishapShell has the functions that scripts can use. twinRig.sh and target.run set the variables.
const mishapShell = `
cd /
unit=hanode; [ $host != w ] || unit=hanode-witness
daemon() { systemctl show -P MainPID $unit | grep -vx 0; }
has() { ip -o address | grep -qF " $1/"; }
says() { local text=$1; shift; "$@" 2>&1 | grep -i "$text"; }
stopped() { grep -q '^State:.T' /proc/$1/status; }
pg() { setpriv --reuid postgres /usr/lib/postgresql/15/bin/psql -w "$@"; }
my() { mariadb -h $addr -u app -e "$1"; }
job() { echo "$1" >/run/job-$name; systemd-run -q --collect -u job-$name -p RuntimeMaxSec=120 -E self -E addr -E port bash /run/job-$name; }
endjob() { systemctl stop job-$name || ! systemctl is-active job-$name; }
# A container shares the clock and the memory of the machine that runs the test.
ownkernel() { grep -q "systemd.hostname=$host " /proc/cmdline; }
`

var mishaps = slices.Concat(foundMishaps, reportedMishaps, everydayMishaps)

// foundMishaps have caused needless outages under hanode.
var foundMishaps = []mishap{
	{name: "switch-flaps", on: allHosts, lasts: 2, times: 4, outside: silence, then: &activeLosesPower},
	{name: "active-drops-out", on: serving, lasts: 2.5, outside: silence},
	{name: "data-disks-stall", on: allServers, lasts: 4, times: 6, outside: stallDataDisk},
	{name: "root-disks-full", on: allServers, lasts: 20, host: fill("/var/log")},
	{name: "gateway-down", on: theWitness, lasts: 20, check: `ping = "10.77.0.254"`, noRestart: true, then: &activeLosesPower, host: scripts{
		prepare: "ip address add 10.77.0.254/24 dev eth0", // the witness's host plays the gateway
		do:      "ip address del 10.77.0.254/24 dev eth0", proof: "! has 10.77.0.254", undo: "ip address add 10.77.0.254/24 dev eth0"}},
	{name: "too-many-clients", report: "https://github.com/sorintlab/stolon/issues/691", on: serving, lasts: 12, noRestart: true, each: perProgram{
		"postgres": leakConnections(`\0\0\0\x17\0\3\0\0user\0postgres\0\0`, "says 'too many clients' pg -c ''"),
		"mariadb":  leakConnections("", "says 'too many connections' mariadb -e 'select 1'"),
		"redis":    leakConnections("", "says 'max number of clients' redis-cli ping")}},
	{name: "login-rule-changed", on: serving, lasts: 10, noRestart: true, each: perProgram{
		"postgres": {do: "sed -i '1i local all all scram-sha-256' /etc/postgresql/15/main/pg_hba.conf; kill -HUP $pid",
			proof: "says 'no password' pg -c ''", undo: "sed -i '1{/^local/d}' /etc/postgresql/15/main/pg_hba.conf; kill -HUP $(cat $pidfile) || true"},
		"mariadb": alterAdmins("account lock", "is locked", "account unlock")}},
	{name: "password-expired", on: serving, lasts: 10, check: `mysql = "monitor@tcp(127.0.0.1:3306)/"`, noRestart: true, each: perProgram{
		"mariadb": {prepare: "my 'create user monitor'", // the example logs in through the socket, where no password expires
			do: "my 'alter user monitor password expire'", undo: `my "alter user monitor identified by ''"`,
			proof: "says 'ERROR 1820' mariadb -h $addr -u monitor -e 'select 1'"}}},
	{name: "certificate-expired", on: allServers, lasts: 10, check: `http = "https://$addr/"`, noRestart: true, each: perProgram{
		"nginx": {do: "cp /etc/ssl/certs/expired.pem /etc/ssl/web.pem; nginx -s reload",
			proof: "says 'certificate has expired' openssl s_client -connect $self:443",
			undo:  "cp /etc/ssl/certs/valid.pem /etc/ssl/web.pem; nginx -s reload || true"}}},
	{name: "program-hangs", report: "https://github.com/patroni/patroni/issues/1371", on: serving, lasts: 25, each: hang},
	{name: "thread-leak", layout: ownKernels, on: serving, lasts: 8, host: scripts{
		// The threads belong to one of the programs.
		do: `ownkernel; rm -f /run/leaked
			pid=$(cat /run/{nginx,redis/*,mysqld/*,postgresql/*}.pid 2>/dev/null | head -1)
			cat >/run/leak.py <<END
import _thread, time
open("/sys/fs/cgroup$(cut -d: -f3 /proc/$pid/cgroup)/cgroup.procs", "wb", 0).write(b"0")
_thread.stack_size(65536)
try:
    for _ in range(10000): _thread.start_new_thread(time.sleep, (120,))
except RuntimeError:
    open("/run/leaked", "w")
time.sleep(120)
END
			python3 /run/leak.py &>/dev/null & echo $! >/run/victim
			for i in {1..100}; do [ -e /run/leaked ] || sleep 0.3; done`,
		proof: "test -e /run/leaked", undo: "kill $(</run/victim) || true"}},
	{name: "pair-standby-loses-power", layout: twoNodes, on: theStandby, lasts: 10, outside: cutPower},
	{name: "pair-partitioned", layout: twoNodes, on: theStandby, lasts: 10, outside: silence},
	{name: "pair-data-disk-stalls", layout: twoNodes, on: serving, lasts: 10, failsOver: true, outside: stallDataDisk},
	{name: "pair-daemon-restarted", layout: twoNodes, on: theActive, host: restartDaemon},
	{name: "pair-daemon-hangs", layout: twoNodes, on: theActive, lasts: 6, exception: daemonStalled, host: stallDaemon},
	{name: "pair-active-loses-power", layout: twoNodes, on: serving, lasts: 3, outside: cutPower},
}

var activeLosesPower = mishap{name: "active-loses-power", report: "https://github.com/patroni/patroni/issues/2715",
	on: serving, lasts: 5, outside: cutPower}

// reportedMishaps come from public reports about other cluster managers.
var reportedMishaps = []mishap{
	// Programs and daemons
	{name: "program-killed", report: "https://github.com/patroni/patroni/issues/271", on: serving, each: crash},
	{name: "pid-file-deleted", report: "https://github.com/ClusterLabs/booth/issues/13", on: serving, lasts: 7, noRestart: true,
		each: allPrograms(hide("$pidfile"))},
	{name: "password-changed", report: "https://github.com/mariadb-operator/mariadb-operator/issues/1357", on: serving, lasts: 10, noRestart: true,
		each: perProgram{
			"mariadb": alterAdmins("identified by 'new'", "access denied", defaultLogin),
			"redis": {do: "sed -i 's/^requirepass .*/requirepass new/' /etc/redis/redis.conf", // for the next restart
				proof: "says WRONGPASS redis-cli -a $(sed -n 's/^requirepass //p' /etc/redis/redis.conf) ping",
				undo:  "sed -i 's/^requirepass .*/requirepass secret/' /etc/redis/redis.conf"}}},
	{name: "load-test", report: "https://github.com/patroni/patroni/issues/849", on: serving, lasts: 8, each: perProgram{
		"postgres": {do: `job 'echo "insert into kept values (0)" | pgbench -n -f - -c 20 -T 60 -h $addr -U postgres postgres'`,
			proof: `says pgbench pg -c 'select application_name from pg_stat_activity'`, undo: "endjob"}}},
	{name: "daemon-restarted", report: "https://github.com/autobase-tech/autobase/issues/1440", on: theActive, host: restartDaemon},
	{name: "daemon-hangs", report: "https://github.com/patroni/patroni/issues/2188", on: theActive, lasts: 8, host: stallDaemon},

	// Networks
	{name: "networkd-restarted", report: "https://github.com/acassen/keepalived/issues/1385", on: serving, lasts: 5, host: scripts{
		do: `printf "[Match]\nName=eth0\n[Network]\nAddress=$self/24\n" >/etc/systemd/network/eth0.network
			ip address add 10.77.1.1/32 dev eth0; systemctl restart systemd-networkd
			networkctl reconfigure eth0`,
		proof: "! has 10.77.1.1", // it removes foreign addresses, but in a container only with the last command
		undo:  "systemctl stop systemd-networkd.{socket,service}"}},
	{name: "interfaces-down", report: "https://github.com/patroni/patroni/issues/1195", on: allHosts, lasts: 8, host: scripts{
		do: "ip link set eth0 down", proof: "says 'state DOWN' ip link show eth0", undo: "ip link set eth0 up"}},
	{name: "all-links-down", report: "https://github.com/acassen/keepalived/issues/2413", on: allHosts, lasts: 5, outside: unplug},
	{name: "active-loses-peers", report: "https://github.com/zalando/postgres-operator/issues/2593", on: theActive, lasts: 8,
		host: firewall("ip saddr 10.77.0.2-10.77.0.4 iif eth0 counter drop")},
	{name: "standby-unreachable", report: "https://github.com/patroni/patroni/issues/2447", on: theStandby, lasts: 8, outside: silence},
	{name: "client-port-blocked", report: "https://github.com/patroni/patroni/issues/1040", on: serving, lasts: 10,
		each: allPrograms(firewall("tcp dport $port counter reject"))},
	{name: "other-voters-lost", report: "https://github.com/patroni/patroni/issues/3403", on: theStandby | theWitness, lasts: 8,
		outside: silence, exception: quorumLost},

	// Disks
	{name: "data-disk-full", report: "https://github.com/patroni/patroni/issues/1732", on: serving, lasts: 10, host: fill("/var/lib")},
	{name: "data-disks-full", report: "https://github.com/zalando/spilo/issues/172", on: allServers, lasts: 10, host: fill("/var/lib")},
	{name: "data-disk-stalls", report: "https://github.com/patroni/patroni/pull/1331", on: serving, lasts: 15, failsOver: true, outside: stallDataDisk},
	{name: "data-disk-busy", report: "https://github.com/patroni/patroni/issues/1675", on: serving, lasts: 8, host: scripts{
		do:    "job 'while dd if=/dev/zero of=/var/lib/busy bs=1M count=32 conv=notrunc,fsync status=none; do :; done'",
		proof: "test -s /var/lib/busy; systemctl is-active job-", undo: "endjob; rm -f /var/lib/busy"}},

	// Machines
	activeLosesPower,
	{name: "standby-loses-power", report: "https://github.com/patroni/patroni/issues/2375", on: theStandby, lasts: 5, outside: cutPower},
	{name: "all-lose-power", report: "https://github.com/sorintlab/stolon/issues/322", on: allHosts, lasts: 1,
		exception: coldStart, outside: untilJournalsAreChecked(cutPower)},
	{name: "active-paused", report: "https://github.com/paunin/PostDock/issues/146", on: serving, lasts: 5, outside: pauseMachines},
	{name: "standby-paused", report: "https://github.com/patroni/patroni/issues/3407", on: theStandby, lasts: 5, outside: pauseMachines},

	// Kernels
	{name: "clock-jumps-back", report: "https://github.com/patroni/patroni/issues/3560", layout: ownKernels, on: serving, lasts: 7,
		host: stepClock("-3600")},
	{name: "clocks-jump-apart", report: "https://github.com/acassen/keepalived/issues/1529", layout: ownKernels, on: allServers, lasts: 7,
		host: stepClock("$([ $host = b ] && echo 86400 || echo 3600)")},
	{name: "conntrack-table-full", report: "https://github.com/kubernetes/kubernetes/issues/71261", layout: ownKernels, on: allServers, lasts: 8,
		host: scripts{
			prepare: "ownkernel; nft 'add table inet track; add chain inet track in { type filter hook input priority 0; }; add rule inet track in ct state new'",
			// The kernel does not evict established connections, so these keep the table above its new limit.
			do: `ownkernel; dmesg -C; python3 -c 'if 1:
				import os, socket, time
				server = socket.create_server(("127.0.0.1", 0), backlog=200)
				held = [socket.create_connection(server.getsockname()) for _ in range(128)]
				os.fork() or time.sleep(60)' &>/dev/null
				sysctl net.netfilter.nf_conntrack_max=64`,
			proof: "says 'table full, dropping packet' dmesg",
			undo:  "ownkernel; sysctl net.netfilter.nf_conntrack_max=65536"}},
	{name: "out-of-memory", report: "https://github.com/patroni/patroni/issues/3027", layout: ownKernels, on: serving, times: 3, host: scripts{
		// The CPU controller prolongs the thrashing, but not beyond the margin in every run.
		prepare: "ownkernel; ! grep -w cpu /sys/fs/cgroup/cgroup.subtree_control",
		// The OOM killer first chooses the programs, and then the process that has taken the memory.
		do: `ownkernel; dmesg -C
			for pid in $(cat /run/{nginx,redis/*,mysqld/*,postgresql/*}.pid 2>/dev/null); do choom -n 1000 -p $pid || true; done
			choom -n 0 -- timeout 60 dd if=/dev/zero of=/dev/null bs=900M count=1 || true`,
		proof: `dmesg | grep -E 'Out of memory: Killed process [0-9]+ .(postgres|mariadbd|nginx|redis-server)'`}},
}

var everydayMishaps = []mishap{
	{name: "program-crashes-often", on: serving, times: 5, each: crash},
	{name: "program-pauses", on: serving, lasts: 4, each: hang},
	{name: "worker-killed", on: serving, lasts: 3, each: perProgram{"postgres": killChild, "nginx": killChild}},
	{name: "socket-deleted", on: serving, lasts: 10, each: perProgram{
		"postgres": hide("/run/postgresql/.s.PGSQL.5432"), "mariadb": hide("/run/mysqld/mysqld.sock")}},
	{name: "client-program-missing", on: allServers, lasts: 10, noRestart: true, each: perProgram{
		"mariadb": hide("/usr/bin/mariadb"), "redis": hide("/usr/bin/redis-cli")}},
	{name: "home-page-missing", on: allServers, lasts: 10, noRestart: true, each: perProgram{"nginx": hide("/var/www/html")}},
	{name: "checked-page-missing", on: allServers, lasts: 70, check: `http = "http://$addr/health"`, each: perProgram{
		"nginx": {prepare: "touch /var/www/html/health", do: "rm /var/www/html/health", proof: "test ! -e /var/www/html/health", undo: "touch /var/www/html/health"}}},
	{name: "logs-rotated", on: serving, lasts: 3, noRestart: true, each: perProgram{
		"nginx": {do: "logrotate -f /etc/logrotate.d/nginx", proof: "test -s /var/log/nginx/access.log.1"}}},
	{name: "temporary-files-deleted", on: allServers, lasts: 7, noRestart: true, host: scripts{
		do: "touch /tmp/old; find /tmp /var/tmp -xdev -mindepth 1 -delete; rm -f /run/hanode/hanode.sock", proof: "test ! -e /tmp/old"}},
	{name: "systemd-upgraded", on: allHosts, lasts: 3, noRestart: true, host: scripts{
		do: "systemctl show -P MainPID systemd-journald >/run/victim; systemctl daemon-reexec; systemctl restart systemd-journald", proof: victimExited}},
	{name: "firewall-flushed", on: allHosts, lasts: 5, noRestart: true, host: scripts{
		do: "nft add table inet old; nft flush ruleset", proof: "! nft list table inet old"}},
	{name: "packet-loss", on: allHosts, lasts: 10, host: firewall("iif eth0 numgen random mod 100 lt 3 counter drop")},
	{name: "cluster-port-blocked", on: allMembers, lasts: 8, exception: quorumLost, host: firewall("th dport 7400 counter drop")},
	{name: "daemon-killed", on: theActive, lasts: 3, host: scripts{do: "daemon >/run/victim; kill -KILL $(</run/victim)", proof: victimExited}},
	{name: "standby-daemon-killed", layout: ownKernels, on: theStandby, noRestart: true, host: scripts{
		// The hot standby outlives the daemon in a cgroup with controllers, and systemd must still start the next daemon at its first attempt.
		do:    "grep -w pids /sys/fs/cgroup/system.slice/hanode.service/cgroup.subtree_control; systemctl reset-failed; daemon >/run/victim; kill -KILL $(</run/victim)",
		proof: victimExited, undo: "systemctl is-active hanode; test $(systemctl show -P NRestarts hanode) = 1"}},
	{name: "all-daemons-restarted", on: allMembers, exception: quorumLost, host: restartDaemon},
	{name: "standby-disk-full", on: theStandby, lasts: 8, host: fill("/var/lib")},
	{name: "all-root-disks-stall", on: allHosts, lasts: 20, outside: stallRootDisk}, // nginx hangs on its access log, and is restarted
	{name: "root-disk-stalls", on: serving, lasts: 20, exception: logStalled, outside: stallRootDisk},
	{name: "pair-root-disks-stall", layout: twoNodes, on: allServers, lasts: 20, outside: stallRootDisk},
	{name: "pair-root-disk-stalls", layout: twoNodes, on: serving, lasts: 20, exception: logStalled, outside: stallRootDisk},
	{name: "standby-disk-stalls", on: theStandby, lasts: 10, outside: stallDataDisk},
	{name: "witness-loses-power", on: theWitness, lasts: 7, noRestart: true, outside: cutPower},
	{name: "standby-boots-late", on: allHosts, lasts: 10, exception: coldStart, outside: untilJournalsAreChecked(delayStandbyBoot)},
	{name: "all-paused", on: allHosts, lasts: 3, outside: pauseMachines},
}

const (
	victimExited = "test ! -e /proc/$(</run/victim$name)"
	defaultLogin = "identified via mysql_native_password using 'invalid' or unix_socket"
)

var (
	crash = allPrograms(scripts{do: "kill -KILL $pid", proof: "test ! -e /proc/$pid"})
	hang  = allPrograms(scripts{do: "kill -STOP $pid; kill -STOP $pid $(pgrep -P $pid)", proof: "stopped $pid",
		undo: "kill -CONT $pid $(pgrep -P $pid) || true"})
	killChild     = scripts{do: "pgrep -o -P $pid >/run/victim$name; kill -KILL $(</run/victim$name)", proof: victimExited}
	stallDaemon   = scripts{do: "daemon >/run/victim; kill -STOP $(</run/victim)", proof: "stopped $(</run/victim)", undo: "kill -CONT $(</run/victim) || true"}
	restartDaemon = scripts{do: "daemon >/run/victim; systemctl restart $unit", proof: victimExited}
)

// hide removes a file, and restores it unless it has been recreated.
func hide(path string) scripts {
	f := "f=" + path + "; "
	return scripts{do: f + "mv $f $f.gone", proof: f + "test ! -e $f", undo: f + "mv -nT $f.gone $f"}
}

// fill takes all space of a file system, including any that is freed later. It leaves the disk's image sparse.
func fill(dir string) scripts {
	f := "f=" + dir + "/filler; "
	return scripts{
		do:    "job '" + f + "while :; do fallocate -l 4G $f; head -c 1M /dev/zero >>$f; sleep 0.2; done 2>/dev/null'",
		proof: f + "says 'no space left' dd if=/dev/zero of=$f.2 bs=64k count=1 oflag=append conv=notrunc", undo: f + "endjob; rm -f $f $f.2"}
}

func firewall(rule string) scripts {
	const table = `t="inet mishap$name"; `
	return scripts{do: table + `nft "add table $t; add chain $t in { type filter hook input priority 0; }; add rule $t in ` + rule + `"`,
		proof: table + "says 'packets [1-9]' nft list table $t", undo: table + "nft delete table $t"}
}

// leakConnections imitates an application that keeps opening connections and never closes one.
func leakConnections(login, proof string) scripts {
	return scripts{proof: proof, undo: "endjob",
		do: `job 'for i in {1..900}; do exec {fd}<>/dev/tcp/$addr/$port; printf "` + login + `" >&$fd; ((i < 160)) || sleep 0.05; done'`}
}

// alterAdmins changes both local MariaDB accounts, one of which the check uses. The client has its own account.
func alterAdmins(change, refusal, undo string) scripts {
	const alter = `my "alter user mysql@localhost %s; alter user root@localhost %[1]s"`
	return scripts{do: fmt.Sprintf(alter, change), proof: "says '" + refusal + "' mariadb -e 'select 1'", undo: fmt.Sprintf(alter, undo)}
}

func stepClock(seconds string) scripts {
	step := "ownkernel; step=" + seconds + "; "
	return scripts{do: step + `date +%s >/run/before; date -s "$step seconds"`,
		proof: step + "(( ($(date +%s) - $(</run/before) - step) / 60 == 0 ))", undo: step + `date -s "$((-step)) seconds"`}
}

// outsideFault acts on containers from outside for the time d. It proves its own effect.
type outsideFault func(t *testing.T, r *twinRig, ms []*Machine, d time.Duration)

// disconnect calls off, proves that the machines no longer accept connections, and calls on after d.
func disconnect(t *testing.T, r *twinRig, ms []*Machine, d time.Duration, off, on func(*Machine)) {
	reachable := func(want bool) error {
		return concurrently(ms, func(m *Machine) error {
			c, err := r.dial("tcp", m.Addr.String()+":22")
			if err == nil {
				c.Close()
			}
			if (err == nil) != want {
				return fmt.Errorf("%s is reachable: %v, want %v", m.Name, !want, want)
			}
			return nil
		})
	}
	require(t, r.retry(10, func() error { return reachable(true) }))
	for _, m := range ms {
		off(m)
		defer on(m)
	}
	end := time.After(d)
	require(t, reachable(false))
	<-end
}

func unplug(t *testing.T, r *twinRig, ms []*Machine, d time.Duration) {
	disconnect(t, r, ms, d, (*Machine).Cut, (*Machine).Join)
}

func leaveSwitch(t *testing.T, m *Machine) {
	require(t, m.sw.Netlink().LinkSetNoMaster(m.sw.LinkByName(m.port)))
}

func joinSwitch(t *testing.T, m *Machine) {
	require(t, m.sw.Netlink().LinkSetMaster(m.sw.LinkByName(m.port), m.sw.LinkByName("br0")))
}

// silence makes the switch drop all traffic while the links stay up.
func silence(t *testing.T, r *twinRig, ms []*Machine, d time.Duration) {
	disconnect(t, r, ms, d, func(m *Machine) { leaveSwitch(t, m) }, func(m *Machine) { joinSwitch(t, m) })
}

// pauseMachines stops all processes and traffic, as a hypervisor does for a snapshot. The clocks keep running.
func pauseMachines(t *testing.T, r *twinRig, ms []*Machine, d time.Duration) {
	freeze := func(m *Machine, state string) {
		require(t, os.WriteFile(m.group.Path()+"/cgroup.freeze", []byte(state), 0))
	}
	disconnect(t, r, ms, d, func(m *Machine) { freeze(m, "1"); leaveSwitch(t, m) }, func(m *Machine) { joinSwitch(t, m); freeze(m, "0") })
}

func cutPower(t *testing.T, r *twinRig, ms []*Machine, d time.Duration) {
	powerOff(t, r, ms, d)
	bootAll(t, ms)
}

// untilJournalsAreChecked extends a power cut by the wait that the exception for a cold start covers.
func untilJournalsAreChecked(fault outsideFault) outsideFault {
	return func(t *testing.T, r *twinRig, ms []*Machine, d time.Duration) {
		fault(t, r, ms, d)
		script := "journalctl -b -u hanode >/run/log.txt"
		for _, p := range r.programs {
			if strings.Contains(p.spec, "\n  volume ") {
				script += `; grep -q 'the volume server is ready" service=` + p.service + " ' /run/log.txt"
			}
		}
		require(t, concurrently([]*twinHost{r.a, r.b}, func(h *twinHost) error { return r.retry(5, func() error { return r.sh(h, nil, script) }) }))
	}
}

// delayStandbyBoot cuts the power of all hosts, and boots the standby d after the others.
func delayStandbyBoot(t *testing.T, r *twinRig, ms []*Machine, d time.Duration) {
	standby := r.hosts(theStandby, r.programs[0])[0].container
	powerOff(t, r, ms, r.second)
	bootAll(t, slices.DeleteFunc(ms, func(m *Machine) bool { return m == standby }))
	time.Sleep(d)
	bootAll(t, []*Machine{standby})
}

func powerOff(t *testing.T, r *twinRig, ms []*Machine, d time.Duration) {
	disconnect(t, r, ms, d, func(m *Machine) { // without waiting, so that all machines fail together
		m.Cut()
		require(t, os.WriteFile(m.group.Path()+"/cgroup.kill", []byte("1"), 0))
	}, (*Machine).Die)
}

func stallDataDisk(t *testing.T, _ *twinRig, ms []*Machine, d time.Duration) {
	require(t, concurrently(ms, func(m *Machine) error { return stallDisk(m, "disk", d) }))
}

func stallRootDisk(t *testing.T, _ *twinRig, ms []*Machine, d time.Duration) {
	require(t, concurrently(ms, func(m *Machine) error { return stallDisk(m, "changes", d) }))
}

// stallDisk blocks all writes to the disk that is mounted under this name in the machine's directory.
// Its shell outlives an interrupted test, because a blocked writer cannot be killed.
func stallDisk(m *Machine, name string, d time.Duration) error {
	const script = `cd "$1"; test $(stat -c %d .) != $(stat -c %d ..); rm -f probe
		fsfreeze -f .; trap 'fsfreeze -u .; wait' EXIT
		touch probe & sleep $0; test ! -e probe`
	cmd := exec.Command("nsenter", "-t", fmt.Sprint(m.cmd.Process.Pid), "-m", "sh", "-ec", script, fmt.Sprint(d.Seconds()), m.dir+"/"+name)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("stall the disk of %s: %w\n%s", m.Name, err, out)
	}
	return nil
}
