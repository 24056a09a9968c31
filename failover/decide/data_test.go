package decide

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
)

func TestAWaitIsCountedOnFromWhenItWasTold(t *testing.T) {
	at := cluster.Instant(time.Hour)
	r := replica{Replica: Replica{Copy: cluster.Copy{Connected: true, WaitingMs: 100}}, at: at}
	if got := r.waiting(at.Add(50 * time.Millisecond)); got != 150*time.Millisecond {
		t.Errorf("after 50 ms more it says %v, want 150 ms", got)
	}
	r = replica{Replica: Replica{Copy: cluster.Copy{Connected: true}}, at: at}
	if got := r.waiting(at.Add(time.Minute)); got != 0 {
		t.Errorf("nothing waits, and it says %v", got)
	}
	r = replica{at: at, gone: at}
	if got := r.waiting(at.Add(time.Second)); got != time.Second {
		t.Errorf("away for a second, and it says %v", got)
	}
}

func TestFactsAreToldOncePerChange(t *testing.T) {
	facts := func() *Facts {
		return &Facts{Facts: cluster.Facts{Epoch: 1, Gen: 2, InSync: cluster.SetOf(1, 2), Peers: []cluster.Peer{{Run: cluster.Run{Member: 1, Inc: 1}}}}}
	}
	f := facts()
	if !f.same(facts()) {
		t.Error("the same facts count as a change")
	}
	// What the spec says is told with the spec, and the time of the log is no news.
	silent := []string{"ResyncRate", "Compress", "MaxLag", "DiskHung", "Archived", "LeaveFree", "MinFree", "LogTime"}
	for _, part := range []func(*Facts) reflect.Value{func(g *Facts) reflect.Value { return reflect.ValueOf(g).Elem() }, func(g *Facts) reflect.Value { return reflect.ValueOf(&g.Facts).Elem() }} {
		for i := range part(f).NumField() {
			g := facts()
			name := part(g).Type().Field(i).Name
			switch v := part(g).Field(i); {
			case name == "Facts", name == "Source": // the daemon adds the source
				continue
			case name == "Peers":
				g.Peers[0].Inc = 2
			case name == "Rewind":
				g.Rewind.Attempt = 9
			case v.Kind() == reflect.Struct:
				v.Set(reflect.ValueOf(cluster.Run{Member: 9, Inc: 9}))
			case v.Kind() == reflect.Bool:
				v.SetBool(true)
			case v.CanInt():
				v.SetInt(9)
			default:
				v.SetUint(9)
			}
			if f.same(g) != slices.Contains(silent, name) {
				t.Errorf("another %s: nothing new %v", name, f.same(g))
			}
		}
	}
}

// dataBench is a, serving a service with data in epoch 1, with b in sync.
func dataBench(t *testing.T) *bench {
	k := newBench(t, a)
	k.dataOn(t, "a", "b")
	k.grant(0, a)
	k.ack(w, 1)
	k.pass(100*time.Millisecond, b, w)
	k.apply(&state.Command{InSync: &state.InSync{Service: 1, InSync: lock.InSync{Epoch: 1, Gen: k.lock().Gen, Node: lock.Holder{Node: b, Inc: 1}}}})
	k.step(Replica{Service: 1, Copy: cluster.Copy{Member: b, Connected: true, Good: true}})
	return k
}

// dataOn applies a spec by which these nodes have the data.
func (k *bench) dataOn(t *testing.T, nodes ...string) {
	t.Helper()
	spec := &cluster.Spec{Profile: "fast", MaxFailovers: 3, FailoversWithin: time.Minute, Services: []cluster.ServiceSpec{{Name: "web", Nodes: nodes,
		Run: "active", Failover: "automatic", Failback: "manual", WitnessLost: "protect", Volumes: []cluster.VolumeSpec{{Name: "data"}}}}}
	compiled, err := spec.Encode()
	if err != nil {
		t.Fatal(err)
	}
	k.apply(&state.Command{SpecApply: &state.SpecApply{Base: k.c.State().Spec.N, Compiled: compiled}})
}

func (k *bench) lock() *lock.Service { return &k.c.State().Service(1).Lock }

// pass lets time pass in beats; from are the members that are heard meanwhile.
func (k *bench) pass(d time.Duration, from ...cluster.MemberNo) (out []Action) {
	for end := k.now.Add(d); k.now < end; {
		k.now = k.now.Add(10 * time.Millisecond)
		for _, n := range from {
			out = append(out, k.step(Received{From: n, Frame: &Beat{Inc: 1, Heard: []Heard{{No: a}}}})...)
		}
		if len(from) > 0 {
			out = append(out, k.ack(w, 1)...)
		}
		out = append(out, k.step(Tick{})...)
	}
	return out
}

func degrades(acts []Action) (out []*state.Degrade) {
	for _, x := range acts {
		if p, ok := x.(Propose); ok && p.Command.Degrade != nil {
			out = append(out, p.Command.Degrade)
		}
	}
	return out
}

func TestAStandbyWhoseBeatsStopIsLeftBehindAfterThreeOfThem(t *testing.T) {
	k := dataBench(t)
	if d := degrades(k.pass(time.Second, b, w)); len(d) != 0 {
		t.Fatalf("a standby that answers is left behind: %+v", d[0])
	}
	k.step(Replica{Service: 1, Copy: cluster.Copy{Member: b, Connected: true, WaitingMs: 10}})
	if d := degrades(k.pass(120*time.Millisecond, w)); len(d) != 0 {
		t.Fatal("left behind before three beats were missed")
	}
	d := degrades(k.pass(60*time.Millisecond, w))
	if len(d) == 0 || d[0].Out != cluster.SetOf(b) || d[0].Gen != k.lock().Gen {
		t.Fatalf("after 180 ms without b: %+v, want a Degrade of b", d)
	}
}

func TestASlowStreamIsLeftBehindWithinTwoSecondsWithAnAlarmBefore(t *testing.T) {
	k := dataBench(t)
	k.step(Replica{Service: 1, Copy: cluster.Copy{Member: b, Connected: true, WaitingMs: 10}})
	acts := k.pass(1600*time.Millisecond, b, w)
	if d := degrades(acts); len(d) != 0 {
		t.Fatal("left behind before 1.7 s")
	}
	alarmed := false
	for _, x := range acts {
		if al, ok := x.(Alarm); ok && al.Code == "standby-slow" && !al.Clear {
			alarmed = true
		}
	}
	if !alarmed {
		t.Error("no alarm after 200 ms")
	}
	if d := degrades(k.pass(200*time.Millisecond, b, w)); len(d) == 0 {
		t.Error("not left behind after 2 s")
	}
}

func TestAStandbyThatIsAwayLeavesTheInSyncSetAlthoughNothingIsWritten(t *testing.T) {
	k := dataBench(t)
	k.step(Replica{Service: 1, Copy: cluster.Copy{Member: b}})
	if d := degrades(k.pass(2100*time.Millisecond, b, w)); len(d) == 0 {
		t.Error("the in-sync set still names a standby that has been away for 2 s")
	}
}

func TestAFailedDiskMovesTheServiceAtOnceWhereAStandbyIsInSync(t *testing.T) {
	k := dataBench(t)
	k.pass(100*time.Millisecond, b, w)
	acts := k.step(DiskFailed{Service: 1, Text: "fdatasync: input/output error"})
	closed := false
	for _, x := range acts {
		if cl, ok := x.(Close); ok && !cl.Planned {
			closed = true
		}
	}
	if !closed {
		t.Fatalf("the tenure goes on: %+v", acts)
	}
	for _, x := range k.step(Shut{Service: 1, Epoch: 1}) {
		if s, ok := x.(Send); ok {
			if r, ok := s.Frame.(*Release); ok && r.To != b {
				t.Errorf("released to %d, want b", r.To)
			}
		}
	}
}

func TestTheReasonForAFailoverNamesTheNodeWithTheFailedDisk(t *testing.T) {
	k := dataBench(t)
	k.pass(100*time.Millisecond, b, w)
	closed := find[Close](k.step(DiskFailed{Service: 1, Text: "EIO"}))
	if closed == nil || !strings.HasPrefix(closed.Why, "node a cannot serve") {
		t.Errorf("got %+v", closed)
	}
}

func TestAFailedDiskWithoutAStandbyStays(t *testing.T) {
	k := dataBench(t)
	k.apply(&state.Command{Degrade: &state.Degrade{Service: 1, Degrade: lock.Degrade{Epoch: 1, Gen: k.lock().Gen, Out: cluster.SetOf(b)}}})
	for _, x := range k.step(DiskFailed{Service: 1, Text: "fdatasync: input/output error"}) {
		if _, ok := x.(Close); ok {
			t.Error("the tenure ends although nobody can take over")
		}
	}
}

// A Grant leaves nobody else in sync: one to a copy that its disk has broken would leave nobody who can serve.
func TestAStandbyWhoseCopyCannotBeOpenedIsNotWell(t *testing.T) {
	k := dataBench(t)
	unwell := func() bool {
		t.Helper()
		for _, beat := range sent[*Beat](k.pass(100*time.Millisecond, b, w)) {
			if len(beat.Reports) == 1 {
				return beat.Reports[0].Unhealthy && !beat.Reports[0].Ready
			}
		}
		t.Fatal("it says nothing of the service")
		return false
	}
	k.step(Health{Service: 1, Ready: true})
	k.grant(1, b, b, w)
	if unwell() {
		t.Error("a standby whose copy is open is unwell")
	}
	k.step(Replica{Service: 1, Copy: cluster.Copy{Member: a, Failed: "the journal is broken"}})
	if !unwell() {
		t.Error("it is well although its copy cannot be opened")
	}
	k.step(Replica{Service: 1, Copy: cluster.Copy{Member: a, Good: true, Connected: true}})
	if unwell() {
		t.Error("it is unwell although its copy is open again")
	}
}

func TestAFollowersHigherEpochFences(t *testing.T) {
	k := dataBench(t)
	for _, x := range k.step(HigherEpoch{Service: 1, Epoch: 2}) {
		if _, ok := x.(Close); ok {
			return
		}
	}
	t.Error("it goes on serving")
}

func TestInSyncIsProposedOnlyForWhatTheLogSaysNow(t *testing.T) {
	k := dataBench(t)
	k.apply(&state.Command{Degrade: &state.Degrade{Service: 1, Degrade: lock.Degrade{Epoch: 1, Gen: k.lock().Gen, Out: cluster.SetOf(b)}}})
	gen := k.lock().Gen
	proposed := func(e CaughtUp) bool {
		for _, x := range k.step(e) {
			if p, ok := x.(Propose); ok && p.Command.InSync != nil {
				return true
			}
		}
		return false
	}
	if proposed(CaughtUp{Service: 1, CaughtUp: cluster.CaughtUp{Run: cluster.Run{Member: b, Inc: 1}, Epoch: 1, Gen: gen - 1}}) {
		t.Error("proposed for an older generation")
	}
	if proposed(CaughtUp{Service: 1, CaughtUp: cluster.CaughtUp{Run: cluster.Run{Member: b, Inc: 2}, Epoch: 1, Gen: gen}}) {
		t.Error("proposed for a run that the log has not admitted")
	}
	if proposed(CaughtUp{Service: 1, CaughtUp: cluster.CaughtUp{Run: cluster.Run{Member: b, Inc: 1}, Epoch: 1, Gen: gen, Part: true}}) {
		t.Error("proposed although its other half has not caught up")
	}
	if !proposed(CaughtUp{Service: 1, CaughtUp: cluster.CaughtUp{Run: cluster.Run{Member: b, Inc: 1}, Epoch: 1, Gen: gen}}) {
		t.Error("not proposed")
	}
	if proposed(CaughtUp{Service: 1, CaughtUp: cluster.CaughtUp{Run: cluster.Run{Member: b, Inc: 1}, Epoch: 1, Gen: gen}}) {
		t.Error("proposed twice")
	}
}

// A node that is not the leader learns the outcome of a proposal before its own log applies it.
func TestInSyncIsProposedAgainOnlyAfterAFailure(t *testing.T) {
	k := dataBench(t)
	k.apply(&state.Command{Degrade: &state.Degrade{Service: 1, Degrade: lock.Degrade{Epoch: 1, Gen: k.lock().Gen, Out: cluster.SetOf(b)}}})
	caughtUp := CaughtUp{Service: 1, CaughtUp: cluster.CaughtUp{Run: cluster.Run{Member: b, Inc: 1}, Epoch: 1, Gen: k.lock().Gen}}
	k.step(Proposed{ID: find[Propose](k.step(caughtUp)).ID, Err: errors.New("no leader")})
	second := find[Propose](k.step(caughtUp))
	if second == nil {
		t.Fatal("a proposal that failed is not repeated")
	}
	k.step(Proposed{ID: second.ID, Outcome: state.Outcome{Result: lock.Accepted}})
	if find[Propose](k.step(caughtUp)) != nil {
		t.Error("a proposal that was accepted is repeated, which logs its event twice")
	}
}

// The source waits for whom it has called caught up until the log says something newer.
func TestAFollowerThatLostTheServiceAsItCaughtUpIsLeftBehind(t *testing.T) {
	k := dataBench(t)
	k.apply(&state.Command{Degrade: &state.Degrade{Service: 1, Degrade: lock.Degrade{Epoch: 1, Gen: k.lock().Gen, Out: cluster.SetOf(b)}}})
	k.dataOn(t, "a")
	k.step(CaughtUp{Service: 1, CaughtUp: cluster.CaughtUp{Run: cluster.Run{Member: b, Inc: 1}, Epoch: 1, Gen: k.lock().Gen}})
	acts := k.step(Replica{Service: 1, Copy: cluster.Copy{Member: b, Failed: "it was lost while it was about to be in sync"}})
	if d := degrades(append(acts, k.pass(100*time.Millisecond, b, w)...)); len(d) == 0 {
		t.Error("writers wait for it for ever")
	}
}

// The leader's Granted frame starts the service before this node's log has the Grant.
func TestAStandbyThatCatchesUpBeforeTheGrantIsAppliedCanBeDropped(t *testing.T) {
	k := newBench(t, a)
	k.dataOn(t, "a", "b")
	gen := k.lock().Gen + 1
	k.hear(w, &Granted{Service: 1, Epoch: 1, Gen: gen, To: lock.Holder{Node: a, Inc: 1}, TTL: 250 * time.Millisecond, VoterSets: 1})
	k.ack(w, 1)
	if find[Propose](k.step(CaughtUp{Service: 1, CaughtUp: cluster.CaughtUp{Run: cluster.Run{Member: b, Inc: 1}, Epoch: 1, Gen: gen}})) != nil {
		t.Error("InSync is proposed for a Grant that the log does not have")
	}
	k.grant(0, a)
	acts := k.step(Replica{Service: 1, Copy: cluster.Copy{Member: b, Failed: "it disconnected just before it was in sync"}})
	if len(degrades(append(acts, k.pass(100*time.Millisecond, w)...))) == 0 {
		t.Error("no Degrade is proposed, so writers wait until b returns")
	}
}

// databaseBench is dataBench for a service with a replication block.
func databaseBench(t *testing.T) *bench {
	k := dataBench(t)
	k.lock().Durable = true
	return k
}

func TestAPrimaryThatStopsReportingDoesNotDropItsStandby(t *testing.T) {
	k := databaseBench(t)
	k.step(Replica{Service: 1, Copy: cluster.Copy{Member: b, Connected: true, WaitingMs: 100}})
	if d := degrades(k.pass(3*time.Second, b, w)); len(d) != 0 {
		t.Fatal("the standby was dropped for the primary's silence")
	}
	if d := degrades(k.step(Replica{Service: 1, Copy: cluster.Copy{Member: b, Connected: true, WaitingMs: 1800}})); len(d) == 0 {
		t.Error("a slow standby stays in sync")
	}
}

func TestADatabaseThatHasNotStartedDropsNoStandby(t *testing.T) {
	k := databaseBench(t)
	k.step(Replica{Service: 1, Copy: cluster.Copy{Member: b}})
	v := k.c.find(1)
	next := v.data.told
	next.Grant++
	k.c.passFacts(v, next, true)
	if d := degrades(k.pass(3*time.Second, b, w)); len(d) != 0 {
		t.Error("the standby was dropped because of the previous tenure's report")
	}
}
