package decide

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
)

// ready has b say that it could take the service.
func (k *bench) ready() {
	for _, n := range []cluster.MemberNo{b, w} {
		k.hear(n, &Beat{Inc: 1, Heard: []Heard{{a, 0}, {b, 0}, {w, 0}}, Reports: []Report{{Service: 1, Ready: true}}})
	}
}

func (k *bench) order(id uint64) []Action {
	return k.step(&Order{ID: id, Service: 1, To: "b", What: "switchover", By: "alice"})
}

// A voter may refuse an epoch at any moment, and its holder goes on in the next one: who prepares the service for its move has the epoch of before.
func TestABumpWhileAMoveIsPreparedChangesNothingForIt(t *testing.T) {
	for _, before := range []bool{true, false} {
		k := serve(t)
		k.ready()
		refused := func() *Propose {
			return find[Propose](k.hear(w, &Ack{Inc: 1, Sent: k.now, VoterInc: 1, Leases: []Lease{{Service: 1, Epoch: 1, TTL: 250 * time.Millisecond, Refused: true, Highest: 1}}}))
		}
		var bump *Propose
		if before {
			bump = refused()
		}
		prep := find[Prepare](k.order(7))
		if prep == nil {
			t.Fatal("not prepared")
		}
		if !before {
			bump = refused()
		}
		if bump == nil || bump.Command.Bump == nil {
			t.Fatalf("proposed before the order %v: no Bump: %+v", before, bump)
		}
		k.apply(bump.Command)
		if c := find[Close](k.step(Drained{Service: 1, Epoch: prep.Epoch, Try: prep.Try})); c == nil || c.Epoch != 2 || !c.Planned {
			t.Errorf("proposed before the order %v: its processes are stopped, and it does not go on: %+v", before, c)
		}
	}
}

func TestTheAnswerToAMoveThatWasGivenUpIsNotThatToTheNext(t *testing.T) {
	k := serve(t)
	k.ready()
	first := find[Prepare](k.order(1))
	k.c.abort(k.c.svcs[0], errors.New("it takes too long"))
	k.c.take()
	next := find[Prepare](k.order(2))
	if acts := k.step(Drained{Service: 1, Epoch: first.Epoch, Try: first.Try}); find[Close](acts) != nil {
		t.Errorf("the processes run again by now, and it is given away: %+v", acts)
	}
	if acts := k.step(Drained{Service: 1, Epoch: next.Epoch, Try: next.Try}); find[Close](acts) == nil {
		t.Errorf("the second move does not go on: %+v", acts)
	}
}

func TestAServiceThatFailsIsNotKeptByAnOrderThatHangs(t *testing.T) {
	for _, fails := range []bool{true, false} {
		k := serve(t)
		k.ready()
		k.order(7)
		began := k.now
		if fails {
			k.step(Health{Service: 1, Unhealthy: true, GaveUp: "its process ended", Then: "failover"})
		}
		for {
			k.now += 50 * ms
			k.ready()
			acts := append(k.ack(w, 1), k.step(Tick{})...)
			done := find[OrderDone](acts)
			if done == nil {
				if k.now.Sub(began) > 2*time.Minute {
					t.Fatalf("fails %v: nothing happens for %v", fails, k.now.Sub(began))
				}
				continue
			}
			if done.Err == nil || (find[Close](acts) != nil) != fails || (find[Restore](acts) != nil) == fails {
				t.Errorf("fails %v: %+v", fails, acts)
			}
			break
		}
		if !fails {
			continue
		}
		if r := sent[*Release](k.step(Shut{Service: 1, Epoch: 1})); len(r) == 0 || r[0].To != b || r[0].What != "failover" {
			t.Errorf("released: %+v", r)
		}
	}
}

// stuck has a go on without the witness, by what the log says, with gates that are open by that alone.
func stuck(t *testing.T) *bench {
	k := serve(t)
	l := k.c.st.Services[0].Lock
	k.apply(&state.Command{Sticky: &state.Sticky{Service: 1, Sticky: lock.Sticky{Epoch: 1, Gen: l.Gen, Holder: l.Holder}}})
	k.now += 200 * ms
	k.step(Tick{})
	k.hear(w, &Ack{Inc: 1, Sent: k.now - 20*ms, VoterInc: 1, Leases: []Lease{{Service: 1, Epoch: 1, TTL: 250 * time.Millisecond}}})
	k.now += 50 * ms
	k.step(Tick{})
	return k
}

// Whoever may be granted the service after the end of that state waits for what voters have acknowledged, and not for what the gates were given beyond it.
func TestAGateThatTakesNoLowerDeadlineKeepsTheEndOfStickyBack(t *testing.T) {
	k := stuck(t)
	v := k.c.svcs[0]
	until := v.deadline
	k.c.unstick(v)
	if find[Lower](k.c.take()) == nil {
		t.Fatal("the gates keep their deadline")
	}
	acts := k.step(Lowered{Service: 1, Epoch: 1, Err: errors.New("nft: no memory")})
	if p, al := find[Propose](acts), find[Alarm](acts); p != nil || al == nil || al.Code != "not-shut" {
		t.Errorf("after the error: %+v", acts)
	}
	for ; k.now < until+100*ms; k.now += 10 * ms {
		k.ack(w, 1)
		k.ack(b, 1)
		k.c.unstick(v)
		if p := find[Propose](k.c.take()); p != nil {
			if k.now < until {
				t.Errorf("proposed %v before that gate has shut", until.Sub(k.now))
			}
			return
		}
	}
	t.Error("never proposed")
}

func TestAMoveThatWaitsForTheEndOfStickyIsGivenUpSoon(t *testing.T) {
	k := stuck(t)
	for range 10 { // nobody acknowledges
		k.now += 50 * ms
		k.step(Tick{})
	}
	k.ready()
	prep := find[Prepare](k.order(7))
	if prep == nil {
		t.Fatal("not prepared")
	}
	k.step(Drained{Service: 1, Epoch: 1, Try: prep.Try})
	for at := k.now; ; k.now += 20 * ms {
		k.ready()
		if acts := k.step(Tick{}); find[Restore](acts) != nil {
			return
		}
		if k.now.Sub(at) > 10*time.Second {
			t.Fatal("its processes are stopped, and it neither moves nor begins again")
		}
	}
}

// The leader needs the trigger to keep the next start from counting as a failure of the service.
func TestAPinnedServiceReportsItsDisplacementIfThePinCannotBeEnded(t *testing.T) {
	k := stuck(t)
	k.c.moveAway(k.c.svcs[0], &Order{Service: 1, What: "stop", By: "policy", Trigger: state.TriggerDisplacement})
	acts := k.step(Drained{Service: 1, Epoch: 1})
	acts = append(acts, k.pass(unstickWait+time.Second, b, w)...) // the log commits nothing
	if find[Close](acts) == nil || !k.lock().Sticky {
		t.Fatalf("want the tenure to end while the service is pinned: %+v", acts)
	}
	released := sent[*Release](k.step(Shut{Service: 1, Epoch: 1}))
	if len(released) == 0 {
		t.Fatal("the service is not released")
	}
	if r := released[0]; r.What != "stop" || r.Trigger != state.TriggerDisplacement {
		t.Errorf("got %+v, want a stop because of a displacement", r)
	}
}

func TestAServiceThatWasMadeAnewIsGrantedToItsNodeAgainAndThatIsNoFailover(t *testing.T) {
	k := serve(t)
	k.ready()
	k.step(Leadership{Leader: a, Mine: true})
	for i := range 5 {
		served := k.now
		k.now += 30 * ms
		acts := k.step(MadeAnew{Service: 1, Since: served})
		if find[Close](acts) != nil || find[Alarm](acts) != nil {
			t.Errorf("all has ended already: %+v", acts)
		}
		if r := sent[*Release](acts); len(r) == 0 || r[0].To != a || r[0].Since != 30*time.Millisecond {
			t.Fatalf("released: %+v", r)
		}
		p := find[Propose](acts)
		if p == nil || p.Command.Grant == nil || p.Command.Grant.To.Node != a || p.Command.Grant.Automatic {
			t.Fatalf("granted: %+v", p)
		}
		k.apply(p.Command)
		k.step(Proposed{ID: p.ID, Outcome: state.Outcome{Epoch: cluster.Epoch(i + 2)}})
		if e := find[Extend](k.ack(w, cluster.Epoch(i+2))); e == nil || !e.First || e.Grant != e.Epoch {
			t.Fatalf("it does not begin: %+v", e)
		}
	}
	if s := k.c.st.Services[0]; len(s.Moves) != 0 || s.Lock.Held {
		t.Errorf("counted as failovers: %+v", s.Moves)
	}
}

func TestAServiceThatCouldNotBeEndedIsNotReleasedWhenItIsMadeAnew(t *testing.T) {
	k := serve(t)
	acts := k.step(MadeAnew{Service: 1, Since: k.now, Err: errors.New("a process does not end")})
	if len(sent[*Release](acts)) > 0 || find[Close](acts) == nil {
		t.Errorf("%+v", acts)
	}
}

func TestAFailedShutdownDuringARebuildBlocksNoLaterTenure(t *testing.T) {
	k, stuck := serve(t), errors.New("a process does not end")
	k.step(MadeAnew{Service: 1, Since: k.now, Err: stuck})
	k.step(Shut{Service: 1, Epoch: 1, Err: stuck})
	if acts := k.pass(2*closingLasts, b, w); len(sent[*Release](acts)) > 0 || k.c.report(k.c.svcs[0]).Serving {
		t.Fatal("it must neither release the service nor claim to serve it")
	}
	k.grant(1, a, a, b, w)
	if e := find[Extend](k.ack(w, 2)); e == nil || !e.First || k.c.svcs[0].closing {
		t.Errorf("the next tenure does not begin: %+v", e)
	}
}

// What a service died of is what people are to read while it is started again and again where nobody else can take it.
func TestAServiceThatBeginsAnewKeepsTheCauseOfItsFailure(t *testing.T) {
	k := serve(t)
	k.step(Health{Service: 1, Unhealthy: true, GaveUp: "no licence", Then: "failover"})
	for end := k.now + 2*cluster.Instant(againFirst); k.now < end; k.now += 50 * ms {
		k.ack(w, 1)
		if r := find[Restart](k.step(Tick{})); r != nil {
			if !strings.HasPrefix(r.Why, "no licence; ") {
				t.Errorf("it is started again because %q", r.Why)
			}
			return
		}
	}
	t.Error("it is not started again")
}

func TestASwitchoverEndsIfTheServiceIsStoppedBeforeItsGrant(t *testing.T) {
	k := serve(t)
	k.ready()
	k.step(&Order{ID: 7, Service: 1, What: "switchover", By: "alice"})
	k.step(Drained{Service: 1, Epoch: 1})
	k.step(Shut{Service: 1, Epoch: 1})
	k.apply(&state.Command{Desired: &state.Desired{Service: "web", Want: "stop"}})
	if done := find[OrderDone](k.step(Tick{})); done == nil || done.ID != 7 || done.Err == nil {
		t.Errorf("the command got %+v", done)
	}
}
