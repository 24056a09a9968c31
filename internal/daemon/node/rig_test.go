package node

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/notify"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/boottime"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/base/sockets"
	"github.com/hanode/hanode/internal/test/faketime"
	"github.com/hanode/hanode/internal/test/nstest"
)

// rig is a cluster of one node, a, in simulated time, for tests that call the node's internals or make its machine fail.
// Tests of several members are in internal/test/bubble.
type rig struct {
	*testing.T
	*machine
	n      *Node
	config Config
}

// inFakeTime provides a state directory and a configuration, but no node.
func inFakeTime(t *testing.T, f func(*rig)) {
	if os.Getenv(inNamespace) != "" {
		needNamespace(t) // brings up lo, which apply checks for virtual IPs
	}
	dir := nstest.MemoryDir(t)
	faketime.Test(t, func(t *testing.T) {
		m, boot := newMachine(), time.Now().Add(-time.Hour)
		t.Cleanup(boottime.Simulate(func() cluster.Instant { return cluster.Instant(time.Since(boot)) }))
		t.Cleanup(sockets.Simulate(m))
		t.Cleanup(launch.Simulate(m.runProgram))
		t.Cleanup(func() { time.Sleep(time.Minute) }) // lets the last timeouts expire
		r := &rig{T: t, machine: m, config: Config{DataDir: dir + "/state", Socket: dir + "/socket", Log: testLog("a")}}
		r.config.Simulation = &Simulation{Cgroups: cgroup.Simulated(dir), Gate: fakeGate{m}, Addresses: fakeAddresses{m},
			NewMember: m.newMember, NewRunner: m.newRunner, NewReplica: m.newReplica,
			LocalSpec: func(s cluster.ServiceSpec) cluster.ServiceSpec { return s }}
		_, err := Init(t.Context(), api.InitOptions{DataDir: r.config.DataDir, Name: "a", Advertise: "127.1.1.1"}, nil)
		r.must(err)
		f(r)
	})
}

// withMember provides an admitted node of which only the member runs. The test starts the other parts that it needs.
func withMember(t *testing.T, f func(*rig, *Node)) {
	inFakeTime(t, func(r *rig) {
		n := r.open()
		r.must(n.openLedger())
		r.giveLife()
		r.start(n.m.Run)
		r.until("the node is admitted", n.admitted.Load)
		pass(time.Second)
		f(r, n)
	})
}

// giveLife lets a node that is not run start goroutines, which end with the test.
func (r *rig) giveLife() {
	n := r.n
	ctx, stop := context.WithCancel(context.Background())
	n.stop = stop
	n.run, n.ctx = errgroup.WithContext(ctx)
	r.Cleanup(func() {
		stop()
		_ = n.run.Wait() // the tests of errors call Wait themselves
		n.close()
	})
}

func (r *rig) open() *Node {
	r.Helper()
	var err error
	r.n, err = New(r.config)
	r.must(err)
	return r.n
}

// runDaemon starts the whole daemon, and returns a function that shuts it down.
func (r *rig) runDaemon() (shutDown func()) {
	n, exited := r.open(), make(chan error, 1)
	ctx, cancel := context.WithCancel(context.Background())
	go func() { exited <- n.Run(ctx) }()
	shutDown = sync.OnceFunc(func() {
		cancel()
		awaitEnd(r.T, "the daemon", exited)
	})
	r.Cleanup(shutDown)
	r.until("the node is admitted", n.admitted.Load)
	return shutDown
}

func (r *rig) start(parts ...func(context.Context) error) {
	for _, part := range parts {
		r.n.run.Go(func() error { return part(r.n.ctx) })
	}
	synctest.Wait()
}

// pass lets simulated time pass, and waits for what happens at its end.
func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (r *rig) until(what string, ok func() bool) {
	r.Helper()
	for began := time.Now(); !ok(); pass(100 * time.Millisecond) {
		if time.Since(began) > 30*time.Second {
			r.Fatalf("timed out waiting until %s; alarms: %+v", what, r.n.standing())
		}
	}
}

// applySpec needs reconcile to run.
func (r *rig) applySpec(text string, remove ...string) {
	r.Helper()
	request := api.ApplyRequest{Order: orderOf("test"), File: "test.hcl", Text: longLease + text, Remove: remove}
	ctx, cancel := context.WithTimeout(r.Context(), time.Minute)
	defer cancel()
	if _, err := r.n.operator.Specs.Apply(ctx, request, nil); err != nil {
		r.Fatal(err, api.AsError(err).Problems)
	}
	synctest.Wait()
}

const vipBlock = `vip "192.0.2.1/32" { interface = "lo" }` + "\n"

func dbWith(blocks string) string {
	return "service \"db\" {\n nodes = [\"a\"]\n process \"p\" { start = [\"/bin/true\"] }\n" + blocks + "\n}\n"
}

// serveDB applies a spec with the service db, and waits until that is active.
func (r *rig) serveDB(blocks string) *hosted {
	r.Helper()
	r.applySpec(dbWith(blocks))
	r.until("db is active", func() bool { return r.status().Service("db").State == api.StateActive })
	return r.n.byName("db")
}

func (r *rig) status() *api.Status {
	r.Helper()
	st, err := r.n.operator.Status(r.Context(), api.StatusQuery{Local: true})
	r.must(err)
	return st
}

// host sets up a service that the cluster does not know, so that only the test makes it active.
func (r *rig) host(sv cluster.ServiceSpec) *hosted {
	r.Helper()
	no := cluster.ServiceNo(len(r.n.list()) + 1)
	r.must(r.n.startService(wanted{no: no, spec: sv}))
	synctest.Wait()
	return r.n.byNo(no)
}

func (r *rig) activate(s *hosted) { r.do(longTenure(s)) }

func longTenure(s *hosted) decide.Extend {
	return decide.Extend{Service: s.No, Epoch: 1, Grant: 1, Deadline: rt.Now().Add(time.Hour), TTL: time.Hour, First: true}
}

// do carries out an action of the core.
func (r *rig) do(a decide.Action) {
	r.must(r.n.m.On(func(*decide.Core) { r.n.Do(a) }))
	synctest.Wait()
}

func (r *rig) commit(cmd state.Command) {
	r.Helper()
	o, err := r.n.m.Commit(r.Context(), &cmd)
	r.must(cmp.Or(err, o.Err()))
	synctest.Wait()
}

// events counts the events in the log whose kind or text contains a phrase.
func (r *rig) events(phrase string) (count int) {
	pass(100 * time.Millisecond)
	for _, e := range r.n.m.Snapshot().State().Events {
		if strings.Contains(e.Kind+" "+e.Text, phrase) {
			count++
		}
	}
	return count
}

func (r *rig) write(path, content string) {
	r.Helper()
	r.must(os.MkdirAll(filepath.Dir(path), 0o700))
	r.must(os.WriteFile(path, []byte(content), 0o700))
}

func (r *rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

// equal compares two values as text.
func (r *rig) equal(what string, got, want any) {
	r.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		r.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

func (r *rig) contains(got any, phrases ...string) {
	r.Helper()
	for _, phrase := range phrases {
		if text := fmt.Sprintf("%+v", got); !strings.Contains(text, phrase) {
			r.Fatalf("%q is missing from: %s", phrase, text)
		}
	}
}

func (r *rig) alarms(k *alarm.Kind) []notify.Standing {
	return slices.DeleteFunc(r.n.standing(), func(a notify.Standing) bool { return a.Code != k.Code })
}

// wantAlarm requires exactly one alarm of a kind, with the phrases in its severity, object, text or remedy.
func (r *rig) wantAlarm(k *alarm.Kind, phrases ...string) {
	r.Helper()
	all := r.alarms(k)
	if len(all) != 1 {
		r.Fatalf("want one alarm %s, got %+v", k.Code, r.n.standing())
	}
	r.contains([]string{all[0].Severity, all[0].Object, all[0].Text, all[0].Remedy}, phrases...)
}

func (r *rig) wantNoAlarm(kinds ...*alarm.Kind) {
	r.Helper()
	for _, k := range kinds {
		r.equal("alarms", r.alarms(k), "[]")
	}
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
