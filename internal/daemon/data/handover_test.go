package data

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/replication/server"
)

// slowReplica is a volume server whose remote replica confirms one operation a second, up to stallsAt.
type slowReplica struct {
	began          time.Time
	last, stallsAt uint64
}

func (s *slowReplica) Status(context.Context) (server.Status, error) {
	seq := min(uint64(time.Since(s.began)/time.Second), s.stallsAt)
	return server.Status{Remotes: []cluster.Copy{{Member: 9, Connected: true, Pos: cluster.Position{Seq: seq}, LagBytes: int64(s.last - seq)}}}, nil
}

func (s *slowReplica) Order(ctx context.Context, o server.Order) (json.RawMessage, error) {
	if o.What == server.OrderSync {
		return nil, nil
	}
	var done <-chan time.Time
	if s.stallsAt >= s.last {
		done = time.After(time.Duration(s.last) * time.Second)
	}
	select {
	case <-done:
		return json.Marshal(cluster.Position{Seq: s.last})
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// drainReports counts what the core is told.
type drainReports struct {
	Member
	n int
}

func (d *drainReports) Step(decide.Event) { d.n++ }

func TestTheLastWritesAreAwaitedWhileTheReplicaAdvances(t *testing.T) {
	for _, x := range []struct {
		name     string
		move     bool
		stallsAt uint64
		takes    time.Duration
		err      string
	}{
		{"a move", true, 600, 600 * time.Second, ""},
		{"a move that stalls", true, 100, 100*time.Second + handOverStall, "not acknowledged any data for 10 s"},
		{"a stop", false, 600, 600 * time.Second, ""},
		{"a stop that stalls", false, 100, 100*time.Second + lastWritesStall, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			core, spec := new(drainReports), &cluster.ServiceSpec{Volumes: make([]cluster.VolumeSpec, 1), Remotes: make([]cluster.RemoteSpec, 1)}
			v := New(Config{World: World{Member: core, IsStopped: func(cluster.ServiceNo) bool { return !x.move }}, Spec: func() *cluster.ServiceSpec { return spec }})
			v.facts.Peers = []cluster.Peer{{Run: cluster.Run{Member: 9}, Name: "c", Remote: true}}
			done := func() (cluster.Position, error) { return cluster.Position{}, nil }
			if x.move {
				done = v.HandTo("c")
			}
			began := time.Now()
			v.finishHandOver(t.Context(), &slowReplica{began: began, last: 600, stallsAt: x.stallsAt})
			_, err := done()
			if took := time.Since(began); took != x.takes || (err == nil) != (x.err == "") || err != nil && !strings.Contains(err.Error(), x.err) {
				t.Errorf("%s: ended after %v with %v, want %v and %q", x.name, took, err, x.takes, x.err)
			}
			if core.n < int(x.stallsAt)-1 {
				t.Errorf("%s: the core heard of %d advances", x.name, core.n)
			}
		})
	}
}

func TestAConfirmedHandoverIsVoidedByANewTenureOrAnotherHandover(t *testing.T) {
	regranted := heldBy(2)
	regranted.Grant++
	for _, c := range []struct {
		then func(*Copy)
		want string
	}{
		{func(v *Copy) { v.SetFacts(heldBy(0)) }, "<nil>"},
		{func(v *Copy) { v.SetFacts(regranted) }, "may be missing"},
		{func(v *Copy) { v.HandTo("far") }, "may be missing"},
	} {
		withRig(t, func(r *rig) {
			r.must(r.lead())
			done := r.v.HandTo("far")
			r.must(r.v.Drain(r.Context()))
			c.then(r.v)
			r.wantText(errOf(done()), c.want)
		})
	}
}

func TestAnAbandonedHandoverEndsTheDrain(t *testing.T) {
	withRig(t, func(r *rig) {
		r.must(r.lead())
		r.want("lead")
		r.set(func() { r.status.Remotes = []cluster.Copy{{Member: 9, Connected: true, Good: true, LagBytes: 512}} })
		r.must(r.v.Near(r.within(time.Millisecond), "far", time.Second)) // before the next poll
		r.inject(server.OrderHandTo, hangs)
		done, drained := r.v.HandTo("far"), make(chan error)
		go func() { drained <- r.v.Drain(r.Context()) }()
		r.pass(progressEvery)
		r.equal("bytes left", fmt.Sprint(r.v.HandOverLeft()), "512 true")
		r.wantText(errOf(done()), "may be missing")
		r.equal("rest of the drain", timed(func() { r.must(<-drained) }), progressEvery)
		r.equal("bytes left", fmt.Sprint(r.v.HandOverLeft()), "0 false")
	})
}

func TestAShutdownWaitsWhileTheRemoteReplicaAdvances(t *testing.T) {
	for stallsAt, want := range map[uint64]time.Duration{10: 13 * time.Second, 600: 30 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			v := New(Config{World: World{Member: new(drainReports)}, Spec: func() *cluster.ServiceSpec { return new(cluster.ServiceSpec) }})
			began := time.Now()
			if err := v.syncWith(t.Context(), &slowReplica{began: began, last: 600, stallsAt: stallsAt}); err != nil || time.Since(began) != want {
				t.Errorf("ended after %v with %v, want %v", time.Since(began), err, want)
			}
		})
	}
}
