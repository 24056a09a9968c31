package sandbox

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/coreos/go-systemd/v22/dbus"
	godbus "github.com/godbus/dbus/v5"
	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/base/mounts"
)

const (
	groupPrefix = "hanode-sandbox-"

	// MaxTasks bounds the processes and threads of a sandbox.
	MaxTasks = 4096
	// A weight is a share of CPU and I/O under contention.
	drillWeight, normalWeight = 10, 100
)

var errNoMemoryLimit = errors.New("the cgroup memory controller is not available")

// Tests replace these, because their machine may lack the controllers or the capability.
var (
	mkdirCgroup = os.Mkdir
	setrlimit   = unix.Setrlimit
)

// limits are the cgroups of one sandbox. Each one that it created is locked with flock, which tells Sweep that it is in use.
type limits struct {
	created []*os.File
	oomFile string
}

// apply moves a process into new cgroups. The limits are set above the root of its cgroup namespace, where it cannot change them.
// The process is confined even if the result is errNoMemoryLimit.
func (l *limits) apply(ctx context.Context, pid int, memoryMax int64, weight int) error {
	own, err := cgroupsOf("self")
	if err != nil {
		return err
	}
	if own[""] == "" {
		return errors.New("the sandbox requires cgroup v2, which is not mounted")
	}
	name, limit := groupPrefix+strings.ToLower(rand.Text()[:10]), strconv.FormatInt(memoryMax, 10)
	group := filepath.Join(own[""], name)
	if own["memory"] == "" && isBootedWithSystemd() {
		group, err = startScope(ctx, name+".scope", pid, memoryMax, weight)
	} else {
		if parent := nearestWithMemory(own[""]); parent != "" {
			group = filepath.Join(parent, name)
		}
		if err = l.create(group); err == nil {
			setOptional(group, "memory.max", limit, "memory.swap.max", "0", "pids.max", strconv.Itoa(MaxTasks), "cpu.weight", strconv.Itoa(weight), "io.weight", strconv.Itoa(weight))
		}
	}
	if err != nil {
		return err
	}
	payload := filepath.Join(group, "payload")
	if err := errors.Join(mkdirCgroup(payload, 0o755), writeControl(payload, "cgroup.procs", strconv.Itoa(pid))); err != nil {
		return fmt.Errorf("cannot move the sandbox into its cgroup: %w", err)
	}
	setOptional(group, "cgroup.subtree_control", "+memory", "cgroup.subtree_control", "+pids") // for the limits of the service itself
	if isLimited(group, "memory.max", memoryMax) {
		l.oomFile = filepath.Join(group, "memory.events")
	}

	// A hybrid hierarchy has its controllers on cgroup v1.
	for controller, settings := range map[string][]string{
		"memory": {"memory.limit_in_bytes", limit, "memory.memsw.limit_in_bytes", limit},
		"pids":   {"pids.max", strconv.Itoa(MaxTasks)},
		"cpu":    {"cpu.shares", strconv.Itoa(weight * 1024 / 100)},
	} {
		if own[controller] == "" {
			continue
		}
		dir := filepath.Join(own[controller], name)
		if l.create(dir) != nil {
			continue
		}
		setOptional(dir, settings...)
		if writeControl(dir, "cgroup.procs", strconv.Itoa(pid)) == nil && isLimited(dir, "memory.limit_in_bytes", memoryMax) {
			l.oomFile = filepath.Join(dir, "memory.oom_control")
		}
	}
	if l.oomFile == "" {
		return fmt.Errorf("%w in %s; boot with systemd.unified_cgroup_hierarchy=1, and without cgroup_disable=memory", errNoMemoryLimit, filepath.Dir(group))
	}
	return nil
}

// raiseLimits raises the hard limits of this process, which the sandbox inherits. Root in a user namespace can only lower them, but
// files_max and units may ask for more. If this process cannot raise a limit, neither can the real service.
func raiseLimits() {
	for resource, most := range map[int]uint64{unix.RLIMIT_NOFILE: 1 << 20, unix.RLIMIT_MEMLOCK: unix.RLIM_INFINITY, unix.RLIMIT_NPROC: unix.RLIM_INFINITY, unix.RLIMIT_NICE: 40} {
		var limit unix.Rlimit
		if unix.Getrlimit(resource, &limit) != nil || limit.Max >= most {
			continue
		}
		if limit.Max = most; resource == unix.RLIMIT_NICE { // for Nice= of a unit, which counts only within the sandbox's CPU weight
			limit.Cur = most
		}
		_ = setrlimit(resource, &limit)
	}
}

func isBootedWithSystemd() bool {
	_, err := os.Stat("/run/systemd/private")
	return err == nil
}

// startScope has systemd create the cgroup. The caller's own cgroup has processes, so it cannot pass controllers to a child.
func startScope(ctx context.Context, name string, pid int, memoryMax int64, weight int) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	conn, err := dbus.NewSystemdConnectionContext(ctx)
	if err != nil {
		return "", fmt.Errorf("cannot connect to systemd: %w", err)
	}
	defer conn.Close()
	properties := []dbus.Property{dbus.PropDescription("hanode sandbox"), dbus.PropPids(uint32(pid))}
	for key, value := range map[string]any{"Delegate": true, "CollectMode": "inactive-or-failed", "MemoryMax": uint64(memoryMax), "MemorySwapMax": uint64(0),
		"TasksMax": uint64(MaxTasks), "CPUWeight": uint64(weight), "IOWeight": uint64(weight), "KillSignal": int32(unix.SIGKILL)} {
		properties = append(properties, dbus.Property{Name: key, Value: godbus.MakeVariant(value)})
	}
	done := make(chan string, 1)
	if _, err := conn.StartTransientUnitContext(ctx, name, "fail", properties, done); err != nil {
		return "", fmt.Errorf("systemd cannot create %s: %w", name, err)
	}
	select {
	case <-done:
	case <-ctx.Done():
	}
	now, err := cgroupsOf(strconv.Itoa(pid))
	if err == nil && filepath.Base(now[""]) != name {
		err = fmt.Errorf("systemd did not move the sandbox into %s", name)
	}
	return now[""], err
}

// nearestWithMemory returns the closest cgroup v2 at or above dir whose children get the memory controller, or "".
func nearestWithMemory(dir string) string {
	for ; ; dir = filepath.Dir(dir) {
		enabled, err := os.ReadFile(filepath.Join(dir, "cgroup.subtree_control"))
		if err != nil {
			return ""
		}
		if slices.Contains(strings.Fields(string(enabled)), "memory") {
			return dir
		}
	}
}

// cgroupsOf returns the directory of a process in each mounted hierarchy, by controller. The key of cgroup v2 is "".
func cgroupsOf(pid string) (map[string]string, error) {
	text, err := os.ReadFile("/proc/" + pid + "/cgroup")
	if err != nil {
		return nil, err
	}
	mounted, err := mounts.List()
	if err != nil {
		return nil, err
	}
	dirs := map[string]string{}
	for line := range strings.Lines(string(text)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		for _, m := range mounted {
			if len(fields) < 3 || m.Type != "cgroup2" && m.Type != "cgroup" || (m.Type == "cgroup2") != (fields[1] == "") {
				continue
			}
			below, err := filepath.Rel(m.Root, fields[2])
			if err != nil || !filepath.IsLocal(below) {
				continue
			}
			for controller := range strings.SplitSeq(fields[1], ",") { // a v1 hierarchy is mounted under the names of its controllers
				if controller == "" || slices.Contains(strings.Split(filepath.Base(m.Point), ","), controller) {
					dirs[controller] = filepath.Join(m.Point, below)
				}
			}
		}
	}
	return dirs, nil
}

func (l *limits) create(dir string) error {
	// The lock on the parent keeps Sweep from finding the new cgroup before it is locked.
	parent, err := lockDir(filepath.Dir(dir), unix.LOCK_SH)
	if err == nil {
		defer parent.Close()
		err = mkdirCgroup(dir, 0o755)
	}
	var f *os.File
	if err == nil {
		f, err = lockDir(dir, unix.LOCK_SH)
	}
	if err != nil {
		return fmt.Errorf("cannot create the cgroup of the sandbox: %w", err)
	}
	l.created = append(l.created, f)
	return nil
}

func lockDir(dir string, how int) (*os.File, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), how); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

func writeControl(dir, file, value string) error {
	f, err := os.OpenFile(filepath.Join(dir, file), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(value)
	return errors.Join(err, f.Close())
}

// setOptional writes pairs of file and value. Which files exist depends on the kernel, so the one limit that is required is read back.
func setOptional(dir string, pairs ...string) {
	for pair := range slices.Chunk(pairs, 2) {
		_ = writeControl(dir, pair[0], pair[1])
	}
}

func isLimited(dir, file string, limit int64) bool {
	text, _ := os.ReadFile(filepath.Join(dir, file))
	n, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	return err == nil && n <= limit
}

func (l *limits) outOfMemory() bool {
	text, _ := os.ReadFile(l.oomFile)
	for line := range strings.Lines(string(text)) {
		if count, ok := strings.CutPrefix(strings.TrimSpace(line), "oom_kill "); ok {
			return count != "0"
		}
	}
	return false
}

// remove deletes the cgroups after the sandbox has exited. systemd removes a scope itself.
func (l *limits) remove() {
	for _, f := range l.created {
		removeCgroup(f.Name())
		f.Close()
	}
}

func removeCgroup(dir string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if e.IsDir() {
			removeCgroup(filepath.Join(dir, e.Name()))
		}
	}
	_ = unix.Rmdir(dir) // the next Sweep tries again
}

// Sweep removes the cgroups of sandboxes whose owner was killed.
func Sweep() {
	if launch.Simulated() {
		return
	}
	own, _ := cgroupsOf("self")
	for _, dir := range []string{own[""], own["memory"], own["pids"], own["cpu"], nearestWithMemory(own[""])} {
		parent, err := lockDir(dir, unix.LOCK_EX|unix.LOCK_NB)
		if err != nil {
			continue
		}
		names, _ := parent.Readdirnames(0)
		for _, name := range names {
			if !strings.HasPrefix(name, groupPrefix) || strings.HasSuffix(name, ".scope") {
				continue
			}
			if f, err := lockDir(filepath.Join(dir, name), unix.LOCK_EX|unix.LOCK_NB); err == nil {
				removeCgroup(f.Name())
				f.Close()
			}
		}
		parent.Close()
	}
}
