package vm

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/admin/examples"
	"github.com/hanode/hanode/internal/test/tier"
)

// importRedisImage replaces docker pull, because tests reach no registry.
const importRedisImage = `mkdir -p image/data; cd image; cp -L --parents /usr/bin/redis-server $(ldd /usr/bin/redis-server | grep -o '/[^ ]*') .
	tar -c . | docker import -c 'ENV PATH=/usr/bin' - redis:7`

// TestComposeAndISCSIOnAStockKernel covers what machines in containers cannot: Docker with cgroup controllers and AppArmor, and
// the kernel's iSCSI initiator. The cluster has one node, so faults are restarts.
func TestComposeAndISCSIOnAStockKernel(t *testing.T) {
	if !selected(t, "compose-iscsi") {
		t.Skip(tier.NotSelected)
	}
	program := filepath.Join(t.TempDir(), "hanode")
	if out, err := exec.Command("go", "build", "-ldflags=-s -w", "-o", program, "../../../cmd/hanode").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	m := One(t, Config{Slowdown: 8, Files: []string{program}, Packages: []string{"docker.io", "docker-compose", "apparmor", "redis-server", "tgt", "libiscsi-bin", "open-iscsi"}})
	m.Run(t, "systemctl disable --now redis-server; install /mnt/hanode /usr/bin/hanode; hanode init --name a --advertise "+m.Address+" --cluster test --start")
	await := func(t *testing.T, what, script string) {
		t.Helper()
		Await(t, patience, what, func() error { _, err := m.Try(patience, "sleep 1; "+script); return err })
	}
	spec := "cluster {\n  profile = \"wan\"\n  lease = \"60s\"\n}\n"
	setUp := func(t *testing.T, name, before string) {
		x := examples.Find(name)
		m.Run(t, before)
		for _, s := range x.Steps() {
			m.Run(t, strings.NewReplacer("apt install -y", "dpkg -s", " adopt ", " adopt --yes ", "docker pull redis:7", importRedisImage).Replace(s.Line))
		}
		// Emulation is slow, and a scheduled drill would compete with the start.
		slow := strings.NewReplacer(`= "5s"`, "= \"60s\"\n    every = \"10s\"", "drill {}", "drill {\n    every = \"0s\"\n  }",
			"    start = [", "    memory_max = \"512MiB\"\n    start = [") // without it, Docker has no memory controller
		spec += slow.Replace(x.For([]string{"a"}, nil))
		m.Write(t, "ha.hcl", spec)
		m.Run(t, "hanode apply --yes ha.hcl")
	}

	t.Run("compose", func(t *testing.T) {
		setUp(t, "compose", `mkdir -p /srv/app; printf 'services:\n  db:\n    mem_limit: 128m\n' >/srv/app/docker-compose.override.yml`)
		const (
			group = "/sys/fs/cgroup/system.slice/hanode.service/hanode-a/app/run/compose"
			redis = "redis-cli -e -h 10.0.0.69 -a secret "
			// The container has its memory limit, its AppArmor profile and a cgroup below the service's.
			confined = "pid=$(pgrep -ox redis-server); grep -x $pid " + group + "/docker/*/cgroup.procs; grep -x 134217728 " + group + "/docker/*/memory.max; " +
				"grep -F 'docker-default (enforce)' /proc/$pid/attr/current"
		)
		await(t, "Redis to accept a write", redis+"set colour green")
		m.Run(t, confined)
		old := strings.TrimSpace(m.Run(t, "pgrep -ox redis-server; echo 1 >"+group+"/cgroup.kill"))
		await(t, "the application to restart", "test ! -e /proc/"+old+"; "+redis+"get colour | grep green")
		m.Run(t, confined)
		if out, err := m.Try(5*patience, "hanode drill run app || { hanode drill show app; exit 1; }"); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
		m.Run(t, "hanode service stop app --yes")
		await(t, "Docker to stop", "test -z \"$(pgrep -x 'dockerd|containerd|redis-server')\"")
	})

	t.Run("iscsi", func(t *testing.T) {
		setUp(t, "iscsi", "echo InitiatorName=iqn.2026-01.org.example:client >/etc/iscsi/initiatorname.iscsi; modprobe -a iscsi_tcp sd_mod; systemctl restart iscsid")
		await(t, "the login", "iscsiadm -m discovery -t sendtargets -p 10.0.0.68 --login")
		const disk = "disk=$(basename $(dirname $(dirname $(grep -l 5f1c9a7e03b2d8466e0a91c4 /sys/block/sd*/device/wwid)))); test -b /dev/$disk; "
		await(t, "the disk with the example's WWID", disk+"grep 'write through' /sys/block/$disk/queue/write_cache")
		m.Run(t, disk+`mke2fs -q -t ext4 /dev/$disk 16M; mkdir /lun; mount /dev/$disk /lun
			systemd-run --unit=writer sh -ec 'i=0; until [ -e /run/enough ]; do i=$((i+1)); echo $i >>/lun/log; sync /lun/log; echo $i >>/run/acked; sleep 0.2; done'`)
		for _, fault := range []string{"true", "kill -KILL $(pgrep -ox tgtd)", "hanode service restart iscsi --yes"} {
			m.Run(t, fault)
			count := strings.TrimSpace(m.Run(t, "touch /run/acked; wc -l </run/acked"))
			await(t, "writes after "+fault, "test $(wc -l </run/acked) -gt $(("+count+" + 5))")
		}
		m.Run(t, "systemctl is-active writer; touch /run/enough")
		await(t, "the writer to exit", "test $(systemctl show -P ActiveState writer) = inactive")
		m.Run(t, disk+`umount /lun; e2fsck -fn /dev/$disk; mount /dev/$disk /lun; cmp /lun/log /run/acked; umount /lun
			test $(dmesg | grep -c 'detected conn error') -ge 2; test -z "$(dmesg | grep 'I/O error')"; iscsiadm -m node --logout`)
	})
}
