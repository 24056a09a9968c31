package member

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/link/linktest"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/test/socketstest"
)

// lateness reports 1 ms, and keeps the last sample.
type lateness struct {
	last    atomic.Int64
	samples int
}

func (l *lateness) Record(_ cluster.Instant, d time.Duration) { l.last.Store(int64(d)) }
func (l *lateness) take() time.Duration                       { return time.Duration(l.last.Swap(0)) }

func (l *lateness) Quantile(cluster.Instant, float64) (time.Duration, int) {
	return time.Millisecond, l.samples
}

func (h *host) onLoop(f func(*loop)) {
	h.t.Helper()
	must(h.t, h.m.loop.call(func() { f(h.m.loop) }))
	synctest.Wait()
}

func (h *host) carryOut(actions ...decide.Action) { h.onLoop(func(l *loop) { l.carryOut(actions) }) }

func TestALateLoopIsMeasuredAndReportedAboveAFifthOfTheLease(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		late, reported := new(lateness), []time.Duration{}
		a := idle(t, configured(func(c *Config) {
			c.Lateness, c.OnLate = late, func(d, ttl time.Duration) { reported = append(reported, d, ttl) }
		})).listed()
		stall := func(d time.Duration) time.Duration {
			a.onLoop(func(l *loop) { l.due = a.m.Now().Add(-d) })
			return late.take()
		}
		expect(t, "before the admission", stall(time.Second), "0s")
		a.admitted()
		for _, d := range []time.Duration{time.Millisecond, 120 * time.Millisecond, 121 * time.Millisecond} {
			expect(t, "measured", stall(d), d)
		}
		expect(t, "reported", reported, "[121ms 600ms]")
	})
}

func TestAHeartbeatThatFollowsARenewalCountsAsPunctual(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		late := new(lateness)
		a := idle(t, configured(func(c *Config) { c.Lateness = late })).listed("b", "w").admitted()
		a.feed(specCommand(t, webSpec), state.Command{Join: &state.Join{ID: cluster.NodeID{2}, Inc: 1}})
		time.Sleep(5 * time.Second)
		select {
		case <-a.m.NextBeat():
		case <-time.After(time.Second):
			t.Fatal("no heartbeat is sent")
		}
		time.Sleep(a.state().Timing().Renew - time.Millisecond)
		a.receive(2, &decide.Beat{Inc: 1})
		expect(t, "after another frame", late.take(), "0s")
		a.receive(2, &decide.Renew{Inc: 1, Leases: []decide.Lease{{Service: 1, Epoch: 1, TTL: 3 * time.Second}}})
		expect(t, "after a renewal", late.take(), time.Microsecond)
	})
}

func TestTheRunnerLearnsAllDeadlinesBeforeAnyOtherAction(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := idle(t)
		a.carryOut(decide.SpecChanged{}, decide.Extend{}, decide.Extend{})
		a.feed(state.Command{Nop: &state.Nop{}})
		expect(t, "calls", a.takeCalls(), "[Renewed Renewed SpecChanged Extend Extend Applied]")
	})
}

func TestAnAnswerOfTheRunnerReachesTheCoreBeforeTheNextEvent(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := idle(t).listed("b")
		order := func(id uint64) decide.Event { return &decide.Order{ID: id, Service: 77} } // it is refused at once
		a.onLoop(func(l *loop) {
			a.m.StepNow(order(1))
			l.post(func() { l.step(order(2)); a.m.StepNow(order(3)) }, false)
			a.m.Step(order(4))
		})
		expect(t, "after queued events", a.answered, "[1 2 3 4]")
		a.m.StepNow(order(5))
		a.receive(2, &decide.Beat{})
		expect(t, "after a frame", a.answered, "[1 2 3 4 5]")
		a.m.StepNow(order(6))
		a.m.loop.due = a.m.Now()
		a.m.loop.receive(link.Datagram{Kind: byte(decide.KindBeat)})
		expect(t, "a frame runs a tick that is due", a.m.loop.due > a.m.Now(), true)
		a.onLoop(func(l *loop) { a.m.StepNow(order(7)); l.due = 0; l.turn(); l.step(order(8)) })
		expect(t, "after a tick", a.answered, "[1 2 3 4 5 6 7 8]")
	})
}

func TestABusyLoopQueuesFramesAndCountsThoseThatItLoses(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := idle(t).listed("b")
		a.onLoop(func(l *loop) {
			for range cap(l.in) + 3 {
				l.receive(link.Datagram{From: cluster.NodeID{2}, Kind: byte(decide.KindBeat)})
			}
			l.receive(link.Datagram{From: cluster.NodeID{2}, Kind: 99})
		})
		expect(t, "dropped and malformed", values(a.m.Drops()), "[3 1]")
		expect(t, "b is reachable", a.m.Snapshot().Alive(2), true)
	})
}

func TestQueuedFramesAreHandledBeforeALateTick(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		late := new(lateness)
		a := idle(t, configured(func(c *Config) { c.Lateness = late })).listed().admitted()
		a.onLoop(func(l *loop) {
			l.due = a.m.Now().Add(-time.Second)
			l.post(func() { expect(t, "lateness at the frame", late.take(), "0s") }, true)
		})
		expect(t, "lateness afterwards", late.take(), "1s")
	})
}

func TestRenewalsOfThisRunAndHeartbeatsAreTimed(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		var took []time.Duration
		a := idle(t, configured(func(c *Config) { c.OnRenewed = func(d time.Duration) { took = append(took, d) } }))
		a.listed("b").admitted().feed(state.Command{Pin: &state.Pin{Profile: "fastest"}})
		a.receive(2, &decide.Ack{Inc: 7, Sent: a.m.Now().Add(-time.Hour / 2)})
		a.receive(2, &decide.Ack{Inc: 1, Sent: a.m.Now().Add(-3 * time.Millisecond)})
		expect(t, "renewals", took, "[3ms]")
		a.receive(2, &decide.Beat{Inc: 1})
		time.Sleep(stallSettle + time.Second)
		expect(t, "heartbeats observed for", a.m.Health()[0].Observed, "1s")
	})
}

func TestFramesToOneMemberShareADatagramWhileTheyFit(t *testing.T) {
	var l loop
	long := &decide.Release{Why: strings.Repeat("x", link.MaxPayload*2/3)}
	for _, s := range []decide.Send{{To: 2, Frame: long}, {To: 3, Frame: &decide.Beat{}}, {To: 2, Frame: &decide.Beat{}},
		{To: 2, Frame: &decide.Ack{}}, {To: 2, Frame: long}} {
		l.write(s)
	}
	var got []string
	for _, d := range l.mail {
		frames, err := decide.Unbundle(d.kind, d.body)
		must(t, err)
		got = append(got, fmt.Sprintf("%d to %d", len(frames), d.to))
	}
	expect(t, "datagrams", strings.Join(got, ", "), "3 to 2, 1 to 3, 1 to 2")
}

func TestAnEntryOfANewerVersionStopsTheMember(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := idle(t)
		machine{a.m.loop}.Apply(3, unreadableEntry)
		if len(a.m.fail) != 1 {
			t.Fatal("the member continues")
		}
		wantFailure(t, <-a.m.fail, "log index 3")
	})
}

func TestASnapshotUpdatesTheLinksAndTheRunner(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := idle(t).listed("b")
		fsm := machine{a.m.loop}
		before, err := fsm.Snapshot()
		a.feed(state.Command{MemberSet: &state.MemberSet{Name: "b", Addrs: at(9).Addrs}})
		must(t, err, fsm.Restore(before))
		expect(t, "address of b", a.m.Mesh().Peers()[0].Addrs, at(2).Addrs)
		a.admitted().takeCalls()
		must(t, fsm.Restore(a.state().Snapshot()))
		expect(t, "calls", a.takeCalls(), "[SpecChanged]")
		wantFailure(t, fsm.Restore([]byte("junk")), "cannot read the cluster state")
	})
}

func TestTheCoreMovesTheLeadershipWithoutWaitingForATimeout(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a, b, _ := trio(t)
		time.Sleep(time.Second)
		a.carryOut(decide.Transfer{To: 2})
		time.Sleep(100 * time.Millisecond)
		expect(t, "a and b lead after a transfer", values(a.leads(), b.leads()), "[false true]")
		time.Sleep(300 * time.Millisecond)
		a.carryOut(decide.Kick{})
		time.Sleep(100 * time.Millisecond)
		expect(t, "a and b lead after an election", values(a.leads(), b.leads()), "[true false]")
	})
}

func TestFollowersLearnOfACommitAtOnce(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a, b, _ := trio(t)
		time.Sleep(time.Second)
		for range 3 {
			o, err := b.m.CommitSettled(t.Context(), &state.Command{Event: &state.Event{Kind: "test"}})
			must(t, err, o.Err())
			time.Sleep(time.Millisecond)
			expect(t, "last event on b", b.state().LastEvent, a.state().LastEvent)
		}
		leader := idle(t)
		leader.m.leading.Store(true)
		machine{leader.m.loop}.Voters(1, nil)
		expect(t, "notifications after a change of the voters", len(leader.m.committed), 1)
	})
}

func TestARejectedAdmissionRaisesAnAlarm(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := single(t)
		a.commit(state.Command{Join: &state.Join{ID: a.m.id, Inc: 9}})
		a.stop()
		a.takeCalls()
		a.start()
		eventually(t, "the alarm is raised", func() bool { return slices.Contains(a.takeCalls(), "Alarm") })
	})
}

func TestOnlyKnownPeersAreDialedOrMayPropose(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		wantFailure(t, errOf(idle(t).m.dial(t.Context(), "b-00", link.Raft)), "address of b-00 is not known")
		anonymous, _ := net.Pipe()
		wantFailure(t, mayPropose(anonymous)(nil), "not authenticated")
		authenticated, _ := linktest.Pipe()
		wantFailure(t, mayPropose(authenticated)(unreadableEntry), "cannot decode")
		wantFailure(t, errOf(outcomeOf([]byte{0xff}, 1, nil)), "malformed")
	})
}

func TestTheLoopTicksWithoutAnyEvent(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := idle(t)
		time.Sleep(time.Second)
		synctest.Wait()
		a.onLoop(func(l *loop) { expect(t, "a tick is overdue", l.due < a.m.Now(), false) })
	})
}
