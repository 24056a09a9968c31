package collect

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/verify"
)

const (
	warn   = api.VerifyWarn
	fail   = api.VerifyFail
	refuse = "refuse" // it fails, and a move to b is refused
)

// fault is planted in a bed on which the check passes.
type fault struct {
	check, want string
	plant       func(*bed)
	setups      []func(*bed)
}

func planted(check, want string, plant func(*bed), setups ...func(*bed)) fault {
	return fault{check, want, plant, setups}
}

func allFaults() []fault {
	return slices.Concat(memberFaults, hostFaults, networkFaults, serviceFaults, programFaults, volumeFaults, appFaults, siteFaults, recoveryFaults)
}

func TestEveryCheckHasAPlantedFault(t *testing.T) {
	r, faults, seen := newBed(t).report(), allFaults(), map[string]bool{}
	for _, c := range r.Checks {
		if !slices.ContainsFunc(faults, func(f fault) bool { return f.check == c.ID }) || seen[c.ID] {
			t.Errorf("%s has no planted fault, or is in the table twice", c.ID)
		}
		seen[c.ID] = true
	}
	for _, c := range verify.Table() {
		if c.Kind == verify.Blocking && !slices.ContainsFunc(faults, func(f fault) bool { return f.check == c.ID && f.want == refuse }) {
			t.Errorf("no planted fault makes %s refuse a move", c.ID)
		}
	}
	if len(seen) < 120 {
		t.Errorf("there are only %d checks", len(seen))
	}
}

func TestEachCheckFindsItsFault(t *testing.T) {
	for _, f := range allFaults() {
		t.Run(f.check, func(t *testing.T) {
			b := newBed(t)
			for _, setup := range f.setups {
				setup(b)
			}
			before := b.report()
			if c := b.result(before, f.check); c.State != api.VerifyOK || before.Counts.Fail > 0 {
				t.Fatalf("before the fault: %+v, and the failures %+v", c, before.Findings(fail))
			}
			f.plant(b)
			c := b.result(b.report(), f.check)
			if c.State != strings.Replace(f.want, refuse, fail, 1) {
				t.Fatalf("want %s, got %+v", f.want, c)
			}
			for _, found := range c.Findings {
				if t.Log(found.Subject(), found.Text); found.Text == "" || strings.Contains(found.Text, "%!") || strings.Contains(found.Remedy, "SERVICE") || found.Remedy == "" && found.State != api.VerifySkipped {
					t.Errorf("the finding has no proper text or no remedy: %+v", found)
				}
			}
			predicted := slices.ContainsFunc(c.Findings, func(f api.VerifyFinding) bool { return f.BlocksMove })
			if refused := slices.Contains(b.refusals(), f.check); refused != (f.want == refuse) || predicted != refused {
				t.Errorf("want %s, but the move is refused: %v, and the report says: %v", f.want, refused, predicted)
			}
		})
	}
}

// sys writes system files of the standby: a path, its content, and so on.
func sys(pairs ...string) func(*bed) {
	return func(b *bed) {
		for pair := range slices.Chunk(pairs, 2) {
			b.put(b.b, pair[0], pair[1])
		}
	}
}

func raised(code, object string) func(*bed) {
	return func(b *bed) {
		b.f.Status.Alarms = []api.Alarm{{Code: code, Object: object, Text: "the text of " + code}}
	}
}

func labeled(kind string) string {
	return "20 1 8:1 / / rw - ext4 /dev/sda1 rw\n21 20 0:40 / @DIR@/vol rw - fuse.hanode hanode:db/data rw,context=system_u:object_r:" + kind + ":s0,allow_other"
}

func mounted(kind, options string) func(*bed) {
	return sys("/proc/self/mountinfo", "20 1 8:1 / / rw - ext4 /dev/sda1 rw\n21 20 8:2 / @DIR@ "+options+" - "+kind+" /dev/sdb "+options)
}

func inspected(a verify.Aspect) func(*bed) {
	return func(b *bed) {
		b.b.inspected[a] = []spec.Problem{{Service: "db", Where: "process", What: "apply reports this"}}
	}
}

func (b *bed) memberB() *api.Member { return &b.f.Status.Members[1] }

var memberFaults = []fault{
	planted("member.reachable", fail, func(b *bed) { b.f.Status.Members[2].State = api.MemberSilent }),
	planted("member.quorum", fail, func(b *bed) { b.f.Status.Cluster.Quorum = false }),
	planted("member.quorum-margin", fail, func(b *bed) { b.f.Status.Cluster.Votes.Heard = 2 }),
	planted("member.can-vote", fail, raised("cannot-vote", "w")),
	planted("network.tcp", fail, raised("connection-failed", "a/w")),
	planted("member.odd-votes", warn, func(b *bed) { b.f.Status.Cluster.Votes = api.Votes{Heard: 4, Total: 4, Needed: 3} }),
	planted("member.joined", warn, func(b *bed) { b.memberB().State = api.MemberJoining }),
	planted("member.healthy", warn, func(b *bed) { b.health.Unhealthy = "the daemon keeps missing its timers" }),
	planted("member.drained", warn, func(b *bed) { b.memberB().Operator.Since = api.At(b.f.Now.Add(-2 * day)) },
		func(b *bed) {
			b.memberB().State, b.memberB().Operator = api.MemberDrained, &api.OperatorState{Since: api.At(b.f.Now)}
		}),
	planted("member.witness-placement", fail, func(b *bed) { b.b.addresses["eth2"] = []string{"10.0.0.13/32"} }),
	planted("member.separate-kernels", warn, sys(verify.BootID, "boot-a")),
	planted("member.machine-id", warn, sys("/etc/machine-id", "id-a")),
	planted("member.version", warn, func(b *bed) { b.memberB().Version = "2" }),
	planted("member.feature-level", warn, func(b *bed) { b.f.Upgrade.Value.Level = 4 }),
	planted("member.restarted", warn, func(b *bed) { b.health.OldCode = true }),
	planted("member.profile", warn, func(b *bed) { b.health.Unfit = "timers on b fire late" }),
	planted("member.realtime", warn, func(b *bed) { b.health.Realtime = false }),
	planted("member.log-latency", warn, func(b *bed) { b.health.Fsync = 40 * time.Millisecond }),
	planted("member.state-space", fail, func(b *bed) { b.health.FreeBytes, b.health.FreePercent = 100<<20, 1 }),
	planted("member.log-store", fail, raised("store-stalled", "b")),
	planted("member.certificates", fail, func(b *bed) { b.f.Certs.Value.Members[0].Until = api.At(b.f.Now.Add(day)) }),
	planted("member.authority-key", warn, func(b *bed) { b.remove("b/state/ca.key") }),
	planted("clock.synchronized", warn, func(b *bed) { b.b.maxError = 16_000_000 }),
	planted("clock.offset", warn, func(b *bed) { b.health.ClockOffset = -2 * time.Second }),
	planted("clock.source", fail, sys(verify.ClockSource, "jiffies")),
	planted("clock.namespace", warn, sys("/proc/self/timens_offsets", "monotonic 0 0\nboottime 86400 0")),
	planted("clock.suspend", warn, sys("/etc/systemd/logind.conf.d/idle.conf", "[Login]\nIdleAction=suspend")),
	planted("spec.ignore-list", warn, func(b *bed) { b.f.Spec.VerifyIgnore = []string{"host.lode"} }, func(b *bed) { b.f.Spec.VerifyIgnore = []string{"host.load@b"} }),
}

const dropIn = "/etc/systemd/system/hanode.service.d/local.conf"

func rebootsAt(at string) string {
	return "Unattended-Upgrade::Automatic-Reboot \"true\";\nUnattended-Upgrade::Automatic-Reboot-Time \"" + at + "\";"
}

var hostFaults = []fault{
	planted("host.kernel", warn, sys(verify.Release, "5.4.0-150-generic")),
	planted("host.cgroups", fail, func(b *bed) { b.b.NoCgroups = "cgroup2 is not mounted" }),
	planted("host.packet-gate", warn, func(b *bed) { b.health.EBPF = false }),
	planted("host.firewall-flush", warn, sys("/etc/systemd/system/sysinit.target.wants/nftables.service", ""), sys("/etc/nftables.conf", "flush ruleset"), func(b *bed) { b.health.EBPF = false }),
	planted("host.load", warn, sys(verify.LoadAverage, "0.1 9.5 0.3 1/200 4711")),
	planted("host.steal-time", warn, sys("/proc/stat", "cpu  100 0 100 700 0 0 0 100 0 0\ncpu0 1")),
	planted("host.memory-available", warn, sys("/proc/meminfo", "MemTotal: 8000000 kB\nMemAvailable: 100000 kB")),
	planted("host.memory-pressure", warn, sys("/proc/pressure/memory", "full avg10=0 avg60=0 avg300=12.00 total=0")),
	planted("host.io-pressure", warn, sys("/proc/pressure/io", "full avg10=0 avg60=0 avg300=45.00 total=0")),
	planted("host.oom-kills", warn, sys("/proc/vmstat", "oom_kill 2")),
	planted("host.memory-errors", fail, sys("/sys/devices/system/edac/mc/mc1/ue_count", "1")),
	planted("host.raid", fail, sys("/sys/block/md0/md/degraded", "1")),
	planted("host.filesystem-errors", fail, sys("/sys/fs/ext4/sda1/errors_count", "3")),
	planted("host.file-table", warn, sys(verify.FileNr, "95000\t0\t100000")),
	planted("host.process-table", warn, sys(verify.LoadAverage, "0.1 0.1 0.1 1/30000 4711")),
	planted("host.open-files", warn, sys("/proc/self/limits", "Max open files  1024  4096  files")),
	planted("host.panic-reboot", warn, sys(verify.Panic, "0")),
	planted("host.state-durable", warn, mounted("tmpfs", "rw")),
	planted("host.state-inodes", fail, func(b *bed) { b.b.statfs.Ffree = 0 }),
	planted("host.unit-enabled", fail, func(b *bed) { b.remove("b/etc/systemd/system/multi-user.target.wants") }),
	planted("host.unit-restart", fail, sys(dropIn, "[Service]\nRestart=no")),
	planted("host.unit-kill-mode", fail, sys(dropIn, "[Service]\nKillMode = control-group")),
	planted("host.unit-delegate", fail, sys(dropIn, "[Service]\nDelegate=no")),
	planted("host.automatic-reboot", fail, sys("/etc/apt/apt.conf.d/60local", rebootsAt("02:00")),
		sys("/etc/apt/apt.conf.d/60local", rebootsAt("04:00")), func(b *bed) { b.put(b.a, "/etc/apt/apt.conf.d/60local", rebootsAt("02:00")) }),
	planted("host.pending-reboot", warn, sys("/run/reboot-required", "")),
	planted("parity.kernel", warn, sys(verify.Release, "6.1.0"), sys(verify.Release, "6.6.99")),
	planted("parity.architecture", warn, sys("/proc/sys/kernel/arch", "s390x")),
	planted("parity.time-zone", warn, func(b *bed) { b.must(os.Symlink("/usr/share/zoneinfo/Asia/Tokyo", b.b.Root+"/etc/localtime")) }),
	planted("parity.locale", warn, sys("/etc/default/locale", `LANG="de_DE.UTF-8"`)),
	planted("parity.trusted-certificates", warn, sys("/etc/ssl/certs/ca-certificates.crt", "OTHER ROOTS")),
	planted("parity.confinement", warn, sys("/sys/fs/selinux/enforce", "1")),
	planted("program.labels", refuse, func(b *bed) { b.put(b.b, "/proc/self/mountinfo", labeled("var_t")) }, func(b *bed) {
		b.put(b.a, "/sys/fs/selinux/enforce", "1")
		b.put(b.b, "/sys/fs/selinux/enforce", "1")
		b.put(b.a, "/proc/self/mountinfo", labeled("postgresql_db_t"))
		b.put(b.b, "/proc/self/mountinfo", labeled("postgresql_db_t"))
	}),
	planted("parity.sysctls", warn, sys("/proc/sys/vm/max_map_count", "262144")),
	planted("parity.huge-pages", warn, sys("/proc/meminfo", "HugePages_Total: 512")),
	planted("parity.cpus", warn, sys("/proc/stat", "cpu  1\ncpu0 1")),
	planted("parity.memory", warn, sys("/proc/meminfo", "MemTotal: 2000000 kB")),
	planted("parity.memory-limits", warn, sys("/proc/meminfo", "MemTotal: 500000 kB")),
}

const eth1 = "/sys/class/net/eth1/"

var networkFaults = []fault{
	planted("network.address", fail, func(b *bed) { delete(b.b.addresses, "eth1") }),
	planted("network.connected", fail, func(b *bed) { b.memberB().Reaches["w"][1].State = "down" }, func(b *bed) { b.memberB().Reaches["w"][0].State = "down" }),
	planted("network.links-up", warn, raised("link-down", "b 10.1.0.12:7400")),
	planted("network.redundant", warn, func(b *bed) { b.memberB().Links = b.memberB().Links[:1] }),
	planted("network.separate-interfaces", warn, func(b *bed) { b.b.addresses = map[string][]string{"eth0": {"10.0.0.12/24", "10.1.0.12/24"}} }),
	planted("network.round-trip", warn, func(b *bed) { b.memberB().Reaches["w"][0].RTTMs = api.Ms(90 * time.Millisecond) }),
	planted("network.mtu", warn, sys(eth1+"mtu", "1000")),
	planted("network.mtu-match", warn, sys(eth1+"mtu", "9000")),
	planted("network.speed", warn, sys(eth1+"speed", "100")),
	planted("network.duplex", warn, sys(eth1+"duplex", "half")),
	planted("network.errors", warn, sys(eth1+"statistics/rx_errors", "20000")),
	planted("network.flapping", warn, sys(eth1+"carrier_changes", "80")),
	planted("network.bond", warn, sys("/sys/class/net/p2/bonding_slave/mii_status", "down"),
		sys(eth1+"bonding/slaves", "p1 p2", "/sys/class/net/p1/bonding_slave/mii_status", "up", "/sys/class/net/p2/bonding_slave/mii_status", "up")),
	planted("network.reverse-path", warn, func(b *bed) { b.b.addresses = map[string][]string{"eth0": {"10.0.0.12/8"}, "eth1": {"10.1.0.12/8"}} }),
	planted("network.conntrack", warn, sys(verify.Conntracks, "65000")),
	planted("vip.subnet", fail, func(b *bed) { b.b.addresses["eth0"] = []string{"10.0.0.12/24"} }),
	planted("vip.only-on-active", fail, func(b *bed) { b.b.addresses["lo"] = []string{"10.0.0.50/32"} }, func(b *bed) { b.a.addresses["lo"] = []string{"10.0.0.50/32"} }),
	planted("vip.not-configured", fail, sys("/etc/netplan/50.yaml", "addresses: [10.0.0.12/24, 10.0.0.50/24]")),
	planted("vip.not-configured", fail, sys("/etc/network/interfaces.d/vip", "iface eth0:1 inet static\n address 10.0.0.50")),
	planted("vip.no-conflict", fail, raised("duplicate-address", "10.0.0.50"), raised("duplicate-address", "10.0.0.51")),
	planted("vip.carrier", fail, raised("unreachable", "db"), raised("unreachable", "db2")),
	planted("vip.arp", fail, sys("/proc/sys/net/ipv4/conf/all/arp_ignore", "8")),
	planted("vip.ipv6", fail, sys("/proc/sys/net/ipv6/conf/eth0/disable_ipv6", "1")),
	planted("vip.routing-daemon", warn, func(b *bed) { b.remove("b/proc/77") }, func(b *bed) {
		b.sv.VIPs[0].Interface, b.a.addresses["lo"], b.b.addresses["lo"] = "lo", nil, nil
	}),
	planted("dns.update", fail, func(b *bed) {
		b.file("tsig.key", tsigKey("c29tZSBvdGhlciBzZWNyZXQ="))
	}, withName),
	planted("dns.key-mode", warn, func(b *bed) { b.chmod("tsig.key", 0o644) }, withName),
	planted("dns.published", warn, func(b *bed) { b.st.Names[0] = api.DNSName{Text: "ns2 returns the old address"} }, withName),
	planted("dns.ttl", warn, func(b *bed) { b.sv.DNS[0].TTL = time.Hour }, withName),
}

var serviceFaults = []fault{
	planted("service.running", fail, func(b *bed) { b.st.State, b.st.Protection = api.StateFailed, api.Down }),
	planted("service.protected", warn, func(b *bed) { b.st.Protection, b.st.ProtectionReasons = api.Degraded, []string{api.ReasonNoStandby} }),
	planted("service.standby-ready", fail, func(b *bed) { b.b.services.Unready = verify.Known("another program is listening on port 80") }),
	planted("service.second-node", warn, func(b *bed) { b.sv.Nodes = b.sv.Nodes[:1] }),
	planted("service.fenceable", fail, raised("fence-unverified", "db")),
	planted("service.not-paused", warn, func(b *bed) { b.st.PausedUntil = api.At(b.f.Now.Add(time.Hour)) }),
	planted("service.not-paused", fail, func(b *bed) { b.st.State = api.StateHeld }),
	planted("service.not-avoiding", warn, func(b *bed) { b.st.Avoids = []api.Avoided{{Node: "b", By: "alice"}} }),
	planted("service.failure-policy", warn, func(b *bed) { b.sv.OnFailure.Then = "stop" }),
	planted("service.capacity", warn, func(b *bed) { b.f.Spec.Nodes = map[string]cluster.NodeSpec{"b": {Capacity: 30}} }),
	planted("service.has-check", warn, func(b *bed) { b.sv.Checks[0].From = []string{"standby"} }),
	planted("service.check-target", warn, func(b *bed) { b.sv.Checks[0].Target = "10.0.0.50:80" }),
	planted("service.checks-succeed", warn, func(b *bed) { b.st.Checks[0].State = "failing" }),
	planted("service.check-margin", warn, func(b *bed) { b.st.Checks[0].TookMs = api.Ms(900 * time.Millisecond) }),
	planted("service.start-timeout", warn, func(b *bed) { b.st.LastMove.ReadyMs = api.Ms(50 * time.Second) }),
	planted("service.restarts", warn, func(b *bed) { b.st.Processes[0].Restarts = 3 }),
	planted("service.hooks", warn, raised("hook-failed", "db/note")),
	planted("service.current-code", warn, raised("old-code", "db")),
	planted("service.practiced", warn, func(b *bed) { b.st.LastMove.At = api.At(b.f.Now.Add(-100 * day)) }),
	planted("alert.configured", warn, func(b *bed) { b.f.Spec.Alerts = nil }),
	planted("alert.delivered", fail, raised("alert-broken", "mail")),
	planted("alert.failover-reviewed", warn, raised("failed-over", "db")),
	planted("alert.failover-rate", warn, func(b *bed) {
		b.f.Decisions.Value = slices.Repeat([]api.Decision{{Service: "db", Kind: "failover", At: api.At(b.f.Now)}}, 3)
	}),
	planted("access.approvers", warn, func(b *bed) { b.sv.Approvers = []string{"bob"} }, func(b *bed) { b.sv.Approvers = []string{"app", "alice", "ann@example.org"} }),
	planted("access.administrators", warn, sys("/etc/group", "hanode:x:900:alice,bob")),
	planted("access.state-directory", fail, func(b *bed) { b.chmod("b/state/ca.key", 0o644) }),
	planted("access.credentials", warn, func(b *bed) { b.f.Operators.Value[0].Until = api.At(b.f.Now.Add(day)) }),
	planted("access.tokens", warn, func(b *bed) { b.f.Tokens[0] = b.f.Now.Add(30 * day) }),
}

// compiled makes the program a real dynamically linked executable, after edit has changed it.
func compiled(edit func(elf string) string) func(*bed) {
	return func(b *bed) {
		content, err := os.ReadFile("/bin/true")
		if b.must(err); !strings.Contains(string(content), "libc.so.6") {
			b.Skip("/bin/true is not linked with glibc")
		}
		b.executable("app", edit(string(content)))
	}
}

func replaced(old, with string) func(*bed) {
	return compiled(func(elf string) string { return strings.Replace(elf, old, with, 1) })
}

var (
	asELF  = replaced("", "")
	asUnit = func(b *bed) {
		b.p.Start, b.p.Systemd, b.b.Env.Unit = nil, "app.service", func(string) error { return nil }
	}
)

var programFaults = []fault{
	planted("program.installed", refuse, func(b *bed) { b.remove("app") }),
	planted("program.accounts", refuse, func(b *bed) { delete(b.b.uids, "app") }),
	planted("program.directories", refuse, func(b *bed) { b.remove("work") }),
	planted("program.units", refuse, func(b *bed) { b.b.Env.Unit = func(string) error { return errors.New("no such unit") } }, asUnit),
	planted("program.unit-control", fail, func(b *bed) {
		b.b.Env.Startable = func(string) []spec.Problem { return []spec.Problem{{What: "the unit is masked"}} }
	}, asUnit),
	planted("program.agent-files", refuse, func(b *bed) { b.remove("app") }, asAgent),
	planted("program.agent-files", refuse, func(b *bed) { b.remove("my.cnf") }, asAgent),
	planted("program.agent-accounts", refuse, func(b *bed) { b.b.uids["app"]++ }, asAgent),
	planted("program.agent-accounts", refuse, func(b *bed) { delete(b.b.uids, "app") }, asAgent),
	planted("program.agents", fail, func(b *bed) { b.b.Env.Agent = func(string, string) error { return errors.New("no such agent") } },
		func(b *bed) { b.p.Start, b.p.OCF = nil, "heartbeat:Dummy" }),
	planted("program.other-requirements", fail, func(b *bed) {
		b.f.Spec.Alerts = []cluster.AlertSpec{{Name: "pager", Kind: "exec", Argv: []string{b.dir + "/pager"}}}
	}),
	planted("program.kernel-features", refuse, inspected(verify.Features)),
	planted("program.kernel-limits", warn, inspected(verify.Limits)),
	planted("program.not-started-twice", fail, inspected(verify.Rivals)),
	planted("program.interpreter", refuse, func(b *bed) { b.executable("app", "#!/usr/bin/python1\n") }),
	planted("program.interpreter", refuse, func(b *bed) { b.executable("app", "#!/bin/sh\r\nexit 0\r\n") }),
	planted("program.format", refuse, func(b *bed) { b.executable("app", "") }),
	planted("program.format", refuse, compiled(func(elf string) string { return elf[:5000] }), asELF),
	planted("program.format", refuse, compiled(func(elf string) string { return elf[:18] + "\x16\x00" + elf[20:] }), asELF),
	planted("program.libraries", refuse, replaced("libc.so.6", "libq.so.6"), asELF, func(b *bed) { b.p.EnvFile = "" }),
	planted("program.libraries", refuse, replaced("GLIBC_2.", "GLIBC_9."), asELF, func(b *bed) { b.p.EnvFile = "" }),
	planted("program.libraries", refuse, replaced("/ld-", "/lx-"), asELF, func(b *bed) { b.p.EnvFile = "" }),
	planted("program.libraries", warn, replaced("libc.so.6", "libq.so.6"), asELF), // the environment file may set LD_LIBRARY_PATH
	planted("program.noexec", refuse, mounted("ext4", "rw,noexec")),
	planted("program.permission", refuse, func(b *bed) { b.chmod("app", 0o750) }),
	planted("program.directory-permission", refuse, func(b *bed) { b.chmod("work", 0o700) }),
	planted("program.directory-permission", warn, func(b *bed) { b.chmod("work", 0o700) }, func(b *bed) { b.sv.Hooks[0].At = "before-start" }),
	planted("program.denials", warn, logged(time.Minute, deniedGetattr)),
	planted("program.not-writable", fail, func(b *bed) { b.chmod("app", 0o777) }),
	planted("program.environment-file", refuse, func(b *bed) { b.remove("env") }),
	planted("program.environment-file", warn, func(b *bed) { b.remove("env") }, func(b *bed) { b.sv.Hooks[0].At = "before-start" }),
	planted("program.environment-file", fail, func(b *bed) { b.remove("env"); b.collectActive() }),                    // the service runs without it
	planted("program.environment-file", fail, func(b *bed) { b.remove("env") }, func(b *bed) { b.p.Standby = "hot" }), // it has started already
	planted("program.file-limit", fail, sys(verify.NrOpen, "4096")),
	planted("program.same-ids", refuse, func(b *bed) { b.b.uids["app"] = 4243 }),
	planted("program.same-ids", warn, func(b *bed) { b.b.uids["app"] = 4243 }, func(b *bed) { b.sv.Volumes = nil }),
	planted("program.same-files", fail, func(b *bed) { b.file("app.conf", "two") }),
	planted("program.same-build", warn, func(b *bed) { b.script("app", "exit 1") }),
	planted("program.same-build", warn, func(b *bed) {
		other, err := os.ReadFile("/bin/false")
		b.must(err)
		b.executable("app", string(other))
	}, asELF),
	planted("program.same-environment", warn, func(b *bed) { b.file("env", "A=2") }),
	planted("user.db.license", refuse, func(b *bed) { b.remove("license") }, func(b *bed) {
		b.sv.Verifies = []cluster.VerifySpec{{Name: "license", Exec: []string{"/bin/cat", b.file("license", "")}, Timeout: time.Minute, BeforeMove: true}}
	}),
	planted("user.mounted", warn, func(b *bed) { b.remove("marker") }, func(b *bed) {
		b.f.Spec.Verifies = []cluster.VerifySpec{{Name: "mounted", Exec: []string{"/bin/cat", b.file("marker", "")}, Timeout: time.Minute, Severity: "warn"}}
	}),
}

var volumeFaults = []fault{
	planted("volume.in-sync", fail, func(b *bed) { b.st.InSync = []string{"a"} }),
	planted("volume.disk-healthy", fail, raised("disk-failed", "db")),
	planted("volume.keeps-up", warn, raised("standby-slow", "db/b")),
	planted("volume.scrub-clean", fail, raised("copies-differ", "db/data")),
	planted("volume.no-divergence", warn, raised("divergent", "db")),
	planted("volume.connected", warn, raised("disconnected", "db")),
	planted("volume.no-stale-mounts", warn, raised("dead-mount", "db")),
	planted("volume.image-space", warn, func(b *bed) { b.sv.Volumes[0].Layout, b.sv.Volumes[0].Size = "image", 1<<50 }),
	planted("volume.scrub-enabled", warn, func(b *bed) { b.sv.Volumes[0].Scrub = 0 }),
	planted("volume.mode", warn, func(b *bed) { b.sv.Volumes[0].Mode = "async" }),
	planted("volume.alone-ack", warn, func(b *bed) { b.sv.AloneAck = "memory" }),
	planted("volume.writable", refuse, mounted("ext4", "ro")),
	planted("volume.filesystem", warn, sys("/sys/dev/block/8:2/uevent", "MAJOR=8\nDEVNAME=sdb", "/sys/fs/ext4/sdb/journal_task", "<none>"), mounted("ext4", "rw")),
	planted("volume.filesystem", warn, mounted("tmpfs", "rw"), mounted("xfs", "rw")),
	planted("volume.barriers", fail, mounted("ext4", "rw,nobarrier")),
	planted("volume.ordered-data", warn, mounted("ext4", "rw,data=writeback")),
	planted("volume.mounted-at-boot", warn, sys("/etc/fstab", "/dev/sdb @DIR@ xfs noauto 0 0"), mounted("xfs", "rw"), sys("/etc/fstab", "/dev/sdb @DIR@/ xfs defaults 0 0")),
	planted("volume.free-space", fail, func(b *bed) { b.b.statfs.Bavail = 100 }),
	planted("volume.free-inodes", warn, func(b *bed) { b.b.statfs.Ffree = 100 }),
	planted("volume.standby-space", warn, func(b *bed) { b.b.statfs.Bavail /= 4 }),
	planted("volume.journal", warn, func(b *bed) { b.a.services.WriteRates[0] = 50 << 20; b.collectActive() }),
	planted("volume.backing-private", warn, func(b *bed) { b.chmod("backing", 0o755) }),
	planted("volume.symlinks", warn, func(b *bed) {
		b.must(os.Symlink("../../work", b.dir+"/backing/tree/sub/out"))
		b.collectActive()
	}, func(b *bed) { b.must(os.Symlink(b.dir+"/vol/sub", b.mkdir("backing/tree/sub")+"/in")) }),
	planted("volume.cron-jobs", warn, sys("/etc/cron.d/clean", "0 3 * * * root find @DIR@/vol/tmp -delete"), sys("/etc/cron.d/other", "0 3 * * * root ls @DIR@/volume")),
	planted("memory.space", fail, func(b *bed) { b.sv.Memories[0].Size = 1 << 44 }),
	planted("memory.checkpoints", warn, func(b *bed) { b.st.Regions[0].LateMs = api.Ms(time.Minute) }),
}

func twoSites(b *bed) {
	b.remote, b.sv.Remotes, b.sv.SiteFailover, b.sv.MaxLoss = true, []cluster.RemoteSpec{{Site: "lyon", MaxRate: 1 << 20}}, "automatic", 10*time.Second
	b.st.Remote = &api.RemoteReplica{State: api.RemoteInSync}
	b.f.Arbiter = verify.Known(&api.ArbiterStatus{Sites: []api.ArbiterView{{Site: "paris"}, {Site: "lyon"}}})
	b.f.Sites = verify.Known(&api.SiteStatus{Services: []api.SiteService{{Name: "db", State: api.SiteHere, Failover: "automatic"}},
		Links:  []api.SiteLink{{Site: "lyon", Guest: "c", State: "connected", Version: "1", Clock: new(api.ClockOffset)}},
		Copies: []api.SiteCopy{{Service: "db", Node: "c", MaxLagMs: api.Ms(30 * time.Second)}}})
}

var siteFaults = []fault{
	planted("site.link", fail, func(b *bed) { b.f.Sites.Value.Links[0].State = "one-way" }, twoSites),
	planted("site.link", fail, raised("site-silent", "lyon"), twoSites),
	planted("site.link", fail, raised("site-lost", "lyon"), twoSites),
	planted("site.version", warn, func(b *bed) { b.f.Sites.Value.Links[0].Version = "2" }, twoSites),
	planted("site.clock", warn, func(b *bed) { b.f.Sites.Value.Links[0].Clock.OffsetMs = api.Ms(time.Minute) }, twoSites),
	planted("site.owner", fail, func(b *bed) { b.f.Sites.Value.Services[0].Unheld = true }, twoSites),
	planted("site.replica", fail, func(b *bed) {
		b.st.Remote = &api.RemoteReplica{State: api.ReasonRemoteUnable, Text: "c has no user app"}
	}, twoSites),
	planted("site.lag", warn, func(b *bed) { b.f.Sites.Value.Copies[0].AgeMs = api.Ms(20 * time.Second) }, twoSites),
	planted("site.rate-limit", warn, func(b *bed) { b.f.Sites.Value.Copies[0].WriteRate = 2 << 20 }, twoSites),
	planted("site.addresses", warn, func(b *bed) { b.sv.VIPs[0].Sites = []string{"paris"} }, twoSites),
	planted("site.spec", warn, raised("site-spec", "db"), twoSites),
	planted("site.automatic", fail, func(b *bed) { b.f.Sites.Value.Services[0].Failover = "manual" }, twoSites),
	planted("site.arbiter", fail, func(b *bed) { b.f.Arbiter.Value.Sites[1].Problem = "c gets no response" }, twoSites),
}

func recoverable(b *bed) {
	b.sv.Rewind, b.sv.Drill, b.sv.Backups = &cluster.RewindSpec{Keep: day}, new(cluster.DrillSpec), []cluster.BackupSpec{{Name: "restic", Exec: []string{"/bin/true"}}}
	b.st.Archives = []api.Archive{{Node: "b", State: api.ArchiveRecording, Earliest: api.At(b.f.Now.Add(-time.Hour)), MaxBytes: 1 << 30, FreeBytes: 1 << 40}}
	b.st.Jobs = []api.Job{{Kind: "drill", LastSuccess: new(api.JobRun)}, {Kind: "backup", Name: "restic", LastSuccess: new(api.JobRun)}}
}

var recoveryFaults = []fault{
	planted("rewind.recording", fail, func(b *bed) { b.st.Archives[0].State, b.st.Archives[0].Why = api.ArchivePaused, "the disk is full" }, recoverable),
	planted("rewind.lag", warn, func(b *bed) { b.st.Archives[0].LagMs = api.Ms(time.Hour) }, recoverable),
	planted("rewind.retention", warn, func(b *bed) { b.st.Archives[0].HistoryBytes = 1 << 30 }, recoverable),
	planted("backup.configured", warn, func(b *bed) { b.sv.Rewind, b.sv.Backups = nil, nil }, recoverable),
	planted("backup.recent", fail, func(b *bed) { b.st.Jobs[1].Overdue = true }, recoverable),
	planted("drill.recent", fail, func(b *bed) {
		b.st.Jobs[0].Failing, b.st.Jobs[0].Last = true, &api.JobRun{Node: "b", Reason: "not ready"}
	}, recoverable),
	planted("fence.tested", fail, func(b *bed) { b.f.Fencing["a"][0].Broken = true }, func(b *bed) {
		b.sv.Fence, b.f.Fencing = cluster.FenceRequired, map[string][]verify.Fencer{"a": {{Node: "b", Tested: true}}, "b": {{Node: "a", Tested: true}}}
	}),
	planted("fence.watchdog", fail, func(b *bed) { b.remove("b/dev/watchdog") }, func(b *bed) {
		b.f.Spec.Nodes = map[string]cluster.NodeSpec{"b": {Watchdog: "/dev/watchdog", Capacity: 100}}
		b.must(os.Symlink(os.DevNull, b.mkdir("b/dev")+"/watchdog"))
	}),
	planted("fence.same-disk", refuse, func(b *bed) { b.b.Env.DiskUUID = func(*cluster.DiskSpec) string { return "two" } },
		func(b *bed) {
			b.sv.Disks = []cluster.DiskSpec{{Name: "san", Device: "/dev/sdx", Path: b.dir + "/san"}}
			b.a.Env.DiskUUID = func(*cluster.DiskSpec) string { return "one" }
			b.b.Env.DiskUUID = b.a.Env.DiskUUID
		}),
	planted("fence.shared-disk", fail, func(b *bed) {
		b.b.Env.Disk = func(string, *cluster.DiskSpec) error { return errors.New("the device does not exist") }
	},
		func(b *bed) { b.sv.Disks = []cluster.DiskSpec{{Name: "san", Device: "/dev/sdx", Path: b.dir + "/san"}} }),
}

func asAgent(b *bed) {
	b.p.Start, b.p.OCF, b.p.Params = nil, "heartbeat:mysql", map[string]string{"config": b.file("my.cnf", "")}
}
