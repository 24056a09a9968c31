package vm

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
)

// sharedSpec has a writer that reports each file after it is on the disk, and a hook that reports each mount before anything is written.
const sharedSpec = `service "store" {
  nodes = ["a", "b"]
  fence = "required"
  disk "data" {
    device  = "/dev/vde"
    path    = "/srv/shared"
    timeout = "20s"
  }
  hook "mounted" {
    at      = "before-start"
    exec    = ["/bin/sh", "-c", "busybox wget -q -O /dev/null http://10.0.0.1:8080/mounted/$HANODE_NODE"]
    timeout = "2m"
  }
  process "writer" {
    start = ["/bin/sh", "-c", "cd /srv/shared; while read id </proc/sys/kernel/random/uuid; do echo $id >$id && sync $id . && busybox wget -q -O /dev/null http://10.0.0.1:8080/written/$HANODE_NODE/$id; echo unsynced >>scratch; sleep 1; done"]
  }
}
`

// sharedDisk is a cluster whose two nodes have the same disk, and what its service has reported.
type sharedDisk struct {
	*cluster
	bmc *bmc

	mu      sync.Mutex
	owner   *Machine // the last one to mount the disk,
	power   *process // and its qemu at that time
	mounts  int
	written []string
	writer  string // of the last file
}

// sharedResult is what must follow a fault.
type sharedResult int

const (
	fencedAndMoved sharedResult = iota // the agent powers off the active node
	moved                              // the agent powers off no node
	movedOrResumed                     // the same, but the service may return to its node
)

// The checks of hanode verify are slow under emulation, and have tests of their own.
const switchStore = "hanode switchover store --yes --skip-verify --timeout 4m"

// sharedFault is one fault of the active node. Afterward, the scenario boots that node if it is off.
type sharedFault struct {
	name   string
	want   sharedResult
	inject func(t *testing.T, s *sharedDisk, active, standby *Machine)
}

var sharedFaults = []sharedFault{
	{"network partition", fencedAndMoved, func(t *testing.T, _ *sharedDisk, active, _ *Machine) {
		active.net.IP(t, "link set "+active.tap(0)+" down")
		// The node unmounts when its lease expires, but cannot report that.
	}},
	{"switchover with a shell in the mount", moved, func(t *testing.T, _ *sharedDisk, active, _ *Machine) {
		active.Run(t, "(cd /srv/shared; exec setsid sleep 1000) </dev/null >/dev/null 2>&1 &\n"+switchStore)
	}},
	{"stopped daemon", fencedAndMoved, func(t *testing.T, _ *sharedDisk, active, _ *Machine) {
		active.Run(t, "systemctl kill --kill-whom=main -s STOP hanode")
	}},
	{"killed daemon, broken BMC", movedOrResumed, func(t *testing.T, s *sharedDisk, active, standby *Machine) {
		s.bmc.broken.Store(true) // so that only the new daemon's cleanup can unblock the service
		granted := newerThan(t, standby)
		active.Run(t, "systemctl kill --kill-whom=main -s KILL hanode")
		awaitStatus(t, standby, "a new epoch", granted)
	}},
	{"paused machine", fencedAndMoved, func(t *testing.T, _ *sharedDisk, active, _ *Machine) { active.Pause(t) }},
	{"switchover", moved, func(t *testing.T, _ *sharedDisk, active, _ *Machine) { active.Run(t, switchStore) }},
	{"switchover with a mount that cannot be released", fencedAndMoved, func(t *testing.T, _ *sharedDisk, active, _ *Machine) {
		active.Run(t, `setsid unshare --mount --propagation private sh -c 'touch /run/pinned; exec sleep 1000' </dev/null >/dev/null 2>&1 &
			until test -e /run/pinned; do sleep 1; done
			setsid `+switchStore+` </dev/null >/run/switchover.out 2>&1 &`)
	}},
	{"restart of the daemon", movedOrResumed, func(t *testing.T, _ *sharedDisk, active, _ *Machine) { active.Run(t, "systemctl restart hanode") }},
	{"paused machine, broken BMC", moved, func(t *testing.T, s *sharedDisk, active, standby *Machine) {
		s.bmc.broken.Store(true)
		active.Pause(t)
		awaitStatus(t, standby, "the alarm fence-failed", func(st status) bool {
			return slices.ContainsFunc(st.Alarms, func(a struct{ Code, Text string }) bool { return a.Code == "fence-failed" })
		})
		PowerOff(active) // a mount on the standby before this point fails the test
		standby.Run(t, "hanode fence confirm --yes "+active.Name)
	}},
	{"power cut", moved, func(_ *testing.T, _ *sharedDisk, active, _ *Machine) { PowerOff(active) }},
}

func newerThan(t *testing.T, m *Machine) func(status) bool {
	now, err := statusOn(m)
	must(t, err)
	return func(s status) bool { return s.service("store").Epoch > now.service("store").Epoch }
}

// TestSharedDisk moves an ext4 file system between two machines through $HANODE_VMS_FAULTS faults, with Debian's fence_redfish. It must never
// be mounted twice, lose no synced file and pass fsck. Then a watchdog must reset a machine whose kernel has crashed, and a check
// must read the state of a RAID array.
func TestSharedDisk(t *testing.T) {
	if !selected(t, "shared-disk") {
		t.Skip(tier.NotSelected)
	}
	faults, err := strconv.Atoi(cmp.Or(os.Getenv("HANODE_VMS_FAULTS"), "20"))
	must(t, err)
	began := time.Now()
	s, image := bootSharedDisk(t)
	s.awaitWrite(t, "a", "b")
	s.awaitStandby(t)
	t.Logf("the cluster is PROTECTED after %.0f s", time.Since(began).Seconds())
	for i := range faults {
		f := sharedFaults[i%len(sharedFaults)]
		s.survive(t, fmt.Sprintf("fault %d of %d (%s)", i+1, faults, f.name), f)
	}
	s.a.Run(t, "hanode service stop store --yes")
	for _, m := range []*Machine{s.a, s.b} {
		Await(t, patience, m.Name+" to unmount", func() error { return unmountedOn(m) })
	}
	run(t, exec.Command("e2fsck", "-f", "-n", image))
	files, err := exec.Command("debugfs", "-R", "ls -p /", image).Output()
	must(t, err)
	s.mu.Lock()
	for _, id := range s.written {
		if !strings.Contains(string(files), fmt.Sprintf("/%s/%d/", id, len(id)+1)) {
			t.Errorf("the synced file %s is missing or incomplete", id)
		}
	}
	t.Logf("%d mounts, %d synced files, clean under fsck", s.mounts, len(s.written))
	s.mu.Unlock()
	t.Run("watchdog", s.watchdogResets)
	t.Run("raid", s.readsARAIDArray)
}

func bootSharedDisk(t *testing.T) (s *sharedDisk, image string) {
	dir := t.TempDir()
	image = filepath.Join(dir, "shared.img")
	n := New(t, Config{Packages: []string{"fence-agents"}, Files: buildPrograms(t, dir)})
	run(t, exec.Command("mke2fs", "-q", "-t", "ext4", "-N", "20000", image, "256M"))
	s = &sharedDisk{cluster: &cluster{Network: n, a: n.Add("a", 768), b: n.Add("b", 768), w: n.Add("w", 384)}}
	for _, m := range []*Machine{s.a, s.b} {
		m.Devices = []string{"-drive", "if=virtio,format=raw,cache=unsafe,file.locking=off,file=" + image, "-device", "i6300esb"}
	}
	s.bmc = startBMC(t, n, s.a, s.b)
	mux := http.NewServeMux()
	mux.HandleFunc("/mounted/{node}", func(_ http.ResponseWriter, r *http.Request) { s.mounted(t, r.PathValue("node")) })
	mux.HandleFunc("/written/{node}/{id}", func(_ http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.written, s.writer = append(s.written, r.PathValue("id")), r.PathValue("node")
	})
	n.serve(t, "8080", mux, (*httptest.Server).Start)
	Boot(t, s.a, s.b, s.w)
	t.Log("the machines have booted")
	t.Cleanup(func() { s.logFailure(t) })
	for _, m := range []*Machine{s.a, s.b} {
		m.Run(t, "umask 077; echo password="+bmcPassword+" >/root/bmc.secrets")
	}
	s.initSlow(t, s.a.Address)
	s.join(t, s.b, "hanode", "node", s.b.Address)
	s.join(t, s.w, "witness", "witness", s.w.Address)
	for _, m := range []*Machine{s.a, s.b, s.w} {
		m.Run(t, "sync")
	}
	t.Log("all members have joined")
	s.applyShared(t, "")
	return s, image
}

// logFailure logs what hanode reports on each node if the test has failed.
func (s *sharedDisk) logFailure(t *testing.T) {
	if !t.Failed() {
		return
	}
	for _, m := range []*Machine{s.a, s.b} {
		out, err := m.Try(time.Minute, "set +e; hanode status; hanode fence status; hanode events -n 40; cat /run/switchover.out 2>/dev/null; true")
		if err != nil {
			out = err.Error()
		}
		t.Logf("on %s:\n%s", m.Name, out)
	}
}

func buildPrograms(t *testing.T, dir string) []string {
	build := exec.Command("go", "build", "-ldflags", "-s -w -X main.version=0.1.0", "-o", dir, "../../../cmd/hanode", "../../../cmd/witness")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	run(t, build)
	return []string{filepath.Join(dir, "hanode"), filepath.Join(dir, "witness")}
}

// slowCluster returns a cluster block with a lease of 8 s in real time, or at least that of the profile wan.
func (n *Network) slowCluster() string {
	lease := max(8*time.Second/time.Duration(n.Slowdown), 1500*time.Millisecond).Round(time.Millisecond)
	return fmt.Sprintf("cluster {\n  profile = \"wan\"\n  lease = %q\n  max_failovers = 1000\n}\n", cmp.Or(os.Getenv("HANODE_VMS_LEASE"), lease.String()))
}

func (s *sharedDisk) applyShared(t *testing.T, more string) {
	t.Helper()
	s.a.Write(t, "shop.hcl", s.slowCluster()+s.bmc.device(s.a)+s.bmc.device(s.b)+sharedSpec+more)
	Await(t, patience, "the spec to be applied", func() error { // under emulation, a node can need more than the time allowed for its validation
		_, err := s.a.Try(10*time.Minute, "hanode apply --yes --timeout 8m shop.hcl")
		return err
	})
}

// unmountedOn asks the kernel, which lists a file system in sysfs while it is mounted in any namespace.
func unmountedOn(m *Machine) error {
	_, err := m.Try(time.Minute, "test -d /sys/fs/ext4/vda; test ! -e /sys/fs/ext4/vde")
	return err
}

// mounted checks that the machine that had the disk before has lost power since, or has unmounted it. One that does not answer counts as
// still having it.
func (s *sharedDisk) mounted(t *testing.T, node string) {
	m := map[string]*Machine{"a": s.a, "b": s.b}[node]
	s.mu.Lock()
	owner, power := s.owner, s.power
	s.owner, s.power = m, m.qemu.Load()
	s.mounts++
	s.mu.Unlock()
	if owner != nil && owner != m && power.running() {
		if err := unmountedOn(owner); err != nil {
			t.Errorf("%s mounted the disk while %s may still have it: %v", node, owner.Name, err)
		}
	}
}

// awaitWrite waits for a new file from one of the nodes.
func (s *sharedDisk) awaitWrite(t *testing.T, nodes ...string) {
	t.Helper()
	s.mu.Lock()
	before := len(s.written)
	s.mu.Unlock()
	Await(t, patience, fmt.Sprint("a write from ", nodes), func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		if len(s.written) == before || !slices.Contains(nodes, s.writer) {
			return fmt.Errorf("the last write came from %q", s.writer)
		}
		return nil
	})
}

// nodes returns the node that wrote last, and the other one.
func (s *sharedDisk) nodes() (active, standby *Machine) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.writer == "a" {
		return s.a, s.b
	}
	return s.b, s.a
}

// awaitStandby waits until the cluster is protected. It asks the active node, so that a machine that is booting keeps its CPU.
func (s *sharedDisk) awaitStandby(t *testing.T) {
	t.Helper()
	active, _ := s.nodes()
	awaitStatus(t, active, "PROTECTED on "+active.Name, func(st status) bool {
		return st.Cluster.Protection == "protected" && st.service("store").Active == active.Name
	})
}

// survive injects a fault into a protected cluster, checks the result, and leaves the cluster protected.
func (s *sharedDisk) survive(t *testing.T, title string, f sharedFault) {
	active, standby := s.nodes()
	offs, spared := s.bmc.poweredOff(active), s.bmc.poweredOff(standby)
	t.Logf("%s: injecting it on %s", title, active.Name)
	began := time.Now()
	f.inject(t, s, active, standby)
	if f.want == movedOrResumed {
		s.awaitWrite(t, "a", "b")
	} else {
		s.awaitWrite(t, standby.Name)
	}
	resumed := time.Since(began)
	if f.want == fencedAndMoved {
		offs++
	}
	if s.bmc.broken.Load() { // an attempt that is still running must not find a working device
		Await(t, patience, "the last attempt to end", func() error {
			_, err := standby.Try(time.Minute, `out=$(hanode fence status); case $out in *"is powering off"*) exit 1; esac`)
			return err
		})
	}
	wasBroken := s.bmc.broken.Swap(false)
	if s.bmc.poweredOff(active) != offs || s.bmc.poweredOff(standby) != spared || t.Failed() {
		t.Fatalf("%s: %s was powered off %d times, want %d; %s %d times, want %d", title, active.Name, s.bmc.poweredOff(active), offs, standby.Name, s.bmc.poweredOff(standby), spared)
	}
	if !active.Running() {
		PowerOff(active) // closes the ssh connection
		s.IP(t, "link set "+active.tap(0)+" up")
		Boot(t, active)
	} else if wasBroken { // the new daemon has tested the broken device
		standby.Try(patience, "hanode fence test") // sooner than the automatic retest; the status below has the result
	}
	s.awaitStandby(t)
	now, _ := s.nodes()
	t.Logf("%s: passed; fenced: %t, writes resumed on %s after %.0f s, PROTECTED after %.0f s", title, f.want == fencedAndMoved, now.Name, resumed.Seconds(), time.Since(began).Seconds())
}

// watchdogResets crashes the kernel of b. The service is stopped, so only the watchdog can bring b back.
func (s *sharedDisk) watchdogResets(t *testing.T) {
	const bootID = "cat /proc/sys/kernel/random/boot_id"
	is := func(state string) {
		Await(t, patience, "the watchdog to be "+state, func() error {
			_, err := s.b.Try(time.Minute, "grep -x "+state+" /sys/class/watchdog/watchdog0/state")
			return err
		})
	}
	before, offs := s.b.Run(t, bootID), s.bmc.poweredOff(s.b)
	s.b.Run(t, "modprobe i6300esb")
	s.applyShared(t, "node \"b\" {\n  watchdog = \"/dev/watchdog\"\n  watchdog_timeout = \"20s\"\n}\n")
	is("active")
	s.b.Run(t, "systemctl stop hanode")
	is("inactive")
	s.b.Run(t, "systemctl start hanode")
	is("active")
	t.Log("the watchdog stops and starts with the daemon")
	if id := s.b.Run(t, "sleep 25; sync; "+bootID); id != before {
		t.Fatal("the watchdog reset a healthy machine")
	}
	s.b.Try(10*time.Second, "echo 0 >/proc/sys/kernel/panic; echo c >/proc/sysrq-trigger") // it never replies
	Await(t, 2*patience, "the watchdog to reset b", func() error {
		s.b.Disconnect()
		id, err := s.b.Try(time.Minute, bootID)
		if id == before {
			return fmt.Errorf("b is still running")
		}
		return err
	})
	if s.bmc.poweredOff(s.b) != offs {
		t.Error("b was fenced, not reset by its watchdog")
	}
	t.Log("the watchdog reset b after its kernel had crashed")
}
