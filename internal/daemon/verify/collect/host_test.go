package collect

import (
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/test/sysfault"
)

func TestAHostFactIsKnownOnlyIfItsFilesCanBeUnderstood(t *testing.T) {
	const (
		nftables = "/etc/systemd/system/sysinit.target.wants/nftables.service"
		cgroup   = "/proc/self/cgroup=0::/system.slice/hanode.service/daemon"
		unit     = "/lib/systemd/system/hanode.service"
		apt      = "/etc/apt/apt.conf.d/"
		edac     = "/sys/devices/system/edac/mc/"
		logind   = "/etc/systemd/logind.conf"
	)
	for _, c := range [][]string{ // the conditions, and then the files
		{"CPUs?no /proc/stat | Memory?no /proc/meminfo | OOMKills?no /proc/vmstat | DegradedRAID?no /sys/block"},
		{"MemoryErrors?no EDAC | NeedsReboot?only Debian | MachineID?no /etc/machine-id | ClockSynced?not permitted"},
		{"Confinement?no /sys/module | Operators?no /etc/group | Interfaces?no netlink | Watchdog?has no watchdog"},
		{"StateFS?no such file | StateMode?no such file | Unit?not started by | UnitEnabled?not started by"},
		{"BootOffset=false | TimeZone=UTC | Locale=C | Suspends= | FlushesRules= | AutoReboot= | CAKeyMode=0"},
		{"CPUs=2 | StealPercent=25", "/proc/stat=cpu 3 0 0 0 0 0 0 1 9\ncpu0\ncpu1"},
		{"CPUs?lists no CPUs | StealPercent?no steal time", "/proc/stat=cpu 1 2"},
		{"StealPercent?invalid syntax", "/proc/stat=cpu 1 x"},
		{"Memory=map[HugePages_Total:3 MemTotal:2048]", "/proc/meminfo=MemTotal: 2 kB\nDirty: 1 kB\nHugePages_Total: 3"},
		{"IOStall=2.5 | MemoryStall?cannot parse", "/proc/pressure/io=full avg10=1 avg300=2.5", "/proc/pressure/memory=full x"},
		{"OpenFiles=2147483647 | OOMKills?has no line", "/proc/self/limits=Max open files 1 unlimited", "/proc/vmstat"},
		{"DegradedRAID=[md1]", "/sys/block/md0/md/degraded=0", "/sys/block/md1/md/degraded=1"},
		{"DegradedRAID?not a regular file | MemoryErrors?invalid", "/sys/block/md0/md/degraded/", edac + "mc0/ue_count=x"},
		{"MemoryErrors=3", edac + "mc0/ue_count=1", edac + "mc1/ue_count=2"},
		{"AutoReboot=02:00 | NeedsReboot=false", apt + "1=" + rebootsAt("02:00"), apt + "old/"},
		{"AutoReboot?larger than", apt + "1=" + rebootsAt("02:00"), apt + "2=huge"},
		{"AutoReboot?larger than", apt + "2=huge"},
		{"MachineID?not a regular | BootOffset?has no line", "/etc/machine-id/", "/proc/self/timens_offsets"},
		{"Suspends=/sys/power/autosleep is mem", "/sys/power/autosleep=mem"},
		{"Suspends=", "/sys/power/autosleep=mem", "/etc/systemd/system/sleep.target->/dev/null"},
		{"Suspends?not a regular", "/sys/power/autosleep/"},
		{"Suspends~IdleAction=suspend", logind + "=IdleAction=suspend"},
		{"Suspends?larger than", logind + "=IdleAction=suspend", logind + ".d/x.conf=huge"},
		{"Suspends?larger than | Locale?larger than", logind + "=huge", "/etc/locale.conf=huge"},
		{"TimeZone=Asia/Tokyo", "/etc/localtime->/usr/share/zoneinfo/Asia/Tokyo"},
		{"TimeZone=" + digest("TZif"), "/etc/localtime=TZif"},
		{"Confinement?not a regular", "/sys/module/apparmor/parameters/enabled/"},
		{"FlushesRules=/etc/nftables.conf", nftables, "/etc/nftables.conf=flush ruleset"},
		{"FlushesRules?larger than", nftables, "/etc/nftables.conf=huge"},
		{"Operators=[ann bob]", "/etc/group=adm:x:4:eve\nhanode:x:9:ann,bob"},
		{"Unit=map[Delegate:yes KillMode:mixed Restart:no] | UnitEnabled=false", cgroup, unit + "=Delegate=pids cpu",
			unit + ".d/a.conf=Restart=always\nKillMode=mixed", unit + ".d/local.conf=Delegate=no", dropIn + "=Restart=no"},
		{"StateFS?no /proc/self/mountinfo | CAKeyMode=493", "/state/ca.key"},
		{"StateFS?no mount contains", "/state/", "/proc/self/mountinfo"},
		{"StateFS~{@/state xfs 8:2 [ro nobarrier]", "/state/",
			"/proc/self/mountinfo=2 1 8:2 / @/state ro - xfs b nobarrier,logdev=@/a/long/path\n1 0 8:1 / / rw - ext4 a rw"},
	} {
		n := nodeWith(t, c[1:]...)
		n.want(n.host(), c[0])
	}
}

func TestAFailedStatfsLeavesTheFileSystemUnknown(t *testing.T) {
	n := nodeWith(t, "/state/")
	n.Statfs = func(string, *unix.Statfs_t) error { return unix.EIO }
	n.want(n.host(), "StateFS?statfs @/state")
}

func TestTheWatchdogMustBeACharacterDevice(t *testing.T) {
	n := nodeWith(t, "/file", "/device->/dev/null", "/loop->loop")
	for device, want := range map[string]string{
		"/device": "=", "/file": "~not a character device", "/missing": "~does not exist", "/loop": "?too many levels",
	} {
		n.Spec.Nodes = map[string]cluster.NodeSpec{"a": {Watchdog: device}}
		n.want(n.host(), "Watchdog"+want)
	}
}

func TestAnInterfaceFactIsKnownOnlyIfTheDriverReportsIt(t *testing.T) {
	const net = "/sys/class/net/"
	const bond, status = net + "eth0/bonding/slaves", "/bonding_slave/mii_status"
	for _, c := range [][]string{
		{"MTU?has no | ErrorsPPM?rx_errors | DownPorts?has no | Speed?does not report | Duplex?does not report"},
		{"Speed=100 | Duplex=half | DownPorts=[]", net + "eth0/speed=100", net + "eth0/duplex=half"},
		{"DownPorts=[p2]", bond + "=p1 p2", net + "p1" + status + "=up", net + "p2" + status + "=down"},
		{"DownPorts?mii_status", bond + "=p1"},
		{"DownPorts?not a regular", bond + "/"},
	} {
		n := nodeWith(t, c[1:]...)
		n.want(n.device(spec.Interface{Name: "eth0"}), c[0])
	}
}

func TestReadErrorsAreReportedAndLeaveNoFileOpen(t *testing.T) {
	n := nodeWith(t, "/file=text")
	for _, read := range []func() error{
		func() error { _, err := n.text("/file"); return err },
		func() error { _, err := readDir(n.Root, 1); return err },
		func() error { return n.executable(n.Root + "/file").err },
	} {
		if err := sysfault.Fail(t, "^open .*verify-", read); !sysfault.Is(err) {
			t.Errorf("got %v", err)
		}
		sysfault.Trace(t, func() {
			if err := read(); err != nil || sysfault.OpenFiles(n.Root) != nil {
				t.Errorf("got %v, with the open files %q", err, sysfault.OpenFiles(n.Root))
			}
		})
	}
	sysfault.Sweep{}.Run(t, func(attempt sysfault.Attempt) {
		attempt(func() error {
			_, err := n.text("/file")
			if err == nil {
				_, err = readDir(n.Root, 1)
			}
			return err
		})
	})
}
