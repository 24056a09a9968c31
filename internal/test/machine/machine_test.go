package machine

import (
	"os"
	"strings"
	"testing"
	"time"
)

func TestMachinesBootDieAndAreCutOff(t *testing.T) {
	before, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		t.Fatal(err)
	}
	ms := Start(t, "a", "b")
	a, b := ms[0], ms[1]

	t.Run("systemd is process 1, and commands have its cgroups and /dev/fuse", func(t *testing.T) {
		if out := a.Sh("hostname; cat /proc/1/comm; cat /proc/self/cgroup; test -c /dev/fuse; systemctl is-active nginx"); !strings.HasPrefix(out, "a\nsystemd\n") || !strings.Contains(out, "0::/init.scope\n") {
			t.Fatal(out)
		}
	})
	t.Run("the switches of the host are out of reach", func(t *testing.T) {
		for _, fact := range []string{
			"test ! -e /proc/sysrq-trigger || findmnt -no OPTIONS -T /proc/sysrq-trigger | grep -q ^ro,",
			"findmnt -no OPTIONS -T /proc/sys/kernel | tail -1 | grep -q ^ro,",
			"test ! -e /dev/watchdog",
			"test -e /sys/fs/cgroup/cgroup.type", // the root of the host's hierarchy has none
			"grep -q 'realtime timeout *5000000 ' /proc/$(cat /run/nginx.pid)/limits",
			// CAP_SYS_MODULE, CAP_SYS_BOOT, CAP_SYS_TIME
			"test $((0x$(sed -n 's/^CapBnd:.//p' /proc/1/status) & (1<<16 | 1<<22 | 1<<25))) = 0",
		} {
			if out, err := a.Try("sh", "-c", fact); err != nil {
				t.Errorf("%v\n%s", err, out)
			}
		}
	})
	t.Run("root logs in by ssh, by name", func(t *testing.T) {
		if out := a.Run("ssh", "-o", "BatchMode=yes", "b", "hostname"); !strings.HasSuffix(out, "b\n") {
			t.Fatal(out)
		}
	})
	t.Run("a cut cable is felt, and mended", func(t *testing.T) {
		b.Cut()
		if out, err := a.Try("ssh", "-o", "ConnectTimeout=1", "b", "hostname"); err == nil {
			t.Fatal(out)
		}
		b.Join()
		a.Await(20*time.Second, "ssh -o ConnectTimeout=1 b hostname")
	})
	t.Run("what was written is there after a sudden end, and nothing runs on", func(t *testing.T) {
		b.Write("/srv/kept", "yes", 0o600)
		b.Sh("ip address add 10.77.0.99/24 dev eth0; nft add table inet left")
		b.Die()
		b.Boot()
		if out := b.Sh("cat /srv/kept; stat -c %a /srv/kept; ip -br address; nft list ruleset"); !strings.HasPrefix(out, "yes600\n") || strings.Contains(out, "10.77.0.99") || strings.Contains(out, "left") {
			t.Fatal(out)
		}
	})
	if after, _ := os.ReadFile("/proc/self/mountinfo"); string(after) != string(before) {
		t.Errorf("the mounts here have changed from\n%s to\n%s", before, after)
	}
}
