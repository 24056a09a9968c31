package replicator

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/user"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/boottime"
	"github.com/hanode/hanode/replication/native"
	"github.com/hanode/hanode/replication/script"
)

// rig connects two real replicators and script drivers in simulated time. It plays the log, the runners and the servers.
// The lab's tests use real servers.
type rig struct {
	*testing.T
	a, b *node

	mu     sync.Mutex // guards everything below, and the fields of both nodes
	facts  cluster.Facts
	noLog  bool // no command is committed
	frozen bool // the standby receives nothing
	silent cluster.MemberSet
}

type node struct {
	*Replicator
	rig  *rig
	no   cluster.MemberNo
	spec *cluster.ServiceSpec // of the replicator

	tenure            cluster.Epoch
	state             string // of the server; "": it is stopped
	position          int
	waits             bool
	diverged, refuses bool
	noClone, stuck    bool
	unreleased        error
	stalled, hung     bool // its disk; hung is what the core was told
	pending           string
	ownState          cluster.ReplicaState
	alarms            map[string]bool
	promotions        int
	samples           int   // calls of Observe
	unlisted          error // of Divergent
	promotedUnguarded bool  // without waiting, although a standby was in sync
}

// withRig runs a test once node 1 serves, and node 2 has been cloned and is in sync.
func withRig(t *testing.T, mode string, test func(*rig)) {
	withChangedRig(t, mode, func(*cluster.ServiceSpec) {}, test)
}

// withChangedRig changes the spec of the replicators, but not that of their drivers.
func withChangedRig(t *testing.T, mode string, change func(*cluster.ServiceSpec), test func(*rig)) {
	me, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(boottime.Simulate(func() cluster.Instant { return cluster.Instant(time.Now().UnixNano()) }))
		ctx, cancel := context.WithCancel(t.Context())
		var loops sync.WaitGroup
		defer func() { cancel(); loops.Wait() }()
		r := &rig{T: t}
		r.a, r.b = r.newNode(1, mode, me.Username), r.newNode(2, mode, me.Username)
		change(r.a.spec)
		change(r.b.spec)
		data := r.a.spec.Replication.DataDirectory
		r.must(errors.Join(os.Mkdir(data, 0o755), os.WriteFile(data+"/table", nil, 0o644)))
		r.facts.Peers = []cluster.Peer{{Run: cluster.Run{Member: 1, Inc: 1}, Name: "a"}, {Run: cluster.Run{Member: 2, Inc: 1}, Name: "b"}}
		loops.Go(func() { r.a.Run(ctx) })
		loops.Go(func() { r.b.Run(ctx) })
		r.must(r.grant(r.a))
		r.b.start()
		r.await("b is in sync", r.inSync)
		test(r)
	})
}

func (r *rig) newNode(no cluster.MemberNo, mode, user string) *node {
	dir := r.TempDir()
	r.must(os.WriteFile(dir+"/password", []byte("secret"), 0o600))
	n := &node{rig: r, no: no, alarms: map[string]bool{}, spec: &cluster.ServiceSpec{Name: "db",
		Processes:   []cluster.ProcessSpec{{Standby: "hot", User: user, StartTimeout: time.Minute}},
		Replication: &cluster.ReplicationSpec{Engine: cluster.EngineScript, Mode: mode, MaxLag: 2 * time.Second, DataDirectory: dir + "/data", PasswordFile: dir + "/password"}}}
	hosts := func(cluster.MemberNo) []string { return []string{"192.0.2.1"} }
	ofDriver := *n.spec
	ofDriver.Replication = new(*n.spec.Replication)
	driver := script.New(script.Config{Self: no, Spec: func() *cluster.ServiceSpec { return &ofDriver }, Run: n.runScript, Hosts: hosts,
		Holder: func() cluster.MemberNo { return n.currentFacts().Holder.Member },
		Ask: func(ctx context.Context, _ cluster.MemberNo) (peer native.Peer, err error) {
			sent, err := json.Marshal(n.other().Replica(ctx).Peer)
			err = errors.Join(err, json.Unmarshal(sent, &peer))
			return peer, err
		}})
	n.Replicator = New(Config{Node: fmt.Sprint(no), ReceiptFile: filepath.Join(dir, "databases", "db.json"), Driver: watchedDriver{driver, n}, Runner: n, Log: slog.New(slog.DiscardHandler),
		Step: n.playCore, ReportSeq: func() uint64 { return 1 }, Hosts: hosts, IsServed: func() bool { return true },
		Silent:        func() (set cluster.MemberSet) { r.do(func() { set = r.silent }); return set },
		CheckReleased: func() (err error) { r.do(func() { err = n.unreleased }); return err },
		ForceCommand:  func(cluster.MemberNo) api.Command { return api.OpForce.Command(api.ForceRequest{Service: "db"}) },
		Raise:         func(k *alarm.Kind, _ string, _ ...any) { r.do(func() { n.alarms[k.Code] = true }) },
		Clear:         func(k *alarm.Kind, _ string) { r.do(func() { delete(n.alarms, k.Code) }) }})
	return n
}

// watchedDriver counts the samples of a driver, and delays its probes while its node is stalled.
type watchedDriver struct {
	*script.Driver
	n *node
}

func (d watchedDriver) Observe(ctx context.Context) (native.Sample, error) {
	d.n.rig.do(func() { d.n.samples++ })
	return d.Driver.Observe(ctx)
}

func (d watchedDriver) Divergent() ([]native.Divergent, error) {
	var err error
	if d.n.rig.do(func() { err = d.n.unlisted }); err != nil {
		return nil, err
	}
	return d.Driver.Divergent()
}

func (d watchedDriver) ProbeDisk() error {
	for d.n.rig.holds(func() bool { return d.n.stalled }) {
		time.Sleep(10 * time.Millisecond)
	}
	return d.Driver.ProbeDisk()
}

func (r *rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *rig) do(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}

func (r *rig) holds(condition func() bool) (holds bool) {
	r.do(func() { holds = condition() })
	return holds
}

func (r *rig) inSync() bool { return r.facts.InSync.Len() == 2 }

func (r *rig) await(what string, condition func() bool) {
	r.Helper()
	for end := time.Now().Add(30 * time.Second); !r.holds(condition); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			r.Fatalf("timed out waiting until %s: %+v, %+v", what, r.a.Status(), r.b.Status())
		}
	}
}

// commit changes the log, and informs both nodes. It requires mu.
func (r *rig) commit(inSync cluster.MemberSet) {
	r.facts.InSync, r.facts.Gen = inSync, r.facts.Gen+1
	for _, n := range []*node{r.a, r.b} {
		n.SetFacts(decide.Facts{Facts: r.facts, Self: cluster.Run{Member: n.no, Inc: 1}, HasData: true, Files: 1})
	}
}

// grant fences the other node, and starts or promotes the server.
func (r *rig) grant(n *node) error {
	r.do(func() {
		inSync := cluster.SetOf(n.no)
		if r.facts.Holder.Member == n.no {
			inSync = r.facts.InSync
		} else if o := n.other(); o.tenure != 0 {
			o.tenure, o.state = 0, ""
		}
		r.facts.Epoch++
		r.facts.Grant, r.facts.Holder, n.tenure = r.facts.Epoch, cluster.Run{Member: n.no, Inc: 1}, r.facts.Epoch
		r.commit(inSync)
	})
	if err := n.PreparePrimary(r.Context(), n.Tenure()); err != nil {
		return err
	}
	r.do(func() {
		if n.state == "" {
			n.restart()
		}
	})
	return n.AwaitPrimary(r.Context())
}

func (n *node) other() *node { return map[cluster.MemberNo]*node{1: n.rig.b, 2: n.rig.a}[n.no] }

// restart requires mu.
func (n *node) restart() { n.state, n.waits = "idle", false }

func (n *node) start() {
	if n.PrepareStandby(n.rig.Context()) {
		n.rig.do(func() {
			if n.state == "" {
				n.restart()
			}
		})
	}
}

func (n *node) Spec() *cluster.ServiceSpec { return n.spec }
func (n *node) DatabaseStopped() bool      { return n.rig.holds(func() bool { return n.state == "" }) }
func (n *node) StartStandby()              { go n.start() }

func (n *node) Tenure() (tenure cluster.Epoch) {
	n.rig.do(func() { tenure = n.tenure })
	return tenure
}

func (n *node) StopStandby(context.Context) error {
	n.rig.do(func() { n.state = "" })
	return nil
}

// playCore commits what the primary asks for.
func (n *node) playCore(e decide.Event) {
	r := n.rig
	r.mu.Lock()
	defer r.mu.Unlock()
	switch e := e.(type) {
	case decide.OwnReplica:
		n.ownState = e.State
	case decide.DiskFailed:
		n.hung = e.Hung
	case decide.Replica:
		if e.Drop != "" && !r.noLog {
			r.commit(r.facts.InSync.Without(e.Member))
		}
	case decide.CaughtUp:
		if !n.spec.Replication.Async() && (!n.waits || n.other().position < n.position) {
			r.Error("a standby joins although it may be missing a commit")
		}
		if !r.noLog && !e.Part && e.Gen == r.facts.Gen {
			r.commit(r.facts.InSync.With(e.Member))
		}
	}
}

// runScript plays a server that keeps the contract of docs/guides/other-replication.md.
func (n *node) runScript(_ context.Context, action string, argv, _ []string) ([]byte, int, error) {
	r := n.rig
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case action == "clone" && n.noClone:
		return []byte("no space"), 1, nil
	case action == "clone":
		n.diverged = false
	case n.state == "":
		return []byte("not running"), 1, nil
	case n.refuses:
		return []byte("too many clients"), 3, nil
	case action == "wait", action == "block":
		n.waits = action == "block" || len(argv) > 2
	case action == "promote":
		n.state, n.promotions, n.promotedUnguarded = "primary", n.promotions+1, n.promotedUnguarded || r.inSync() && !n.waits && !n.spec.Replication.Async()
	case action == "follow" && n.diverged:
		n.state = "broken"
	case action == "follow" && n.stuck:
		n.state = "connecting"
	case action == "follow":
		if n.state = "streaming"; r.inSync() {
			r.Error("a standby was attached while it was in sync")
		}
	case n.state == "streaming" && !r.frozen:
		n.position = n.other().position
	}
	return fmt.Appendf(nil, "state=%s position=%d pending=%s\n", n.state, n.position, n.pending), 0, nil
}
