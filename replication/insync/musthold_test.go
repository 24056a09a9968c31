package insync

import (
	"slices"
	"testing"

	"github.com/hanode/hanode/cluster"
)

// Whoever the log could make active without asking this member must hold what is acknowledged.
func TestWhoMustHoldAWrite(t *testing.T) {
	a, f := led(t, 2)
	want := func(what string, members ...cluster.MemberNo) {
		t.Helper()
		if got := a.MustHold(); got != cluster.SetOf(members...) {
			t.Errorf("%s: %v, want %v", what, got.List(), members)
		}
	}
	want("a member in sync of which nothing was heard", 2)
	a.Connected(2, Run{Member: 3, Inc: 1}, 1)
	a.Compared(2, 3, 1, PlanTail)
	want("another one that follows", 2)
	a.Ack(3, 3, 1, 3, 0, 0, true)
	if !has[CaughtUp](a.Ack(3, 3, 1, 3, 0, 0, true)) {
		t.Fatal("it is not proposed")
	}
	want("an InSync of it may be on its way", 2, 3)
	a.Lost(4, 3, 1)
	want("its connection has ended, which the log does not know", 2, 3)
	f.Peers = admitted(Run{Member: 1, Inc: 1}, Run{Member: 2, Inc: 1}, Run{Member: 3, Inc: 2})
	a.SetFacts(5, f)
	want("its run is over, and the log refuses that InSync", 2)
	f.Gen, f.Sticky, f.Alone = 6, true, 6
	a.SetFacts(6, f)
	a.GoAlone()
	want("the active wants to go on alone, and has not made it known", 2)
	a.AloneStored(Flag{3, 6})
	want("it has")
	f.Gen, f.Alone = 7, 0
	a.SetFacts(7, f)
	want("the standby was dropped and has rejoined, and the service is still sticky", 2)
	a.GoAlone()
	a.AloneStored(Flag{3, 7})
	want("an outdated request to continue alone", 2)
}

func TestNobodyWaitsForACopyAtAnotherSite(t *testing.T) {
	a, f := led(t, 2)
	f.Gen, f.Peers = 6, slices.Clone(f.Peers)
	f.Peers[2].Remote = true
	a.SetFacts(2, f)
	follow(t, a, 1)
	a.Ack(3, 2, 1, 3, 0, 0, true)
	a.Connected(3, Run{Member: 3, Inc: 1}, 2)
	a.Compared(3, 3, 2, PlanTail)
	for i := range uint64(10) {
		a.Submitted(i + 1)
		a.Written(i + 1)
		acts := append(a.Ack(4, 3, 2, 3, i, i, true), a.Tick(4)...)
		if has[CaughtUp](acts) || has[AskSync](acts) || a.Needed(3) {
			t.Fatalf("it is to become one that writers wait for: %v", acts)
		}
	}
	if a.MayAck(Sync) != 0 || a.MayLeave() != 0 {
		t.Errorf("acknowledged to %d and sent away to %d, and the standby has nothing", a.MayAck(Sync), a.MayLeave())
	}
	a.Ack(5, 2, 1, 3, 7, 0, true)
	if a.MayAck(Sync) != 7 || a.MayLeave() != 7 {
		t.Errorf("acknowledged to %d and sent away to %d, and the standby has 7", a.MayAck(Sync), a.MayLeave())
	}
	for _, r := range a.Replicas(1<<40, nil) {
		if r.Member == 3 && (r.Phase != AtTail || r.Needed || r.Stalled != 0) {
			t.Errorf("%+v", r)
		}
	}
	if a.Lost(6, 3, 2); a.MustHold() != cluster.SetOf(2) {
		t.Errorf("its end is waited for: %v", a.MustHold().List())
	}
}
