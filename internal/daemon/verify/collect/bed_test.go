package collect

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/preflight"
	"github.com/hanode/hanode/internal/daemon/verify"
)

// healthyRoot is a prepared /proc, /sys and /etc. @N@ is the name of the node.
var healthyRoot = func() map[string]string {
	files := map[string]string{
		verify.Release: "6.6.12-amd64", verify.BootID: "boot-@N@", verify.LoadAverage: "0.10 0.20 0.30 1/200 4711", verify.ThreadsMax: "60000", verify.PIDMax: "32768",
		verify.Panic: "10", verify.FileNr: "1000\t0\t100000", verify.NrOpen: "1048576", verify.Conntracks: "10", verify.ConntrackMax: "65536", verify.ClockSource: "tsc",
		"/proc/stat": "cpu  100 0 100 9000 0 0 0 1 0 0\ncpu0 1\ncpu1 1\ncpu2 1\ncpu3 1\nintr 5", "/proc/vmstat": "pgfault 9\noom_kill 0",
		"/proc/meminfo":         "MemTotal:  8000000 kB\nMemAvailable:  4000000 kB\nHugePages_Total:   0",
		"/proc/pressure/memory": "some avg10=9 avg60=9 avg300=9.00 total=1\nfull avg10=0.00 avg60=0.00 avg300=0.00 total=0",
		"/proc/pressure/io":     "full avg10=0.00 avg60=0.00 avg300=1.00 total=0",
		"/proc/self/limits":     "Max open files            1024                65536                files",
		"/proc/self/cgroup":     "0::/system.slice/hanode.service/daemon", "/proc/self/timens_offsets": "monotonic 0 0\nboottime  0 0",
		"/proc/self/mountinfo": "20 1 8:1 / / rw,relatime - ext4 /dev/sda1 rw,errors=remount-ro",
		"/proc/77/comm":        "bird", "/sys/block/md0/md/degraded": "0", "/sys/fs/ext4/sda1/errors_count": "0", "/sys/devices/system/edac/mc/mc0/ue_count": "0",
		"/sys/module/apparmor/parameters/enabled": "N", "/etc/machine-id": "id-@N@", "/etc/group": "root:x:0:\nhanode:x:900:",
		"/etc/apt/apt.conf.d/50unattended-upgrades": `//Unattended-Upgrade::Automatic-Reboot "true";`, "/etc/ssl/certs/ca-certificates.crt": "ROOTS",
		"/etc/network/interfaces":                                    "iface eth0 inet static\n address 10.0.0.500\n gateway 10.0.0.50\n # address 10.0.0.50/24",
		"/usr/lib/systemd/system/hanode.service":                     "[Service]\nExecStart=/usr/bin/hanode run\nRestart=always\nKillMode=process\nDelegate=yes",
		"/etc/systemd/system/multi-user.target.wants/hanode.service": "", "/state/ca.key": "KEY",
		"/proc/sys/net/ipv4/conf/all/rp_filter": "0", "/proc/sys/net/ipv4/conf/all/arp_ignore": "0",
	}
	for _, file := range verify.KernelFiles {
		if files[file] == "" {
			files[file] = "0"
		}
	}
	for _, dev := range []string{"eth0", "eth1"} {
		for name, value := range map[string]string{"mtu": "1500", "speed": "10000", "duplex": "full", "carrier_changes": "2",
			"statistics/rx_errors": "3", "statistics/tx_errors": "0", "statistics/rx_packets": "900000", "statistics/tx_packets": "100000"} {
			files["/sys/class/net/"+dev+"/"+name] = value
		}
		files["/proc/sys/net/ipv4/conf/"+dev+"/rp_filter"], files["/proc/sys/net/ipv4/conf/"+dev+"/arp_ignore"] = "1", "0"
		files["/proc/sys/net/ipv6/conf/"+dev+"/disable_ipv6"] = "0"
	}
	return files
}()

// machine is one node of a bed.
type machine struct {
	Machine
	services  Service
	addresses map[string][]string // by interface
	uids      map[string]uint32
	statfs    unix.Statfs_t
	maxError  int64
	inspected map[verify.Aspect][]spec.Problem
}

// bed is a healthy cluster of the active node a, the standby b and the witness w, with the service db.
// The nodes have separate system files. They share the files that the spec names, so a fault in those
// is planted after the facts of a have been collected.
type bed struct {
	*testing.T
	dir    string
	a, b   *machine
	sv     *cluster.ServiceSpec
	p      *cluster.ProcessSpec
	st     *api.Service
	f      *verify.Facts
	health verify.Health // of b
	remote bool          // c at the site lyon has the same facts as b
}

func prefixes(texts ...string) (out []netip.Prefix) {
	for _, t := range texts {
		out = append(out, netip.MustParsePrefix(t))
	}
	return out
}

func links(from, to string) api.List[api.Link] {
	return []api.Link{{From: "10.0.0." + from + ":7400", Address: "10.0.0." + to + ":7400", State: "up", RTTMs: api.Ms(time.Millisecond)},
		{From: "10.1.0." + from + ":7400", Address: "10.1.0." + to + ":7400", State: "up", RTTMs: api.Ms(time.Millisecond)}}
}

// emptyBed has only a directory that all users can enter. It is in memory if programs can be run from there, because
// creating the files of all beds on a disk takes most of the time of these tests.
func emptyBed(t *testing.T) *bed {
	parent, fs := "/dev/shm", new(unix.Statfs_t)
	if unix.Statfs(parent, fs) != nil || fs.Flags&unix.ST_NOEXEC != 0 || unix.Access(parent, unix.W_OK) != nil {
		parent = ""
	}
	dir, err := os.MkdirTemp(parent, "verify-") // the name of a subtest can contain #, which begins a comment
	b := &bed{T: t, dir: dir}
	b.must(err)
	t.Cleanup(func() { b.remove("") })
	b.chmod("", 0o755)
	return b
}

func newBed(t *testing.T) *bed {
	b := emptyBed(t)
	now := time.Now()
	sp := &cluster.Spec{Alerts: []cluster.AlertSpec{{Name: "mail", Kind: "syslog"}}, Services: []cluster.ServiceSpec{{
		Name: "db", Nodes: []string{"a", "b"}, Run: "active", AloneAck: "disk", OnFailure: cluster.OnFailure{Then: "failover"}, Load: 40, Approvers: []string{"app"},
		VIPs:      []cluster.VIPSpec{{Prefix: prefixes("10.0.0.50/24")[0]}, {Prefix: prefixes("fd00::50/64")[0]}},
		Volumes:   []cluster.VolumeSpec{{Name: "data", Path: b.dir + "/vol", Backing: b.dir + "/backing", Mode: "sync", Scrub: 7 * day, JournalSize: 1 << 30}},
		Memories:  []cluster.MemorySpec{{Name: "cache", Size: 4096}},
		SameFiles: []string{b.file("app.conf", "one")},
		Processes: []cluster.ProcessSpec{{Name: "app", Start: []string{b.script("app", "exit 0")}, User: "app", Dir: b.mkdir("work"), EnvFile: b.file("env", "A=1"),
			StartTimeout: time.Minute, MemoryMax: 1 << 30, FilesMax: 65536}},
		Checks: []cluster.CheckSpec{{Name: "port", Kind: "tcp", Target: "127.0.0.1:80", From: []string{"active", "standby"}, Timeout: time.Second}},
		Hooks:  []cluster.HookSpec{{Name: "note", At: "after-start", Exec: []string{"/bin/true"}}},
	}}}
	b.mkdir("backing/tree")
	b.must(os.Chmod(b.dir+"/backing", 0o700))
	b.health = verify.Health{Fsync: time.Millisecond, Lateness: time.Millisecond, FreeBytes: 50 << 30, FreePercent: 50, Realtime: true, EBPF: true}
	b.f = &verify.Facts{Now: now, Spec: sp, Health: map[string]verify.Fact[verify.Health]{"a": verify.Known(b.health), "w": verify.Known(b.health)},
		Certs:     verify.Known(&api.CertStatus{Members: []api.Cert{{Member: "b", Until: api.At(now.Add(300 * day))}}}),
		Operators: verify.Known([]api.RemoteOperator{{Name: "alice", Until: api.At(now.Add(300 * day))}}),
		Upgrade:   verify.Known(&api.UpgradeStatus{Level: 5, Known: 5}), Decisions: verify.Known([]api.Decision(nil)), Tokens: []time.Time{now.Add(time.Hour)},
		Status: &api.Status{Node: "a", Cluster: api.Cluster{Name: "shop", Quorum: true, Votes: api.Votes{Heard: 3, Total: 3, Needed: 2}, LeaseMs: api.Ms(600 * time.Millisecond)},
			Members: []api.Member{{Name: "a", Role: "node", State: api.MemberUp, Vote: true, Version: "1", Advertise: "10.0.0.11:7400"},
				{Name: "b", Role: "node", State: api.MemberUp, Vote: true, Version: "1", Advertise: "10.0.0.12:7400", Links: links("11", "12"),
					Reaches: map[string]api.List[api.Link]{"a": links("12", "11"), "w": links("12", "13")}},
				{Name: "w", Role: "witness", State: api.MemberUp, Vote: true, Version: "1", Advertise: "10.0.0.13:7400", Links: links("11", "13")}},
			Services: []api.Service{{Name: "db", State: api.StateActive, Active: "a", Protection: api.Protected, InSync: []string{"a", "b"},
				LastMove: &api.LastMove{At: api.At(now.Add(-day)), ReadyMs: api.Ms(time.Second)}, Processes: []api.Process{{Name: "app"}},
				Checks: []api.Check{{Name: "port", State: "ok", TookMs: api.Ms(time.Millisecond)}}, Regions: []api.Region{{Name: "cache"}}}}}}
	b.sv, b.st = &sp.Services[0], &b.f.Status.Services[0]
	b.p = &b.sv.Processes[0]
	b.a, b.b = b.newMachine("a", "11"), b.newMachine("b", "12")
	b.a.services.Active, b.a.services.WriteRates = true, []int64{1 << 10}
	return b
}

const day = 24 * time.Hour

func runCommand(ctx context.Context, c Command) (verify.Exit, error) {
	cmd := exec.CommandContext(ctx, c.Argv[0], c.Argv[1:]...)
	cmd.Env, cmd.Dir, cmd.WaitDelay = append([]string{"PATH=/usr/bin:/bin"}, c.Env...), c.Dir, 10*time.Second
	out, err := cmd.CombinedOutput()
	if errors.As(err, new(*exec.ExitError)) {
		err = nil
	}
	return verify.Exit{Code: cmd.ProcessState.ExitCode(), Output: string(out)}, err
}

func (b *bed) newMachine(name, host string) *machine {
	m := &machine{services: Service{Spec: b.sv, Unready: verify.Known("")}, uids: map[string]uint32{"app": 4242},
		addresses: map[string][]string{"eth0": {"10.0.0." + host + "/24", "fd00::" + host + "/64"}, "eth1": {"10.1.0." + host + "/24"}},
		statfs:    unix.Statfs_t{Bsize: 4096, Blocks: 1 << 25, Bavail: 1 << 24, Files: 1 << 22, Ffree: 1 << 21},
		inspected: map[verify.Aspect][]spec.Problem{verify.Features: nil, verify.Limits: nil, verify.Rivals: nil}}
	m.Root, m.Group, m.Run = b.dir+"/"+name, "hanode", runCommand
	m.AgentDefaults = func(context.Context, string) (map[string]string, error) {
		return map[string]string{"binary": b.dir + "/app", "user": "app", "config": "/etc/my.cnf"}, nil
	}
	for path, text := range healthyRoot {
		b.put(m, path, strings.ReplaceAll(text, "@N@", name))
	}
	b.must(os.Chmod(m.Root+"/state/ca.key", 0o600))
	dir := &member.Dir{Path: m.Root + "/state"}
	dir.Identity.Name = name
	m.Env = preflight.Environment(dir.Identity.Name, dir.Path)
	m.Env.Unit, m.Env.Startable, m.Env.Agent, m.Env.Disk = nil, nil, nil, nil
	m.Env.LookupUser = func(name string) (uint32, uint32, error) {
		if uid, ok := m.uids[name]; ok {
			return uid, uid, nil
		}
		return 0, 0, errors.New("unknown user")
	}
	m.Env.LookupGroup = func(string) (uint32, error) { return 0, errors.New("unknown group") }
	m.Env.Interfaces = func() (out []spec.Interface, _ error) {
		for dev, addrs := range m.addresses {
			out = append(out, spec.Interface{Name: dev, Prefixes: prefixes(addrs...)})
		}
		return out, nil
	}
	m.UnitCommand = func(string) []string { return nil }
	m.Statfs = func(_ string, st *unix.Statfs_t) error { *st = m.statfs; return nil }
	m.Adjtimex = func(t *unix.Timex) (int, error) { t.Maxerror = m.maxError; return 0, nil }
	m.Inspect = func(context.Context, []cluster.ServiceSpec, bool) map[verify.Aspect][]spec.Problem {
		return m.inspected
	}
	return m
}

func (b *bed) must(err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// file writes a file that the spec can name, and returns its path.
func (b *bed) file(name, text string) string {
	path := filepath.Join(b.dir, name)
	b.must(os.MkdirAll(filepath.Dir(path), 0o755))
	b.must(os.WriteFile(path, []byte(strings.ReplaceAll(text, "@DIR@", b.dir)), 0o644))
	return path
}

func (b *bed) executable(name, content string) string {
	path := b.file(name, content)
	b.must(os.Chmod(path, 0o755))
	return path
}

func (b *bed) script(name, text string) string { return b.executable(name, "#!/bin/sh\n"+text+"\n") }

func (b *bed) mkdir(name string) string {
	b.must(os.MkdirAll(filepath.Join(b.dir, name), 0o755))
	return filepath.Join(b.dir, name)
}

func (b *bed) put(m *machine, path, text string) { b.file(filepath.Base(m.Root)+path, text+"\n") }
func (b *bed) remove(name string)                { b.must(os.RemoveAll(filepath.Join(b.dir, name))) }
func (b *bed) chmod(name string, mode os.FileMode) {
	b.must(os.Chmod(filepath.Join(b.dir, name), mode))
}

// collect passes the facts through JSON, as they travel between nodes.
func (b *bed) collect(m *machine, beforeMove bool) *verify.Node {
	encoded, err := json.Marshal(m.Collect(b.Context(), Request{Spec: b.f.Spec, Services: []Service{m.services}, BeforeMove: beforeMove}))
	b.must(err)
	n := new(verify.Node)
	b.must(json.Unmarshal(encoded, n))
	return n
}

func (b *bed) collectActive() { b.f.Nodes = []*verify.Node{b.collect(b.a, false)} }

// report collects the facts of the standby, and keeps those of the active node.
func (b *bed) report() *api.VerifyReport {
	if b.f.Nodes == nil {
		b.collectActive()
	}
	standby := b.collect(b.b, false)
	b.f.Nodes, b.f.Health["b"] = append(b.f.Nodes[:1], standby), verify.Known(b.health)
	if b.remote {
		c := &verify.Node{Name: "c", Remote: true, Host: standby.Host, Services: standby.Services}
		c.Host.Kernel, c.Host.MachineID = maps.Clone(c.Host.Kernel), verify.Known("c")
		c.Host.Kernel[verify.BootID] = verify.Known("c")
		b.f.Nodes = append(b.f.Nodes, c)
	}
	return verify.Evaluate(b.f)
}

func (b *bed) result(r *api.VerifyReport, id string) api.VerifyCheck {
	b.Helper()
	at := slices.IndexFunc(r.Checks, func(c api.VerifyCheck) bool { return c.ID == id })
	if at < 0 {
		b.Fatalf("there is no check %s", id)
	}
	return r.Checks[at]
}

// refusals returns the checks that would refuse a move to b.
func (b *bed) refusals() (ids []string) {
	f := &verify.Facts{Now: b.f.Now, Service: "db", Spec: b.f.Spec, Status: b.f.Status, Nodes: []*verify.Node{b.f.Nodes[0], b.collect(b.b, true)}}
	for _, found := range verify.BeforeMove(f, "b") {
		if found.BlocksMove {
			ids = append(ids, found.Check)
		}
	}
	return ids
}
