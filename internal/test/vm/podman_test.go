package vm

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/admin/examples"
	"github.com/hanode/hanode/internal/test/tier"
)

// TestPodmanWithCgroupControllers covers what machines in containers cannot: a cgroup v2 hierarchy with the memory and
// pids controllers.
func TestPodmanWithCgroupControllers(t *testing.T) {
	if !selected(t, "podman") {
		t.Skip(tier.NotSelected)
	}
	program := filepath.Join(t.TempDir(), "hanode")
	if out, err := exec.Command("go", "build", "-ldflags=-s -w", "-o", program, "../../../cmd/hanode").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	m := One(t, Config{Packages: []string{"podman", "crun", "catatonit"}, Files: []string{program}})
	m.Run(t, `mkdir -p image/bin; cp /bin/busybox image/bin; ln -s busybox image/bin/httpd
		tar -C image -cf image.tar .; podman import -q image.tar docker.io/library/busybox:1.37
		install /mnt/hanode /usr/bin/hanode
		hanode init --name a --advertise `+m.Address+` --cluster test --start
		mkdir -p /srv/site; echo hello > /srv/site/index.html
		hanode volume adopt --yes site/files --from /srv/site`)
	const group = "/sys/fs/cgroup/system.slice/hanode.service/hanode-a/site/run/container"
	example := "cluster {\n  profile = \"wan\"\n  lease = \"20s\"\n}\n" + examples.Find("podman").For([]string{"a"}, nil)
	example = strings.Replace(example, `http = "`, "timeout = \"30s\"\n    every = \"10s\"\n    http = \"", 1)
	serves := func(condition string) {
		t.Helper()
		Await(t, patience, "the container to serve", func() error {
			_, err := m.Try(patience, condition+"; busybox wget -qO- http://10.0.0.60:8081/ | grep hello; grep -r --include=cgroup.procs -x $(pgrep -ox httpd) "+group)
			return err
		})
	}
	apply := func(spec string) {
		t.Helper()
		m.Write(t, "site.hcl", spec)
		m.Run(t, "hanode apply --yes site.hcl")
	}

	apply(example)
	serves("true")

	limited := strings.Replace(example, "    start = [", "    memory_max = \"256MiB\"\n    start = [", 1)
	apply(limited)
	hasLimit := "grep -x 268435456 " + group + "/memory.max"
	serves(hasLimit)
	m.Run(t, `cd /sys/fs/cgroup/system.slice/hanode.service
		test $(cat hanode-a/site/pids.max) -lt $(cat pids.max)
		test $(cat /proc/$(pgrep -of 'volume-serve[r] site')/oom_score_adj) = -500`)

	apply(strings.Replace(limited, "--cgroups=disabled", "--cgroups=split", 1))
	split := hasLimit + "; grep memory " + group + "/cgroup.subtree_control; test $(ls -d " + group + "/libpod-payload-* | wc -l) = 1"
	serves(split)
	old := strings.TrimSpace(m.Run(t, "pgrep -ox httpd; echo 1 >"+group+"/cgroup.kill"))
	serves(split + "; test ! -e /proc/" + old)

	// systemd must be able to start the next daemon although a process is left in a cgroup with controllers.
	m.Run(t, `cd /sys/fs/cgroup/system.slice/hanode.service
		mkdir hanode-a/left; sleep 3600 &>/dev/null & echo $! >hanode-a/left/cgroup.procs
		kill -KILL $(systemctl show -P MainPID hanode)`)
	serves(split + "; test $(systemctl show -P NRestarts hanode) = 1; test ! -e /sys/fs/cgroup/system.slice/hanode.service/hanode-a/left")
}
