package verify

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/human"
)

// series returns the first two numbers of a kernel release.
func series(s *Subject) (major, minor int) {
	release := need(s, s.Node.Host.Kernel[Release])
	if _, err := fmt.Sscanf(release, "%d.%d", &major, &minor); err != nil {
		need(s, Fact[bool]{Why: "cannot parse the kernel release " + release})
	}
	return major, minor
}

func (s *Subject) memory(field string) int64 {
	value, ok := need(s, s.Node.Host.Memory)[field]
	return need(s, Fact[int64]{Value: value, Known: ok, Why: "/proc/meminfo has no " + field})
}

func unitSetting(key, effect string, accepted ...string) func(*Subject) Result {
	return func(s *Subject) Result {
		return failIf(!slices.Contains(accepted, need(s, s.Node.Host.Unit)[key]), "the daemon's unit does not set %s=%s, so %s", key, accepted[0], effect)
	}
}

func inodesLow(fs FileSystem) Result {
	return failIf(fs.Inodes > 0 && fs.FreeInodes < min(fs.Inodes/20, 100_000), "%s has only %d free inodes", fs.Point, fs.FreeInodes).onlyWarnIf(fs.FreeInodes > 0)
}

func volatile(fs FileSystem) bool { return fs.Type == "tmpfs" || fs.Type == "ramfs" }

const fixUnit = "correct the unit with systemctl edit hanode, and restart the daemon"

var hostChecks = []Check{
	{"host.kernel", "The kernel is Linux 5.8 or later", "upgrade the kernel; 6.6 or later is recommended", Advisory, eachNode, func(s *Subject) Result {
		major, minor := series(s)
		return warnIf(major < 5 || major == 5 && minor < 8, "Linux %d.%d supports hanode only if the distribution has backported features; see hanode node check", major, minor)
	}},
	{"host.cgroups", "The daemon can use cgroup v2", "mount cgroup2, and set Delegate=memory pids in the unit", Monitored, eachNode, func(s *Subject) Result {
		why := need(s, s.Node.Host.NoCgroups)
		return failIf(why != "", "processes cannot be fenced if the daemon hangs: %s", why)
	}},
	{"host.packet-gate", "The packet gate uses eBPF", "use Linux 5.8 or later, and allow eBPF", Advisory, eachNode, func(s *Subject) Result {
		return warnIf(!need(s, s.Health[s.Node.Name]).EBPF, "the packet gate uses nftables, so flushing the ruleset disables it for up to half a second")
	}},
	{"host.firewall-flush", "No firewall reload removes the packet gate", "replace flush ruleset with flush table for each of your own tables", Advisory, eachNode, func(s *Subject) Result {
		file := need(s, s.Node.Host.FlushesRules)
		return warnIf(file != "" && !need(s, s.Health[s.Node.Name]).EBPF, "%s flushes all nftables rules, including the packet gate", file)
	}},
	{"host.load", "The 5-minute load average is below twice the number of CPUs", "reduce the load, or add CPUs", Advisory, eachNode, func(s *Subject) Result {
		load, cpus := s.kernel(LoadAverage, 1), need(s, s.Node.Host.CPUs)
		return warnIf(load > 2*float64(cpus), "the load average is %.1f with %d CPUs", load, cpus)
	}},
	{"host.steal-time", "The hypervisor has taken less than 2% of the CPU time since boot", "reserve CPUs for the virtual machine, or choose a slower profile", Advisory, eachNode, func(s *Subject) Result {
		steal := need(s, s.Node.Host.StealPercent)
		return warnIf(steal >= 2, "steal time is %.1f%%", steal)
	}},
	{"host.memory-available", "At least 5% of the memory is available", "stop other programs, or add memory", Advisory, eachNode, func(s *Subject) Result {
		free := s.memory("MemAvailable")
		return warnIf(free < s.memory("MemTotal")/20, "only %s of memory are available", human.Bytes(free))
	}},
	{"host.memory-pressure", "Tasks wait for memory less than 5% of the time", "stop other programs, or add memory", Advisory, eachNode, func(s *Subject) Result {
		stall := need(s, s.Node.Host.MemoryStall)
		return warnIf(stall >= 5, "all tasks waited for memory %.0f%% of the last five minutes", stall)
	}},
	{"host.io-pressure", "Tasks wait for disks less than 20% of the time", "find the busy disk with iostat -x", Advisory, eachNode, func(s *Subject) Result {
		stall := need(s, s.Node.Host.IOStall)
		return warnIf(stall >= 20, "all tasks waited for I/O %.0f%% of the last five minutes", stall)
	}},
	{"host.oom-kills", "The OOM killer has not run since boot", "find the killed processes with journalctl -k -g oom", Advisory, eachNode, func(s *Subject) Result {
		n := need(s, s.Node.Host.OOMKills)
		return warnIf(n > 0, "the OOM killer has run since boot (processes killed: %d)", n)
	}},
	{"host.memory-errors", "No uncorrectable memory error has been recorded", "drain the node and replace the memory module", Advisory, eachNode, func(s *Subject) Result {
		n := need(s, s.Node.Host.MemoryErrors)
		return failIf(n > 0, "the memory controller reports uncorrectable errors (count: %d)", n)
	}},
	{"host.raid", "No software RAID is degraded", "replace the failed disk; see /proc/mdstat", Advisory, eachNode, func(s *Subject) Result {
		arrays := need(s, s.Node.Host.DegradedRAID)
		return failIf(len(arrays) > 0, "%s degraded", listIs(arrays))
	}},
	{"host.filesystem-errors", "No ext4 file system has recorded an error", "drain the node and run e2fsck", Advisory, eachNode, func(s *Subject) Result {
		devices := need(s, s.Node.Host.FSErrors)
		return failIf(len(devices) > 0, "the file system on %s has recorded errors", list(devices))
	}},
	{"host.file-table", "The system's file table is less than 80% full", "raise the sysctl fs.file-max", Advisory, eachNode, func(s *Subject) Result {
		used, most := s.kernel(FileNr, 0), s.kernel(FileNr, 2)
		return warnIf(used > most*0.8, "%.0f of %.0f file handles are in use", used, most)
	}},
	{"host.process-table", "The process table is less than 80% full", "raise the sysctls kernel.pid_max and kernel.threads-max", Advisory, eachNode, func(s *Subject) Result {
		used, most := s.kernel(LoadAverage, 4), min(s.kernel(PIDMax, 0), s.kernel(ThreadsMax, 0))
		return warnIf(used > most*0.8, "%.0f of %.0f tasks exist", used, most)
	}},
	{"host.open-files", "The daemon may open at least 16,384 files", "set LimitNOFILE=65536 in the unit", Advisory, eachNode, func(s *Subject) Result {
		limit := need(s, s.Node.Host.OpenFiles)
		return warnIf(limit < 16384, "the daemon and its volume servers can open only %d files", limit)
	}},
	{"host.panic-reboot", "The machine reboots after a kernel panic", "set the sysctl kernel.panic = 10", Advisory, eachNode, func(s *Subject) Result {
		return warnIf(s.kernel(Panic, 0) == 0, "after a kernel panic, the node stays down and its services have no standby")
	}},
	{"host.state-durable", "The state directory survives a reboot", "move the state directory to a local disk", Advisory, eachNode, func(s *Subject) Result {
		fs := need(s, s.Node.Host.StateFS)
		return warnIf(volatile(fs) || strings.HasPrefix(fs.Type, "nfs") || fs.Type == "cifs", "the state directory is on %s", fs.Type)
	}},
	{"host.state-inodes", "The state directory has free inodes", "remove unused files from that file system", Advisory, eachNode, func(s *Subject) Result {
		return inodesLow(need(s, s.Node.Host.StateFS))
	}},
	{"host.unit-enabled", "The daemon starts at boot", "run systemctl enable hanode", Advisory, eachNode, func(s *Subject) Result {
		return failIf(!need(s, s.Node.Host.UnitEnabled), "the daemon's unit is not enabled, so the node does not rejoin after a reboot")
	}},
	{"host.unit-restart", "systemd restarts the daemon", fixUnit, Advisory, eachNode, unitSetting("Restart", "the node stays down after a crash", "always", "on-failure")},
	{"host.unit-kill-mode", "systemd leaves the guard running when the daemon exits", fixUnit, Advisory, eachNode, unitSetting("KillMode", "systemd kills the guard together with the daemon", "process")},
	{"host.unit-delegate", "systemd delegates a cgroup to the daemon", fixUnit, Advisory, eachNode, unitSetting("Delegate", "systemd may rearrange the cgroups of the services", "memory pids", "yes", "true", "on", "1")},
	{"host.automatic-reboot", "Unattended upgrades do not reboot two nodes at the same time", "give each node a different Unattended-Upgrade::Automatic-Reboot-Time", Advisory, eachNode, func(s *Subject) Result {
		at, others := need(s, s.Node.Host.AutoReboot), s.twins(func(h *Host) Fact[string] { return h.AutoReboot })
		return failIf(at != "" && len(others) > 0, "the node reboots automatically at the same time as %s (%s)", list(others), at).onlyWarnIf(at == "now")
	}},
	{"host.pending-reboot", "No installed update is waiting for a reboot", "drain and reboot the node, so that the update is not first used after a failure", Advisory, eachNode, func(s *Subject) Result {
		return warnIf(need(s, s.Node.Host.NeedsReboot), "/run/reboot-required exists")
	}},
}

var severalNodes = eachService.where("with several nodes", func(s *Subject) bool { return len(s.deployments()) > 1 })

func sameHost(what string, of func(*Host) Fact[string]) func(*Subject) Result {
	return func(s *Subject) Result {
		return s.same(what, func(d *Subject) string { return need(d, of(&d.Node.Host)) })
	}
}

var parityChecks = []Check{
	{"parity.kernel", "The nodes run the same kernel series", "install the same kernel on all nodes", Advisory, severalNodes, func(s *Subject) Result {
		return s.same("the kernel", func(d *Subject) string {
			major, minor := series(d)
			return fmt.Sprintf("%d.%d", major, minor)
		})
	}},
	{"parity.architecture", "The nodes have the same CPU architecture", "confirm that the application's data files are portable", Advisory, severalNodes,
		sameHost("the architecture", func(h *Host) Fact[string] { return h.Arch })},
	{"parity.time-zone", "The nodes use the same time zone", "run timedatectl set-timezone", Advisory, severalNodes, sameHost("the time zone", func(h *Host) Fact[string] { return h.TimeZone })},
	{"parity.locale", "The nodes have the same default locale", "run localectl set-locale", Advisory, severalNodes, sameHost("the locale", func(h *Host) Fact[string] { return h.Locale })},
	{"parity.trusted-certificates", "The nodes trust the same certificate authorities", "install the same certificates on all nodes, and update the trust store", Advisory, severalNodes,
		sameHost("the trust store", func(h *Host) Fact[string] { return h.TrustStore })},
	{"parity.confinement", "SELinux and AppArmor are in the same state", "use the same mode on all nodes", Advisory, severalNodes,
		sameHost("mandatory access control", func(h *Host) Fact[string] { return h.Confinement })},
	{"parity.sysctls", "Kernel settings that affect applications are equal", "put the same file into /etc/sysctl.d on all nodes", Advisory, severalNodes, func(s *Subject) Result {
		return each(s, comparedSysctls, func(file *string) Result {
			name := strings.ReplaceAll(strings.TrimPrefix(*file, "/proc/sys/"), "/", ".")
			return sameHost(name, func(h *Host) Fact[string] { return h.Kernel[*file] })(s)
		})
	}},
	{"parity.huge-pages", "The nodes reserve the same number of huge pages", "set vm.nr_hugepages on all nodes", Advisory, severalNodes, func(s *Subject) Result {
		return s.same("the number of huge pages", func(d *Subject) string { return fmt.Sprint(d.memory("HugePages_Total")) })
	}},
	{"parity.cpus", "Each standby has at least half the CPUs of the active node", "add CPUs, or confirm that the service can run with fewer", Advisory, eachDeployment, func(s *Subject) Result {
		here, there := need(s, s.Node.Host.CPUs), need(s, s.active().Node.Host.CPUs)
		return warnIf(2*here < there, "the node has %d CPUs, and the active node has %d", here, there)
	}},
	{"parity.memory", "Each standby has the memory that the active node uses", "add memory, or confirm that the service can run with less", Advisory, eachDeployment, func(s *Subject) Result {
		there := need(s, s.active().Node.Host.Memory)
		here, used := s.memory("MemTotal"), there["MemTotal"]-there["MemAvailable"]
		return warnIf(here < used, "the node has %s of memory, and the active node uses %s", human.Bytes(here), human.Bytes(used))
	}},
	{"parity.memory-limits", "The memory_max values of a service fit into each node", "add memory, or lower memory_max", Advisory,
		eachDeployment.where("with memory_max", func(s *Subject) bool { return memoryMax(s.Service) > 0 }), func(s *Subject) Result {
			have, want := s.memory("MemTotal"), memoryMax(s.Service)
			return warnIf(have < want, "the processes may use %s, but the node has %s", human.Bytes(want), human.Bytes(have))
		}},
}

func memoryMax(sv *cluster.ServiceSpec) (sum int64) {
	for _, p := range sv.Processes {
		sum += p.MemoryMax
	}
	return sum
}
