package moves

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/replication/loss"
)

// The simulator is deterministic only if the workflows use their Scheduler for time and concurrency.
func TestOnlyEnvUsesClocksAndGoroutines(t *testing.T) {
	forbidden := regexp.MustCompile(`time\.(Now|Since|Until|After|Sleep|Tick|NewT)|` +
		`context\.(With(Cancel|Timeout|Deadline)|AfterFunc)|\tgo |<-|sync\.(WaitGroup|Cond)|commit\.Persist\(|Runtime\{|RealClock|rand\.`)
	for _, pattern := range []string{"*.go", "../survey/*.go"} {
		files, _ := filepath.Glob(pattern) // the pattern is a constant
		if len(files) == 0 {
			t.Errorf("no file matches %s", pattern)
		}
		for _, name := range files {
			if name == "env.go" || strings.HasSuffix(name, "_test.go") {
				continue
			}
			text, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			if use := forbidden.Find(text); use != nil {
				t.Errorf("%s uses %q: use the Scheduler instead", name, use)
			}
		}
	}
}

var errInjected = errors.New("injected failure")

// faultMode is what happens at the n-th call of an Env.
type faultMode string

const (
	failsOnce   faultMode = "fails"
	staysBroken faultMode = "fails, as do all later ones"
	hangsUp     faultMode = "follows the operator's interrupt"
)

// faults counts the calls that can fail. Its zero value injects nothing.
type faults struct {
	mode   faultMode
	n      int
	cancel func()

	mu            sync.Mutex
	calls, failed []string
}

func (f *faults) call(ctx context.Context, name string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.calls = append(f.calls, name)
	if f.mode == hangsUp && len(f.calls) == f.n {
		f.cancel()
	}
	err := ctx.Err()
	if f.mode == failsOnce && len(f.calls) == f.n || f.mode == staysBroken && len(f.calls) >= f.n {
		err = errInjected
	}
	if err != nil {
		f.failed = append(f.failed, name)
	}
	return err
}

func (f *faults) anyFailed(names ...string) bool {
	return slices.ContainsFunc(f.failed, func(name string) bool { return slices.Contains(names, name) })
}

// failEachCall runs a scenario in fake time for every mode and every n. The last n is beyond the last call.
func failEachCall(t *testing.T, scenario func(context.Context, *testing.T, *faults)) {
	for _, mode := range []faultMode{failsOnce, staysBroken, hangsUp} {
		for n, reached := 1, true; reached; n++ {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				f := &faults{mode: mode, n: n, cancel: cancel}
				defer func() {
					if reached = len(f.calls) >= n; t.Failed() {
						t.Logf("call %d %s: %v", n, mode, slices.Compact(f.calls))
					}
				}()
				scenario(ctx, t, f)
			})
		}
	}
}

const (
	patience  = time.Minute
	startTime = 100 * time.Millisecond
)

// fakeEnv is a site with the nodes a and b. The service db is active on a in epoch 1.
type fakeEnv struct {
	*faults
	mover *Mover
	core  *decide.Core
	state atomic.Pointer[state.State]

	startsIn time.Duration
	readyAt  time.Time
	after    api.Service // the status from readyAt on
	rewind   cluster.RewindOutcome
	replica  func() cluster.Position // of the standby after a rewind
	commits  []*state.Command
}

func newEnv(t *testing.T, f *faults, self string) *fakeEnv {
	e := &fakeEnv{faults: f, core: decide.New(decide.Config{ID: cluster.NodeID{1}}, 1, new(state.State)), startsIn: startTime,
		after: api.Service{Name: "db", State: api.StateActive, Active: "b"}}
	e.mover = New(self, slog.New(slog.DiscardHandler), Runtime{}, e)
	db := cluster.ServiceSpec{Name: "db", Run: "active", Nodes: []string{"a"}}
	spec, err := (&cluster.Spec{Profile: "normal", Services: []cluster.ServiceSpec{db}}).Encode()
	if err != nil {
		t.Fatal(err)
	}
	for i, cmd := range []*state.Command{
		{Init: &state.Init{ClusterID: "5e", Name: "paris", Level: state.FeatureLevel}},
		{MemberAdd: &state.MemberAdd{Member: state.Member{ID: cluster.NodeID{1}, Name: "a", Role: cluster.RoleNode}}},
		{SpecApply: &state.SpecApply{Compiled: spec}},
	} {
		if out, _, err := e.core.Apply(1, 1, uint64(i+1), cmd); err != nil || out.Err() != nil {
			t.Fatal(err, out.Err())
		}
	}
	e.state.Store(e.core.State())
	e.update(func(st *state.State) {
		st.Members, st.Services[0].Lock.Epoch = append(st.Members, state.Member{No: 2, Name: "b"}), 1
	})
	return e
}

func (e *fakeEnv) update(change func(*state.State)) {
	st := snapshot.CopyState(e.state.Load())
	change(st)
	e.state.Store(st)
}

// decide records a move, after which the service starts.
func (e *fakeEnv) decide(d state.Decision) {
	e.readyAt = time.Now().Add(e.startsIn)
	e.update(func(st *state.State) {
		st.LastDecision++
		d.ID = st.LastDecision
		st.Decisions, st.Services[0].LastMove, st.Services[0].Lock.Epoch = append(st.Decisions, d), d.ID, 2
	})
}

func (e *fakeEnv) grant(to string) {
	e.decide(state.Decision{Service: "db", From: "a", To: to, EpochTo: 2, OutageMs: 7})
}

func (e *fakeEnv) Patience(string) time.Duration { return patience }

func (e *fakeEnv) Snapshot() *snapshot.Snapshot {
	return snapshot.Take(e.core, e.state.Load(), 1, time.Now())
}

func poll(ctx context.Context, done func() bool) error {
	for !done() {
		if err := (Runtime{}).Sleep(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

func (e *fakeEnv) Await(ctx context.Context, done func() bool) bool {
	return e.call(ctx, "Await") == nil && poll(ctx, done) == nil
}

func (e *fakeEnv) Commit(ctx context.Context, cmd *state.Command) (state.Outcome, error) {
	if err := e.call(ctx, "Commit"); err != nil {
		return state.Outcome{}, err
	}
	if e.commits = append(e.commits, cmd); cmd.Rewind != nil {
		e.grant("b")
		result := cluster.RewindResult{Outcome: e.rewind, Grant: 2, Seq: 50, Files: 3}
		e.update(func(st *state.State) {
			st.Services[0].Rewind = &state.RewindRecord{Request: *cmd.Rewind.Request, Result: result}
		})
	}
	return state.Outcome{}, nil
}

func (e *fakeEnv) Record(ctx context.Context, _ string, _ *state.Event) error {
	return e.call(ctx, "Record")
}

func (e *fakeEnv) Move(ctx context.Context, o *decide.Order) (decide.OrderDone, error) {
	if err := e.call(ctx, "Move"); err != nil {
		return decide.OrderDone{}, err
	}
	e.grant(o.To)
	return decide.OrderDone{Epoch: 2}, nil
}

func (e *fakeEnv) UntilService(ctx context.Context, _ string, _ api.Progress, done func(*api.Service) bool) error {
	if err := e.call(ctx, "UntilService"); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return poll(ctx, func() bool {
		s := e.after
		if time.Now().Before(e.readyAt) {
			s.State = api.StateStarting
		}
		return done(&s)
	})
}

func (e *fakeEnv) Status(ctx context.Context, q api.StatusQuery) (*api.Status, error) {
	if s := e.after; q.Local { // it asks no other node
		if time.Now().Before(e.readyAt) {
			s.State = api.StateStarting
		}
		return &api.Status{Services: []api.Service{s}}, nil
	}
	if err := e.call(ctx, "Status"); err != nil {
		return nil, err
	}
	s := e.after
	s.Note = "exit status 1"
	return &api.Status{Services: []api.Service{s}}, nil
}

func (e *fakeEnv) Inventory(ctx context.Context, _ string) loss.Inventory {
	r := loss.Replica{Node: "a", Reachable: e.call(ctx, "Inventory") == nil, Consistent: true, Position: e.replica()}
	return loss.Inventory{Replicas: []loss.Replica{r}}
}

// wantResult checks the text of an outcome, or of an error, which begins with "error: ".
func wantResult(t *testing.T, out *api.Outcome, err error, pattern string) {
	t.Helper()
	got := fmt.Sprint("error: ", err)
	if err == nil {
		got = out.Text
	}
	if !regexp.MustCompile("(?s)^" + pattern).MatchString(got) {
		t.Errorf("got %q, want %q", got, pattern)
	}
}
