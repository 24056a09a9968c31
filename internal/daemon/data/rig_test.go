package data

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/sysfault"
	"github.com/hanode/hanode/replication/server"
)

// rig runs a real Copy in fake time. It plays the core, and a volume server whose answers the test sets.
type rig struct {
	*testing.T
	v    *Copy
	exit func()

	mu        sync.Mutex
	spec      cluster.ServiceSpec
	alarms    map[string]string
	events    []decide.Event
	launched  server.Config
	process   *scriptedServer
	requests  []string          // without the periodic ones
	faults    map[string]string // the error by request, or hangs
	facts     cluster.Facts     // as the server has them
	status    server.Status
	led       server.Led
	result    any           // of orders
	args      string        // of the last order
	exitTakes time.Duration // even after a kill

	core    *decide.Core // nil: queries find nothing
	stopped error        // of the member
	mesh    *link.Mesh

	// What the programs were told.
	awaited, rewinding bool
	full               string
	heartbeat          service.Report
}

const hangs = "no answer"

// newRig is the replica on a, member 1. It runs nothing.
func newRig(t *testing.T) *rig {
	dir := nstest.MemoryDir(t)
	r := &rig{T: t, alarms: map[string]string{}, faults: map[string]string{}, status: server.Status{Role: "standby"},
		spec: cluster.ServiceSpec{Name: "db", Nodes: []string{"a", "b"},
			Volumes: []cluster.VolumeSpec{{Name: "v", Path: dir + "/mnt", Backing: dir + "/back", Mode: "sync"}}}}
	deadline, err := page.Create("db")
	r.must(err)
	t.Cleanup(func() { deadline.Close() })
	r.v = New(Config{No: 1, Service: "db", Page: deadline.File(), Launch: r.launch, Programs: r,
		Spec: func() (s *cluster.ServiceSpec) {
			r.set(func() { s = new(r.spec); s.Volumes = slices.Clone(s.Volumes) })
			return s
		},
		World: World{Member: r, Log: slog.New(slog.DiscardHandler),
			Dir: &member.Dir{Path: dir, Identity: member.Identity{ClusterID: "5e", Name: "a", NodeID: "rig-test"}},
			Raise: func(k *alarm.Kind, object string, args ...any) {
				r.set(func() { r.alarms[k.Code] = k.Of(object, args...).Text })
			},
			Clear: func(k *alarm.Kind, _ string) { r.set(func() { delete(r.alarms, k.Code) }) }}})
	return r
}

// withRig runs the replica as a standby that is not in sync with b.
func withRig(t *testing.T, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.run()
		test(r)
	})
}

// run starts the replica, after the test has changed its configuration.
func (r *rig) run() {
	r.Helper()
	ctx, cancel := context.WithCancel(r.Context())
	var running sync.WaitGroup
	running.Go(func() { r.v.Run(ctx) })
	r.exit = func() { cancel(); running.Wait() }
	r.Cleanup(r.exit)
	r.want("") // it waits for the facts
	r.v.SetFacts(heldBy(2, 2))
	r.want("start")
}

func heldBy(holder cluster.MemberNo, inSync ...cluster.MemberNo) decide.Facts {
	return decide.Facts{Service: 1, HasData: true, Files: 1, Self: cluster.Run{Member: 1, Inc: 1},
		Facts: cluster.Facts{Epoch: 3, Grant: 3, Holder: cluster.Run{Member: holder, Inc: 1}, InSync: cluster.SetOf(inSync...),
			Peers: []cluster.Peer{{Run: cluster.Run{Member: 1}, Name: "a"}, {Run: cluster.Run{Member: 2}, Name: "b", ID: cluster.NodeID{2}},
				{Run: cluster.Run{Member: 9}, Name: "far", Remote: true}}}}
}

func (r *rig) On(f func(*decide.Core)) error {
	r.mu.Lock()
	core, err := r.core, r.stopped
	r.mu.Unlock()
	if core != nil {
		f(core)
	}
	return err
}

func (r *rig) WaitEnded(context.Context) error {
	r.set(func() { r.awaited = true })
	return nil
}

func (r *rig) Hear(x service.Report) { r.set(func() { r.heartbeat = x }) }
func (r *rig) NoteFull(why string)   { r.set(func() { r.full = why }) }
func (r *rig) NoteRewind(on bool)    { r.set(func() { r.rewinding = on }) }
func (r *rig) Mesh() *link.Mesh      { return r.mesh }
func (r *rig) Step(e decide.Event)   { r.set(func() { r.events = append(r.events, e) }) }

func (r *rig) set(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}

func (r *rig) inject(request, fault string) { r.set(func() { r.faults[request] = fault }) }

// report sets the server's status, and waits until the Copy has polled it.
func (r *rig) report(st server.Status) {
	r.set(func() { r.status = st })
	r.pass(time.Second)
}

func (r *rig) pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (r *rig) lead() error {
	r.v.SetFacts(heldBy(1, 1))
	_, err := r.v.Lead(r.Context(), 3, func() bool { return true })
	return err
}

func (r *rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *rig) wantText(got any, part string) {
	r.Helper()
	if text := fmt.Sprintf("%+v", got); !strings.Contains(text, part) {
		r.Errorf("got %s, want %q", text, part)
	}
}

// equal compares the printed forms of two values.
func (r *rig) equal(what string, got, want any) {
	r.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		r.Errorf("%s: got %v, want %v", what, got, want)
	}
}

// wantFault checks that f reports the failure of the system calls that match a pattern.
func (r *rig) wantFault(pattern string, f func() error) {
	r.Helper()
	r.wantText(sysfault.Fail(r.T, pattern, f), sysfault.Err.Error())
}

// within returns a context with a timeout.
func (r *rig) within(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(r.Context(), d)
	r.Cleanup(cancel)
	return ctx
}

// tryLaunch attempts to start a server on the calling goroutine, where faults can be injected.
func (r *rig) tryLaunch() error { return errOf(r.v.launch(r.within(time.Second))) }

func errOf[T any](_ T, err error) error { return err }

func timed(f func()) time.Duration {
	began := time.Now()
	f()
	return time.Since(began)
}

// want checks the requests to the server since the last call. It waits for a restart, which takes a moment.
func (r *rig) want(requests string) {
	r.Helper()
	synctest.Wait()
	for range 200 {
		var restarting bool
		r.set(func() { restarting = strings.HasSuffix(requests, "start") && !slices.Contains(r.requests, "start") })
		if restarting {
			r.pass(10 * time.Millisecond)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if got := strings.Join(r.requests, " "); got != requests {
		r.Errorf("the server got %q, want %q", got, requests)
	}
	r.requests = nil
}

// wantAlarm checks that k is the only alarm, or that there is none for nil.
func (r *rig) wantAlarm(k *alarm.Kind, text string) {
	r.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	if k == nil && len(r.alarms) > 0 || k != nil && (len(r.alarms) != 1 || !strings.Contains(r.alarms[k.Code], text)) {
		r.Errorf("the alarms are %q, want %q", r.alarms, text)
	}
}

// lastEvent returns the latest event of a type that the core got.
func lastEvent[E decide.Event](r *rig) (last E) {
	synctest.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range r.events {
		if e, ok := e.(E); ok {
			last = e
		}
	}
	return last
}

// launch connects the daemon's real end of the control socket to the script. The embedded server gets no request.
func (r *rig) launch(ctx context.Context, cfg server.Config) (*server.Server, server.Ready, error) {
	life, exit := context.WithCancel(context.Background())
	p := &scriptedServer{r, make(chan []byte, 64), life, exit}
	r.set(func() { r.launched, r.process = cfg, p })
	return server.Embed(ctx, cfg, p, &scriptedServer{life: life, exit: func() {
		var delay time.Duration
		r.set(func() { delay, r.exitTakes = r.exitTakes, 0 })
		exit()
		time.Sleep(delay)
	}})
}

type scriptedServer struct {
	r       *rig
	answers chan []byte // nil in it: the server exits
	life    context.Context
	exit    func()
}

func (s *scriptedServer) Close() error { s.exit(); return nil }

func (s *scriptedServer) ReadMsgUnix(b, _ []byte) (n, _, _ int, _ *net.UnixAddr, err error) {
	select {
	case answer := <-s.answers:
		return copy(b, answer), 0, 0, nil, nil
	case <-s.life.Done():
		return 0, 0, 0, nil, io.EOF
	}
}

func (s *scriptedServer) WriteMsgUnix(b, _ []byte, _ *net.UnixAddr) (int, int, error) {
	var m struct {
		Kind  string
		Seq   uint64
		Order server.Order
		Facts cluster.Facts
	}
	unreadable := json.Unmarshal(b, &m)
	r, name := s.r, cmp.Or(m.Order.What, m.Kind)
	r.mu.Lock()
	defer r.mu.Unlock()
	if name == "facts" {
		r.facts = m.Facts
	} else if name != "status" && name != "alive" {
		r.requests, r.args = append(r.requests, name), string(m.Order.Args)
	}
	answer, err := json.Marshal(map[string]any{"seq": m.Seq, "err": r.faults[name],
		"ready": server.Ready{Pos: r.status.Pos, Remounted: r.status.Remounted, Patch: r.status.Patch}, "status": r.status, "led": r.led, "result": r.result})
	if m.Seq != 0 && r.faults[name] != hangs {
		s.answers <- answer
	}
	if (name == "stop" || name == "fence") && r.faults[name] == "" && r.faults["exit"] == "" {
		s.answers <- nil
	}
	return len(b), 0, errors.Join(unreadable, err)
}
