package machine

import (
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/nstest"
)

// sixVar has the six programs of docs/benchmarks.md served. It names the clusters, with a comma between them: hanode, pacemaker.
const sixVar = "HANODE_SIX"

// manager is what keeps the programs alive.
type manager interface {
	protect(t *testing.T, ps []*program) // begins on the first machine
	await(t *testing.T, p *program)      // until another fault would be survived
	move(t *testing.T, p *program, from, to *Machine)
}

// office is two nodes, a third machine, and the clients of the programs.
type office struct {
	a, b, w *Machine
	clients *nstest.NS
	cluster manager
	table   *strings.Builder
	copies  bool // what is written on one node is on the other
}

// TestSixProgramsOutliveFourFaults fills the table of docs/benchmarks.md.
func TestSixProgramsOutliveFourFaults(t *testing.T) {
	clusters := os.Getenv(sixVar)
	if clusters == "" {
		t.Skip("takes some minutes: make bench-units")
	}
	var ps []*program
	var names []string
	for i := range sixPrograms {
		ps = append(ps, &sixPrograms[i])
		names = append(names, sixPrograms[i].pkg)
	}
	names = append(names, "smbclient", "pacemaker", "corosync", "corosync-qdevice", "corosync-qnetd", "resource-agents", "crmsh")
	table := &strings.Builder{}
	for name := range strings.SplitSeq(clusters, ",") {
		t.Run(name, func(t *testing.T) {
			ms := StartWith(t, names, "a", "b", "w")
			o := &office{a: ms[0], b: ms[1], w: ms[2], clients: ms[0].Neighbour("10.77.0.90/24"), table: table}
			switch name {
			case "hanode":
				o.cluster, o.copies = &ours{ms}, true
			case "pacemaker":
				o.cluster = &pacemaker{ms}
			default:
				t.Fatalf("%s=%s: hanode and pacemaker are known here", sixVar, name)
			}
			o.outlives(t, name, ps)
		})
	}
	fmt.Printf("\n| cluster | program | fault | outage, ms | lost writes |\n| --- | --- | --- | --- | --- |\n%s\n", table)
}

// install makes the programs on both nodes as an administrator does, before there is a cluster.
func (o *office) install(t *testing.T, ps []*program) {
	t.Helper()
	// One call for all, without the scripts of SysV: systemd reads its files again for each of those.
	prepare, off := "", "SYSTEMCTL_SKIP_SYSV=1 systemctl disable --now"
	for _, p := range ps {
		prepare += p.each + "\n"
		off += " " + p.enabled + " " + p.unit
	}
	var wg sync.WaitGroup
	for m, line := range map[*Machine]string{o.a: prepare + off, o.b: prepare + off, o.w: off} {
		wg.Go(func() {
			if out, err := m.Try("sh", "-ec", line); err != nil {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
	wg.Wait()
	if t.Failed() {
		t.FailNow()
	}
}

func (o *office) outlives(t *testing.T, name string, ps []*program) {
	o.install(t, ps)
	o.cluster.protect(t, ps)
	for _, p := range ps {
		t.Run(p.name, func(t *testing.T) {
			ReportTo(t, []*Machine{o.a, o.b, o.w})
			for _, f := range []struct{ name, signal string }{{"process killed", "KILL"}, {"process hung", "STOP"}} {
				o.cluster.await(t, p)
				at := o.active(t, p)
				c := o.watch(t, p)
				at.Sh("systemctl kill --signal=" + f.signal + " " + p.unit)
				o.report(t, name, f.name, c)
				at.Try("systemctl", "kill", "--signal=CONT", p.unit)
			}
			o.cluster.await(t, p)
			from, to := o.active(t, p), o.b
			if from == o.b {
				to = o.a
			}
			c := o.watch(t, p)
			o.cluster.move(t, p, from, to)
			o.report(t, name, "switchover", c)
			if o.active(t, p) != to {
				t.Errorf("%s has not moved to %s", p.name, to.Name)
			}
		})
	}
	for _, p := range ps { // a hung process may have moved it
		if o.cluster.await(t, p); o.active(t, p) != o.b {
			o.cluster.move(t, p, o.a, o.b)
			o.cluster.await(t, p)
		}
	}
	o.nodeDies(t, name, ps, o.b, o.a)
}

// nodeDies ends the node with all programs at once, and has it back.
func (o *office) nodeDies(t *testing.T, name string, ps []*program, dies, lives *Machine) {
	t.Helper()
	var cs []*customer
	for _, p := range ps {
		if o.active(t, p) != dies {
			t.Fatalf("%s does not run on %s", p.name, dies.Name)
		}
		cs = append(cs, o.watch(t, p))
	}
	dies.Die()
	for _, c := range cs {
		o.report(t, name, "node dead", c)
	}
	dies.Boot()
	for _, p := range ps {
		o.cluster.await(t, p)
		if o.active(t, p) != lives {
			t.Errorf("%s has not stayed on %s", p.name, lives.Name)
		}
	}
}

// active is the node on which the program runs, and nowhere else.
func (o *office) active(t *testing.T, p *program) *Machine {
	t.Helper()
	var on []*Machine
	for _, m := range []*Machine{o.a, o.b} {
		if m.group == nil {
			continue
		}
		if out, _ := m.Try("systemctl", "is-active", p.unit); out == "active\n" || out == "activating\n" {
			on = append(on, m)
		}
	}
	if len(on) != 1 {
		t.Fatalf("%s runs on %d nodes", p.name, len(on))
	}
	return on[0]
}

// customer asks a program at its address all the time, and remembers what it has acknowledged.
type customer struct {
	p    *program
	stop chan struct{}
	end  func() // stops the questions and waits for them
	wg   sync.WaitGroup

	mu     sync.Mutex
	last   time.Time // of a good answer
	begun  time.Time // when the newest question with a good answer was asked
	gap    time.Duration
	wrong  error // why the last question had none
	writes []int
}

const (
	customerAsks = 100 * time.Millisecond
	outageLimit  = 90 * time.Second // for the cluster to end an outage
	atOnce       = 10               // questions without an answer yet
)

// written is the last number that a customer was given to write. None comes twice.
var written atomic.Int64

func nextNumber() int { return int(written.Add(1)) }

// watch returns when the program has answered some questions.
func (o *office) watch(t *testing.T, p *program) *customer {
	t.Helper()
	c := &customer{p: p, stop: make(chan struct{})}
	c.end = sync.OnceFunc(func() {
		close(c.stop)
		c.wg.Wait()
	})
	dial := func(network, addr string) (conn net.Conn, err error) {
		err = o.clients.Do(func() error {
			conn, err = net.DialTimeout(network, addr, 100*time.Millisecond)
			return err
		})
		if err == nil {
			err = conn.SetDeadline(time.Now().Add(answerLimit))
		}
		return conn, err
	}
	c.wg.Go(func() {
		places := make(chan struct{}, atOnce)
		for tick := time.Tick(max(customerAsks, p.askEvery)); ; {
			select {
			case <-c.stop:
				return
			case <-tick:
			}
			select {
			case places <- struct{}{}:
			default:
				continue
			}
			c.wg.Go(func() {
				n, begun := nextNumber(), time.Now()
				err := p.ask(dial, p.addr, n)
				<-places
				c.answered(n, begun, err)
			})
		}
	})
	if p.put != nil {
		c.wg.Go(func() {
			for {
				select {
				case <-c.stop:
					return
				case <-time.After(5 * customerAsks):
				}
				if n := nextNumber(); p.put(o.w, p.addr, n) == nil {
					c.mu.Lock()
					c.writes = append(c.writes, n)
					c.mu.Unlock()
				}
			}
		})
	}
	t.Cleanup(c.end)
	if err := c.await(time.Now().Add(time.Second), outageLimit); err != nil {
		t.Fatal(err)
	}
	if p.put != nil { // it is slow, and one file at least is to be there before the fault
		n := nextNumber()
		if err := p.put(o.w, p.addr, n); err != nil {
			t.Fatal(err)
		}
		c.mu.Lock()
		c.writes = append(c.writes, n)
		c.mu.Unlock()
	}
	c.mu.Lock()
	c.gap = 0
	c.mu.Unlock()
	return c
}

func (c *customer) answered(n int, begun time.Time, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil {
		c.wrong = err
		return
	}
	now := time.Now()
	if !c.last.IsZero() {
		c.gap = max(c.gap, now.Sub(c.last))
	}
	c.last = now
	if begun.After(c.begun) {
		c.begun = begun
	}
	if c.p.put == nil && c.p.kept != "" {
		c.writes = append(c.writes, n)
	}
}

// await waits for a good answer to a question that was asked after an instant.
func (c *customer) await(after time.Time, limit time.Duration) error {
	for deadline := time.Now().Add(limit); time.Now().Before(deadline); time.Sleep(5 * time.Millisecond) {
		c.mu.Lock()
		done := c.begun.After(after)
		c.mu.Unlock()
		if done {
			return nil
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return fmt.Errorf("%s does not answer within %v: %v", c.p.name, limit, c.wrong)
}

// report waits for the end of an outage, and looks for all that was acknowledged.
func (o *office) report(t *testing.T, cluster, fault string, c *customer) {
	t.Helper()
	// Pacemaker asks systemd, for which a hung unit is active. That is a result, not an error.
	limit, mayMiss := outageLimit, cluster == "pacemaker" && fault == "process hung"
	if mayMiss {
		limit = 25 * time.Second
	}
	err := c.await(time.Now(), limit)
	if err == nil && fault != "node dead" { // a program may answer once more while it is stopped
		o.cluster.await(t, c.p)
		err = c.await(time.Now().Add(time.Second), outageLimit)
	}
	c.end()
	outage := strconv.Itoa(int(c.gap.Milliseconds()))
	if err != nil {
		outage = "over " + strconv.Itoa(int(limit.Milliseconds()))
		if !mayMiss {
			t.Error(err)
		}
	}
	lost := "–"
	if c.p.kept != "" && o.copies && err == nil {
		at := o.active(t, c.p)
		kept := map[string]bool{}
		for n := range strings.FieldsSeq(at.Await(outageLimit, c.p.kept)) {
			kept[n] = true
		}
		missing := 0
		for _, n := range c.writes {
			if !kept[strconv.Itoa(n)] {
				missing++
			}
		}
		lost = fmt.Sprintf("%d of %d", missing, len(c.writes))
		if missing > 0 || len(c.writes) == 0 {
			t.Errorf("%s, %s: %s acknowledged writes are lost", c.p.name, fault, lost)
		}
	}
	line := fmt.Sprintf("| %s | %s | %s | %s | %s |", cluster, c.p.name, fault, outage, lost)
	load, _ := os.ReadFile("/proc/loadavg")
	t.Logf("%s load %.5s", line, load)
	fmt.Fprintln(o.table, line)
}

// ours is hanode.
type ours struct{ ms []*Machine }

func (h *ours) protect(t *testing.T, ps []*program) {
	t.Helper()
	Join(t, h.ms)
	a, b := h.ms[0], h.ms[1]
	var spec strings.Builder
	for _, p := range ps {
		spec.WriteString(p.spec())
		for i, path := range p.data {
			b.Sh("rm -r " + path)
			a.Sh(fmt.Sprintf("hanode volume adopt %s/v%d --from %s --yes", p.name, i, path))
		}
	}
	a.Write("/root/six.hcl", spec.String(), 0o644)
	t.Log(a.Run("hanode", "apply", "/root/six.hcl"))
	for _, p := range ps {
		h.await(t, p)
	}
	t.Log(a.Sh("hanode status | head -1"))
}

func (h *ours) await(t *testing.T, p *program) {
	t.Helper()
	h.ms[0].Await(90*time.Second, "hanode wait "+p.name+" --for protected --timeout 90s 2>&1 || { hanode status; exit 1; }")
}

func (h *ours) move(t *testing.T, p *program, _, _ *Machine) {
	t.Helper()
	h.ms[0].Run("hanode", "switchover", p.name)
}
