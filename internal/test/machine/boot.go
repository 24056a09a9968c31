package machine

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/test/nstest"
)

// bootLimit bounds a boot on a busy machine.
const bootLimit = 3 * time.Minute

// container puts the machine together in a mount namespace of its own, and becomes its parent. Below /run/systemd nspawn keeps
// files about its machines, which are nobody else's business.
//
// The machine cannot reboot anything, and /proc/sys (but for its own network) and sysrq are
// read-only. A real-time thread that spins is killed before it starves the host.
const container = `set -e
base=$1 dir=$2 net=$3 group=$4 name=$5
mount -t tmpfs tmpfs /run/systemd
touch /run/systemd/net
mount --bind "$net" /run/systemd/net
# A test that fills the root file system provides a disk for it.
[ ! -e "$dir/root.img" ] || mount -o loop,noinit_itable,X-mount.mkdir "$dir/root.img" "$dir/changes"
mkdir -p "$dir/changes/upper" "$dir/changes/work" "$dir/root"
mount -t overlay overlay -o "lowerdir=$base,upperdir=$dir/changes/upper,workdir=$dir/changes/work" "$dir/root"
if [ -d "$dir/seed" ]; then cp -r "$dir/seed/." "$dir/root/"; mv "$dir/seed" "$dir/seeded"; fi
# Volumes want no overlay: /var/lib and /srv are on a disk of the machine's own.
[ -e "$dir/disk.img" ] || { mkdir "$dir/disk"; mkfs.ext4 -q -E lazy_journal_init=1 "$dir/disk.img" 4G; }
mount -o loop,noinit_itable "$dir/disk.img" "$dir/disk"
[ -d "$dir/disk/lib" ] || cp -a "$base/var/lib" "$base/srv" "$dir/disk/"
echo $$ >"$group/cgroup.procs"
export SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 SYSTEMD_NSPAWN_API_VFS_WRITABLE=network
exec unshare --pid --fork --kill-child --mount-proc systemd-nspawn --quiet --directory="$dir/root" --machine="$name" --register=no --keep-unit \
  --capability=CAP_NET_ADMIN,CAP_IPC_LOCK,CAP_BPF,CAP_PERFMON,CAP_SYS_RESOURCE,CAP_DAC_READ_SEARCH --system-call-filter='bpf perf_event_open open_by_handle_at' --network-namespace-path=/run/systemd/net --resolv-conf=off --timezone=off \
  --drop-capability=CAP_SYS_BOOT --rlimit=RLIMIT_RTTIME=5s --bind="$dir/disk/lib:/var/lib" --bind="$dir/disk/srv:/srv" --bind=/dev/fuse --console=pipe --boot
`

// Boot starts the machine, and returns when systemd has started everything on it.
func (m *Machine) Boot() {
	m.t.Helper()
	bootAll(m.t, []*Machine{m})
}

// bootAll boots machines side by side.
func bootAll(t testing.TB, ms []*Machine) {
	t.Helper()
	for _, m := range ms {
		m.plug()
	}
	errs := make([]error, len(ms))
	var wg sync.WaitGroup
	for i, m := range ms {
		wg.Go(func() { errs[i] = m.boot() })
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// plug gives the machine a network as after a start: nothing of the last one is left in it.
func (m *Machine) plug() {
	m.t.Helper()
	if m.group != nil {
		m.t.Fatalf("%s runs already", m.Name)
	}
	m.boots++
	m.host = nstest.New(m.owner)
	m.port = fmt.Sprintf("m%d", m.number)
	nstest.Plug(m.owner, m.sw, m.port, m.host, "eth0", nstest.HostMAC(m.number))
	m.host.Addr("eth0", m.Addr.String()+"/24")
}

func (m *Machine) boot() error {
	group, err := cgroup.Open(cgroup.Options{Name: fmt.Sprintf("machine-%d-%s-%d", os.Getpid(), m.Name, m.boots)})
	if err != nil {
		return err
	}
	if !strings.HasPrefix(group.Path(), "/sys/") {
		return fmt.Errorf("machines need cgroup v2 below /sys/fs/cgroup: %s", group.Report().NotCovered)
	}
	m.group, m.said, m.ended = group, &synchedBuffer{}, make(chan struct{})
	m.cmd = exec.Command("unshare", "--mount", "--propagation=private", "sh", "-c", container, "sh", m.base, m.dir, m.host.Path(), group.Path(), m.Name)
	m.cmd.Stdout, m.cmd.Stderr = m.said, m.said
	m.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	started := make(chan error)
	go func() {
		// The signal comes when the thread ends that has started the process, so that this one stays.
		runtime.LockOSThread()
		err := m.cmd.Start()
		started <- err
		if err == nil {
			m.cmd.Wait()
		}
		close(m.ended)
	}()
	if err := <-started; err != nil {
		return fmt.Errorf("boot %s: %w", m.Name, err)
	}
	m.owner.Cleanup(m.end)
	return m.booted()
}

// booted waits until systemd has done all jobs of the boot.
func (m *Machine) booted() error {
	for deadline := time.Now().Add(bootLimit); ; time.Sleep(20 * time.Millisecond) {
		select {
		case <-m.ended:
			return fmt.Errorf("%s ended while it booted: %s", m.Name, m.said)
		default:
		}
		if pid := initOf(m.group.Path()); pid != 0 {
			m.init = pid
			// "degraded" is an answer as well: a unit of the package's own may not like containers.
			if out, _ := m.Try("systemctl", "is-system-running", "--wait"); strings.HasPrefix(out, "running") || strings.HasPrefix(out, "degraded") {
				return nil
			}
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("%s did not boot within %v: %s", m.Name, bootLimit, m.said)
		}
	}
}

// initOf finds process 1 of a machine: it has moved to its own scope, and is number 1 in its innermost namespace.
func initOf(group string) int {
	b, err := os.ReadFile(filepath.Join(group, "payload/init.scope/cgroup.procs"))
	if err != nil {
		return 0
	}
	for pid := range strings.FieldsSeq(string(b)) {
		status, _ := os.ReadFile("/proc/" + pid + "/status")
		for line := range strings.Lines(string(status)) {
			if strings.HasPrefix(line, "NSpid:") && strings.HasSuffix(line, "\t1\n") {
				n, _ := strconv.Atoi(pid)
				return n
			}
		}
	}
	return 0
}

// end is the end of the machine with its test.
func (m *Machine) end() {
	if m.group == nil {
		return
	}
	if m.t.Failed() && m.init != 0 {
		syscall.Kill(m.init, syscall.SIGCONT)
		out, _ := m.Try("journalctl", "--no-pager", "-o", "short-precise", "-n", "40")
		m.t.Logf("the journal of %s:\n%s", m.Name, out)
	}
	if err := m.die(); err != nil {
		m.t.Errorf("%s does not end: %v", m.Name, err)
	}
}
