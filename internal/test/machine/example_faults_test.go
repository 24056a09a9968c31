package machine

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/admin/examples"
)

// recordStore is a client of an example's service. It writes numbered records.
type recordStore interface {
	write(id int) (acknowledged bool)
	missing(ids []int) ([]int, error)
}

// exampleCluster runs a shipped example on two nodes, and injects faults while a client writes.
type exampleCluster struct {
	*testing.T
	all     []*Machine
	a, b, w *Machine

	service  string
	spec     string
	programs []string // names of the processes that must never run on both nodes
	store    recordStore

	mu    sync.Mutex
	last  int   // the last record that was sent
	acked []int // the records that must exist
}

func startExampleCluster(t *testing.T, service string, packages, programs []string) *exampleCluster {
	if os.Getenv("HANODE_MACHINE_EXAMPLES") == "" {
		t.Skip("downloads Debian and takes some minutes: make suite NAME=iscsi or NAME=compose")
	}
	ms := StartWith(t, packages, "a", "b", "w")
	Join(t, ms)
	return &exampleCluster{T: t, all: ms, a: ms[0], b: ms[1], w: ms[2], service: service, programs: programs}
}

// setUp runs the example's steps. The machines already have its packages. rewrite may replace a step.
func (c *exampleCluster) setUp(name, vip string, rewrite func(line string) string) {
	x := examples.Find(name)
	for _, s := range x.Steps() {
		line := strings.NewReplacer("apt install -y ", "dpkg -s ", " adopt ", " adopt --yes ").Replace(rewrite(s.Line))
		for _, m := range map[examples.Place][]*Machine{examples.Each: {c.a, c.b}, examples.First: {c.a}, examples.Others: {c.b}}[s.On] {
			m.Sh(line)
		}
	}
	c.spec = "cluster {\n  profile = \"wan\"\n  max_failovers = 20\n}\n" + x.For(nil, []string{vip + "/24"})
	c.a.Sh(mountMemoryController)
	c.b.Sh(mountMemoryController)
	c.apply(c.spec)
	c.protectedOn(c.a)
}

// mountMemoryController lets a drill limit its memory if the host has that controller on cgroup v1.
const mountMemoryController = "grep -qw memory /sys/fs/cgroup/cgroup.controllers || mount -t cgroup -o memory,X-mount.mkdir cgroup /run/cgroup/memory"

func (c *exampleCluster) apply(spec string) {
	c.Helper()
	c.a.Write("/root/ha.hcl", spec, 0o644)
	c.a.Sh("hanode apply --yes /root/ha.hcl")
}

// step runs a subtest, which begins and ends with the service protected on a.
func (c *exampleCluster) step(name string, f func()) {
	parent := c.T
	ok := parent.Run(name, func(t *testing.T) {
		c.T = t
		ReportTo(t, c.all)
		f()
	})
	if c.T = parent; !ok {
		parent.FailNow()
	}
}

func (c *exampleCluster) protectedOn(m *Machine) {
	c.Helper()
	m.Await(2*time.Minute, "hanode wait "+c.service+" --for protected --timeout 60s | grep 'protected on "+m.Name+"'")
}

func (c *exampleCluster) switchTo(m *Machine) {
	c.Helper()
	c.underWrites("switchover", func() { m.Await(time.Minute, "hanode switchover "+c.service+" --yes --to "+m.Name) })
	c.protectedOn(m)
}

func (c *exampleCluster) eventually(what string, done func() bool) {
	c.Helper()
	for deadline := time.Now().Add(2 * time.Minute); !done(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			c.Fatalf("timed out waiting until %s", what)
		}
	}
}

// write sends the next record.
func (c *exampleCluster) write() bool {
	c.mu.Lock()
	c.last++
	id := c.last
	c.mu.Unlock()
	ok := c.store.write(id)
	if ok {
		c.mu.Lock()
		c.acked = append(c.acked, id)
		c.mu.Unlock()
	}
	return ok
}

func (c *exampleCluster) ackedSoFar() []int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.acked)
}

// awaitWrites waits until the client has had this many more acknowledgments.
func (c *exampleCluster) awaitWrites(n int) {
	c.Helper()
	want := len(c.ackedSoFar()) + n
	c.eventually("writes are acknowledged", func() bool { return len(c.ackedSoFar()) >= want })
}

func (c *exampleCluster) missing(ids []int) (lost []int) {
	c.Helper()
	var err error
	c.eventually("the records can be read", func() bool { lost, err = c.store.missing(ids); return err == nil })
	return lost
}

// writing runs f while the client writes and both nodes are watched for split brain.
func (c *exampleCluster) writing(what string, f func()) {
	c.Helper()
	defer c.watchForSplitBrain()()
	client := Watch(nil, func(func(string, string) (net.Conn, error)) bool { return c.write() })
	defer func() { c.Logf("%s: no write was acknowledged for %v", what, client.Gap().Round(time.Millisecond)) }()
	c.awaitWrites(20)
	f()
	c.awaitWrites(20)
}

// underWrites is writing, followed by a check of every record that was ever acknowledged.
func (c *exampleCluster) underWrites(what string, f func()) {
	c.Helper()
	c.writing(what, f)
	if lost := c.missing(c.acked); len(lost) > 0 {
		c.Fatalf("%s: %d of %d acknowledged writes are lost: %v", what, len(lost), len(c.acked), lost)
	}
}

// instances returns a function that lists the live programs on a machine, in any cgroup except that of a drill.
func (c *exampleCluster) instances(m *Machine) func() map[int]string {
	all, err := m.group.Self()
	if err != nil {
		c.Fatal(err)
	}
	return func() map[int]string {
		found := map[int]string{}
		pids, _ := all.Procs() // the machine may have died
		for _, pid := range pids {
			if comm, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid)); slices.Contains(c.programs, strings.TrimSpace(string(comm))) {
				if what, exiting := describeProcess(pid); !exiting && !strings.Contains(what, "hanode-sandbox-") {
					found[pid] = what
				}
			}
		}
		return found
	}
}

// watchForSplitBrain samples both nodes until the returned function is called.
func (c *exampleCluster) watchForSplitBrain() (stop func()) {
	onA, onB := c.instances(c.a), c.instances(c.b)
	done, overlap, seen := make(chan struct{}), "", false
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			first, other := onA(), onB()
			seen = seen || len(first)+len(other) > 0
			for pid, what := range first {
				if _, exiting := describeProcess(pid); !exiting && len(other) > 0 { // it was alive before and after b was examined
					overlap = cmp.Or(overlap, fmt.Sprintf("a runs %s\nb runs %v", what, other))
				}
			}
			select {
			case <-done:
				return
			case <-time.After(20 * time.Millisecond):
			}
		}
	})
	return func() {
		close(done)
		if wg.Wait(); overlap != "" {
			c.Errorf("split brain:\n%s", overlap)
		} else if !seen {
			c.Errorf("none of %v was seen on either node", c.programs)
		}
	}
}

// failsOver injects a fault on a, and returns the service to a afterward. onB runs while b is active.
func (c *exampleCluster) failsOver(fault, heal, onB func()) {
	c.Helper()
	c.underWrites("failover", func() {
		started := c.instances(c.b)
		fault()
		c.eventually("b starts the service", func() bool { return len(started()) > 0 })
	})
	onB()
	c.underWrites("return of a", func() { heal(); c.protectedOn(c.b) })
	c.switchTo(c.a)
}

// survivesFaults runs the steps that every example must pass. onB is called after each move to b.
func (c *exampleCluster) survivesFaults(onB func()) {
	c.step("switchover", func() {
		c.switchTo(c.b)
		onB()
		c.switchTo(c.a)
	})
	c.step("network partition", func() { c.failsOver(c.a.Cut, c.a.Join, onB) })
	c.step("hung daemon", func() {
		signal := func(name string) func() { return func() { c.a.Sh("kill -" + name + " " + daemonPID) } }
		c.failsOver(signal("STOP"), signal("CONT"), onB)
	})
	c.step("dead node", func() {
		c.underWrites("failover", c.a.Die)
		onB()
		c.a.Boot()
		c.a.Sh(mountMemoryController)
		c.protectedOn(c.b)
		c.switchTo(c.a)
	})
	c.step("rewind and its undo", c.rewinds)
}

func (c *exampleCluster) rewinds() {
	var kept, discarded []int
	c.writing("rewind", func() {
		kept = c.ackedSoFar()
		c.a.Await(time.Minute, "hanode rewind mark "+c.service+" good")
		from := len(c.ackedSoFar()) + 1 // one write may have been in flight
		c.awaitWrites(20)
		discarded = c.ackedSoFar()[from:]
		c.a.Sh("hanode rewind to " + c.service + " good --yes")
		c.mu.Lock()
		c.acked = slices.Clone(kept)
		c.mu.Unlock()
	})
	if lost := c.missing(c.acked); len(lost) > 0 {
		c.Errorf("the rewind lost writes from before the bookmark or after the rewind: %v", lost)
	}
	if gone := c.missing(discarded); !slices.Equal(gone, discarded) {
		c.Errorf("the rewind removed only %v of the writes after the bookmark, %v", gone, discarded)
	}
	c.protectedOn(c.a)
	c.a.Sh("hanode rewind to " + c.service + " before-rewind-1 --yes")
	c.acked = slices.Concat(kept, discarded)
	c.protectedOn(c.a)
	c.switchTo(c.b) // the standby has the result too
	c.switchTo(c.a)
}

// drills runs a drill on b while the client writes. hasRecord returns a shell command that finds a record in the sandbox.
func (c *exampleCluster) drills(hasRecord func(id int) string) {
	check := fmt.Sprintf("  check \"record\" {\n    exec = [\"/bin/sh\", \"-c\", %q]\n    from = [\"drill\"]\n    timeout = \"10s\"\n  }\n", hasRecord(c.acked[len(c.acked)-1]))
	c.apply(strings.Replace(c.spec, "  drill {", check+"  drill {", 1))
	c.underWrites("drill", func() {
		c.a.Sh("hanode drill run " + c.service + " --node b || { hanode drill show " + c.service + "; exit 1; }")
	})
	if report := c.a.Sh("hanode drill show " + c.service); !strings.Contains(report, "on b: succeeded") || !strings.Contains(report, "record ok") {
		c.Errorf("the drill did not find the last record:\n%s", report)
	}
}

// restartsAfter kills a process on a, and waits until every program of the service has been replaced there.
func (c *exampleCluster) restartsAfter(program string) {
	c.Helper()
	c.underWrites("kill "+program, func() {
		onA := c.instances(c.a)
		old := onA()
		c.a.Sh("kill -KILL $(pgrep -ox " + program + ")")
		c.eventually("the service restarts", func() bool {
			for pid := range onA() {
				if old[pid] != "" {
					return false
				}
			}
			return true
		})
	})
	c.protectedOn(c.a)
}
