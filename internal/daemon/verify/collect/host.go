package collect

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/lazyregexp"
	"github.com/hanode/hanode/internal/base/meminfo"
	"github.com/hanode/hanode/internal/daemon/verify"
)

func (c *collection) host() verify.Host {
	h := verify.Host{
		Kernel:       map[string]verify.Fact[string]{},
		Arch:         verify.Of(c.arch()),
		CPUs:         verify.Of(c.cpus()),
		Memory:       verify.Of(c.memory()),
		StealPercent: verify.Of(c.steal()),
		MemoryStall:  verify.Of(c.stall("memory")),
		IOStall:      verify.Of(c.stall("io")),
		OOMKills:     verify.Of(c.field("/proc/vmstat", "oom_kill ", 0)),
		OpenFiles:    verify.Of(c.field("/proc/self/limits", "Max open files", 1)),
		DegradedRAID: verify.Of(c.nonZero("/sys/block", "/*/md/degraded")),
		FSErrors:     verify.Of(c.nonZero("/sys/fs", "/ext4/*/errors_count")),
		MemoryErrors: verify.Of(c.memoryErrors()),
		NoCgroups:    verify.Known(c.NoCgroups),
		AutoReboot:   verify.Of(c.autoReboot()),
		NeedsReboot:  verify.Of(c.needsReboot()),
		MachineID:    verify.Of(c.digestOfFirst("/etc/machine-id")),
		ClockSynced:  verify.Of(c.clockSynced()),
		BootOffset:   verify.Of(c.bootOffset()),
		Suspends:     verify.Of(c.suspends()),
		TimeZone:     verify.Of(c.timeZone()),
		Locale:       verify.Of(c.locale()),
		TrustStore:   verify.Of(c.digestOfFirst("/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem")),
		Confinement:  verify.Of(c.confinement()),
		FlushesRules: verify.Of(c.flushesRules()),
		Interfaces:   verify.Of(c.interfaces()),
		Watchdog:     verify.Of(c.watchdog()),
		Routing:      verify.Of(c.routing()),
		StateFS:      verify.Of(c.fileSystem(c.Env.StateDir)),
		StateMode:    verify.Of(modeOf(c.Env.StateDir)),
		Operators:    verify.Of(c.groupMembers(c.Group)),
	}
	for _, file := range verify.KernelFiles {
		text, err := c.text(file)
		h.Kernel[file] = verify.Of(strings.Join(strings.Fields(text), " "), err)
	}
	if mode, err := modeOf(c.Env.StateDir + "/ca.key"); absent(err) {
		h.CAKeyMode = verify.Known[uint32](0)
	} else {
		h.CAKeyMode = verify.Of(mode, err)
	}
	_, err := c.Env.LookupGroup(api.AdminGroup)
	h.AdminGroup = verify.Known(err == nil)
	h.Unit, h.UnitEnabled = c.ownUnit()
	return h
}

func (c *collection) arch() (string, error) {
	arch, err := c.optional("/proc/sys/kernel/arch") // since Linux 6.1
	return cmp.Or(map[string]string{"x86_64": "amd64", "aarch64": "arm64"}[arch], arch, runtime.GOARCH), err
}

// line returns the fields that follow a prefix in one of the kernel's tables.
func (c *collection) line(file, prefix string) ([]string, error) {
	text, err := c.text(file)
	for line := range strings.Lines(text) {
		if rest, ok := strings.CutPrefix(line, prefix); ok {
			return strings.Fields(rest), nil
		}
	}
	return nil, cmp.Or(err, fmt.Errorf("%s has no line %q", file, strings.TrimSpace(prefix)))
}

func (c *collection) field(file, prefix string, n int) (int64, error) {
	fields, err := c.line(file, prefix)
	switch {
	case len(fields) <= n:
		return 0, cmp.Or(err, errors.New("cannot parse "+file))
	case fields[n] == "unlimited":
		return math.MaxInt32, nil
	}
	return strconv.ParseInt(fields[n], 10, 64)
}

func (c *collection) cpus() (n int, _ error) {
	text, err := c.text("/proc/stat")
	n = strings.Count(text, "\ncpu")
	if n == 0 {
		return 0, cmp.Or(err, errors.New("/proc/stat lists no CPUs"))
	}
	return n, nil
}

func (c *collection) memory() (map[string]int64, error) {
	text, err := c.text(meminfo.Path)
	fields := meminfo.Parse(text)
	maps.DeleteFunc(fields, func(name string, _ int64) bool {
		return !slices.Contains([]string{"MemTotal", "MemAvailable", "HugePages_Total"}, name)
	})
	return fields, err
}

func (c *collection) steal() (float64, error) {
	const steal = 7 // the later columns are part of earlier ones
	fields, err := c.line("/proc/stat", "cpu ")
	var total, last float64
	for _, f := range fields[:min(len(fields), steal+1)] {
		if last, err = strconv.ParseFloat(f, 64); err != nil {
			return 0, err
		}
		total += last
	}
	if len(fields) <= steal || total == 0 {
		return 0, cmp.Or(err, errors.New("/proc/stat has no steal time"))
	}
	return 100 * last / total, nil
}

func (c *collection) stall(resource string) (float64, error) {
	fields, err := c.line("/proc/pressure/"+resource, "full ")
	for _, f := range fields {
		if value, ok := strings.CutPrefix(f, "avg300="); ok {
			return strconv.ParseFloat(value, 64)
		}
	}
	return 0, cmp.Or(err, errors.New("cannot parse /proc/pressure/"+resource))
}

// nonZero names the devices, matched by the * of the pattern, whose counter is not 0.
func (c *collection) nonZero(dir, pattern string) (devices []string, _ error) {
	if !c.exists(dir) {
		return nil, missingFile(dir)
	}
	before, after, _ := strings.Cut(dir+pattern, "*")
	for _, file := range c.glob(dir + pattern) {
		n, err := c.number(file)
		if err != nil {
			return nil, err
		}
		if n != 0 {
			devices = append(devices, strings.TrimSuffix(strings.TrimPrefix(file, before), after))
		}
	}
	return devices, nil
}

func (c *collection) memoryErrors() (sum int64, _ error) {
	counters := c.glob("/sys/devices/system/edac/mc/mc*/ue_count")
	if len(counters) == 0 {
		return 0, errors.New("the kernel has no EDAC driver for the memory")
	}
	for _, file := range counters {
		n, err := c.number(file)
		if err != nil {
			return 0, err
		}
		sum += n
	}
	return sum, nil
}

var aptSetting = lazyregexp.New(`(?i)^Unattended-Upgrade::(Automatic-Reboot(?:-Time)?)\s+"([^"]*)"`)

func (c *collection) autoReboot() (string, error) {
	all, err := c.files("/etc/apt/apt.conf.d/*")
	set := map[string]string{}
	for _, f := range all {
		for _, line := range f.lines {
			if m := aptSetting.FindStringSubmatch(line); m != nil {
				set[strings.ToLower(m[1])] = strings.ToLower(m[2])
			}
		}
	}
	if !slices.Contains([]string{"true", "yes", "on", "1"}, set["automatic-reboot"]) {
		return "", err
	}
	return cmp.Or(set["automatic-reboot-time"], "now"), err
}

func (c *collection) needsReboot() (bool, error) {
	needed := c.exists("/run/reboot-required")
	if !needed && !c.exists("/etc/apt") {
		return false, errors.New("only Debian and Ubuntu record that a reboot is required")
	}
	return needed, nil
}

func (c *collection) digestOfFirst(paths ...string) (string, error) {
	for _, p := range paths {
		if text, err := c.optional(p); text != "" || err != nil {
			return digest(text), err
		}
	}
	return "", missingFile(paths[0])
}

// clockSynced uses the same criterion as timedatectl: the kernel's estimate of the maximum error is below its cap of 16 s.
func (c *collection) clockSynced() (bool, error) {
	var t unix.Timex
	if _, err := c.Adjtimex(&t); err != nil {
		return false, fmt.Errorf("cannot read whether the clock is synchronized (adjtimex): %w", err)
	}
	return t.Maxerror < 16_000_000, nil
}

func (c *collection) bootOffset() (bool, error) {
	fields, err := c.line("/proc/self/timens_offsets", "boottime")
	if absent(err) {
		return false, nil // the kernel has no time namespaces
	}
	return slices.ContainsFunc(fields, func(f string) bool { return f != "0" }), err
}

func (c *collection) suspends() (string, error) {
	if target, _ := os.Readlink(c.Root + "/etc/systemd/system/sleep.target"); target == os.DevNull {
		return "", nil
	}
	if state, err := c.optional("/sys/power/autosleep"); err != nil || state != "" && state != "off" {
		return "/sys/power/autosleep is " + state, err
	}
	set, err := c.assignments("/etc/systemd/logind.conf", "/etc/systemd/logind.conf.d/*.conf")
	if action := set["IdleAction"]; action != "" && action != "ignore" && action != "lock" {
		return "IdleAction=" + action + " in logind.conf", err
	}
	return "", err
}

func (c *collection) timeZone() (string, error) {
	target, err := os.Readlink(c.Root + "/etc/localtime")
	if _, zone, ok := strings.Cut(target, "zoneinfo/"); ok {
		return strings.TrimPrefix(zone, "Etc/"), nil
	}
	if absent(err) {
		return "UTC", nil
	}
	return c.digestOfFirst("/etc/localtime")
}

func (c *collection) locale() (string, error) {
	set, err := c.assignments("/etc/default/locale", "/etc/locale.conf")
	return cmp.Or(set["LC_ALL"], set["LANG"], "C"), err
}

func (c *collection) confinement() (string, error) {
	if !c.exists("/sys/module") {
		return "", missingFile("/sys/module")
	}
	selinux, err := c.optional("/sys/fs/selinux/enforce")
	apparmor, other := c.optional("/sys/module/apparmor/parameters/enabled")
	return cmp.Or(map[string]string{"0": "SELinux permissive", "1": "SELinux enforcing"}[selinux], map[string]string{"Y": "AppArmor"}[apparmor]), errors.Join(err, other)
}

func (c *collection) enabled(unit string) bool {
	return len(c.glob("/etc/systemd/system/*.wants/"+unit, "/etc/systemd/system/*.requires/"+unit, "/usr/lib/systemd/system/*.wants/"+unit)) > 0
}

func (c *collection) flushesRules() (string, error) {
	if !c.enabled("nftables.service") {
		return "", nil
	}
	all, err := c.files("/etc/nftables.conf", "/etc/sysconfig/nftables.conf")
	for _, f := range all {
		if slices.ContainsFunc(f.lines, func(line string) bool { return strings.HasPrefix(line, "flush ruleset") }) {
			return f.path, nil
		}
	}
	return "", err
}

// ownUnit reads the systemd unit in whose cgroup the daemon runs.
func (c *collection) ownUnit() (settings verify.Fact[map[string]string], enabled verify.Fact[bool]) {
	fields, _ := c.line("/proc/self/cgroup", "0::")
	name := ""
	for part := range strings.SplitSeq(strings.Join(fields, ""), "/") {
		if strings.HasSuffix(part, ".service") {
			name = part
		}
	}
	dirs := []string{"/etc/systemd/system/", "/run/systemd/system/", "/usr/local/lib/systemd/system/", "/usr/lib/systemd/system/", "/lib/systemd/system/"}
	at := slices.IndexFunc(dirs, func(dir string) bool { return name != "" && c.exists(dir+name) })
	var dropIns []string
	for _, dir := range dirs {
		for _, p := range c.glob(dir + name + ".d/*.conf") {
			if !slices.ContainsFunc(dropIns, func(have string) bool { return path.Base(have) == path.Base(p) }) {
				dropIns = append(dropIns, p)
			}
		}
	}
	slices.SortFunc(dropIns, func(a, b string) int { return strings.Compare(path.Base(a), path.Base(b)) })
	var all map[string]string
	var err error
	if at >= 0 {
		all, err = c.assignments(append([]string{dirs[at] + name}, dropIns...)...)
	}
	// A daemon that was started from a shell is in the cgroup of another unit, such as ssh.service.
	if err == nil && !strings.Contains(name+all["ExecStart"], "hanode") || at < 0 {
		err = errors.New("the daemon was not started by a systemd unit of its own")
	}
	if isControllerList(all["Delegate"]) {
		all["Delegate"] = "yes" // the node that judges this may have a version that knows only booleans
	}
	return verify.Of(map[string]string{"Restart": all["Restart"], "KillMode": all["KillMode"], "Delegate": all["Delegate"]}, err), verify.Of(err == nil && c.enabled(name), err)
}

// isControllerList reports whether a value of Delegate= names cgroup controllers, which also turns delegation on.
func isControllerList(value string) bool {
	return slices.ContainsFunc(strings.Fields(value), func(name string) bool {
		return slices.Contains([]string{"cpu", "cpuset", "io", "memory", "pids"}, name)
	})
}

// groupMembers reads /etc/group. A group that does not exist has no members.
func (c *collection) groupMembers(group string) ([]string, error) {
	text, err := c.text("/etc/group")
	for line := range strings.Lines(text) {
		if f := strings.Split(strings.TrimSpace(line), ":"); len(f) == 4 && f[0] == group && f[3] != "" {
			return strings.Split(f[3], ","), nil
		}
	}
	return nil, err
}

// watchdog does not open the device, which would arm it.
func (c *collection) watchdog() (string, error) {
	device := c.Spec.Nodes[c.Env.Name].Watchdog
	if device == "" {
		return "", errors.New("the node has no watchdog in its spec")
	}
	st, err := os.Stat(c.Root + device)
	switch {
	case absent(err):
		return device + " does not exist", nil
	case err == nil && st.Mode()&os.ModeCharDevice == 0:
		return device + " is not a character device", nil
	}
	return "", err
}

var routingDaemons = []string{"bird", "bird6", "bgpd", "ospfd", "ospf6d", "isisd", "gobgpd", "exabgp"}

// routing reads the name of every process, and so runs only if the spec needs it.
func (c *collection) routing() (bool, error) {
	for _, sv := range c.Services {
		for _, v := range sv.Spec.VIPs {
			if v.Interface == "lo" {
				return slices.ContainsFunc(c.glob("/proc/[0-9]*/comm"), func(file string) bool {
					name, _ := c.text(file) // the process may have exited
					return slices.Contains(routingDaemons, name)
				}), nil
			}
		}
	}
	return false, errors.New("no virtual IP is on lo")
}
