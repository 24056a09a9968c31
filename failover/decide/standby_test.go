package decide

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
)

func TestANodeTellsTheHolderWhyItWouldNotTakeOver(t *testing.T) {
	for want, trouble := range map[string]func(*bench, *state.Service){
		"":                func(*bench, *state.Service) {},
		"max_loss":        func(k *bench, _ *state.Service) { k.step(SiteReplica{Service: 1, Age: 8 * time.Second}) },
		"replication lag": func(k *bench, _ *state.Service) { k.step(SiteReplica{Service: 1, Age: -1}) },
		"inconsistent":    func(k *bench, _ *state.Service) { k.step(SiteReplica{Service: 1, WhyNot: "inconsistent"}) },
		"no quorum":       func(k *bench, _ *state.Service) { k.now += 2000 * ms; k.step(Tick{}) },
		"stopped":         func(_ *bench, s *state.Service) { s.Stopped = true },
		"held":            func(_ *bench, s *state.Service) { s.Lock.Held = true },
		"paused":          func(_ *bench, s *state.Service) { s.PausedUntil = 1 },
		"24 hours":        func(_ *bench, s *state.Service) { s.SiteMove.SeizedAt = -time.Hour.Milliseconds() },
		"drained":         func(k *bench, _ *state.Service) { k.c.st.Member(a).Drained = true },
	} {
		k := newBench(t, a).share()
		spec := k.c.spec(k.c.svcs[0])
		spec.SiteFailover, spec.MaxLoss, k.record().Phase = "automatic", 10*time.Second, ticket.Away
		spec.Volumes = []cluster.VolumeSpec{{Layout: "image"}} // its cache does not count toward max_loss
		k.hear(w, &Beat{Inc: 1})
		k.step(SiteReplica{Service: 1, Age: time.Second})
		trouble(k, &k.c.st.Services[0])
		if got, _ := k.c.Reply("lyon", ticket.Question{Service: "web"}); !strings.Contains(got.Unable, want) || (got.Unable == "") != (want == "") {
			t.Errorf("want %q in the reason, got %q", want, got.Unable)
		}
	}
}

func TestAMoveIsGivenUpOnlyWhenItsDrainStalls(t *testing.T) {
	k := serve(t).share()
	k.apply(&state.Command{Ticket: &state.Ticket{Service: "web", Command: ticket.Command{Op: ticket.Give, Rev: k.record().Rev}}})
	givenUpWithin := func(d time.Duration) bool {
		for end := k.now + cluster.Instant(d); k.now < end; {
			k.now += 50 * ms
			if find[Restore](append(k.ack(w, 1), k.step(Tick{})...)) != nil {
				return true
			}
		}
		return false
	}
	for range 4 {
		if givenUpWithin(orderSlack / 2) {
			t.Fatal("a drain that advances is given up")
		}
		k.step(Draining{Service: 1})
	}
	if !givenUpWithin(2 * orderSlack) {
		t.Error("a drain that stalls is not given up")
	}
}
