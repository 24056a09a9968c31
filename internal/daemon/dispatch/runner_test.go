package dispatch

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/failover/supervise"
)

// processes records what a runner does to them.
type processes struct {
	service.Supervisor
	did chan string
}

func (processes) Run(ctx context.Context) error       { <-ctx.Done(); return nil }
func (p processes) Stop(context.Context) error        { p.did <- "stop"; return nil }
func (p processes) Kill(context.Context) error        { p.did <- "kill"; return nil }
func (p processes) ResetRestarts(context.Context)     { p.did <- "reset" }
func (processes) Thaw() error                         { return nil }
func (processes) Processes() []supervise.ProcessState { return nil }

func (p processes) Start(_ context.Context, role string, _ cluster.Epoch) error {
	p.did <- role
	return nil
}

func TestEachActionReachesTheRunner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		did := make(chan string, 10)
		r, err := service.New(service.Config{Supervisor: processes{did: did},
			Spec: cluster.ServiceSpec{Name: "db", Processes: []cluster.ProcessSpec{{Standby: "hot"}}},
			World: service.World{Log: slog.New(slog.DiscardHandler), Now: func() cluster.Instant { return 1 },
				Step: func(decide.Event) {}, OnLoop: func(f func()) { f() }, Look: func() {},
				Record: func(string, state.Decision) {}, IsStopped: func(cluster.ServiceNo) bool { return false }}})
		if err != nil {
			t.Fatal(err)
		}
		defer r.Page.Close()
		go r.Run(t.Context())
		<-did
		synctest.Wait()
		n := &recordingNode{service: Service{Runner: r}}
		for _, c := range []struct {
			action   decide.Action
			did      string
			epoch    cluster.Epoch
			deadline cluster.Instant
		}{
			{decide.Standby{Barred: true}, "kill", 0, 0},
			{decide.Standby{}, "standby", 0, 0},
			{decide.Begin{Epoch: 2}, "", 2, 0},
			{decide.Extend{Epoch: 2, Deadline: 90, First: true}, "active", 2, 90},
			{decide.Lower{Epoch: 2, Deadline: 50}, "", 2, 50},
			{decide.Bumped{Epoch: 3}, "", 3, 50},
			{decide.ResetRestarts{}, "reset", 3, 50},
			{decide.Restart{Ordered: true}, "stop active", 3, 50},
			{decide.Prepare{Epoch: 3, Stop: true}, "stop", 3, 50},
			{decide.Restore{Epoch: 3}, "active", 3, 50},
		} {
			Do(n, c.action)
			var got []string
			for synctest.Wait(); len(did) > 0; {
				got = append(got, <-did)
			}
			if strings.Join(got, " ") != c.did || r.Epoch() != c.epoch || r.Page.Last().Deadline != c.deadline {
				t.Errorf("%#v: did %q in epoch %d, and the page is %+v", c.action, got, r.Epoch(), r.Page.Last())
			}
		}
		if Renewed(n, decide.Extend{Epoch: 3, Deadline: 70}); r.Page.Last().Deadline != 70 {
			t.Errorf("the page after a renewal is %+v", r.Page.Last())
		}
	})
}
