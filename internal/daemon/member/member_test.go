package member

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/test/socketstest"
	"github.com/hanode/hanode/internal/test/tier"
)

func TestTheStandbyTakesOverWhenTheActiveDies(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a, b, _ := trio(t)
		a.apply(t, webSpec)
		eventually(t, "a active", func() bool { return a.active() != 0 })
		began := time.Now()
		a.stop()
		eventually(t, "b active", func() bool { return b.active() == 2 })
		t.Logf("b active %v after the end of a", time.Since(began))
		var d state.Decision // a copy, because the state may only be read on the loop
		eventually(t, "the decision is in the log", func() bool {
			_ = b.m.On(func(c *decide.Core) {
				if last := c.State().Decision(c.State().Services[0].LastMove); last != nil {
					d = *last
				}
			})
			return d.EpochTo == 2 && len(d.Steps) > 1
		})
		if d.Kind != "failover" || !strings.Contains(d.Sentence, "b took over because a") {
			t.Errorf("the decision: %+v", d)
		}
		a.start()
		eventually(t, "a follows again", func() bool {
			ok := false
			_ = a.m.On(func(c *decide.Core) {
				ok = c.Joined() && len(c.State().Services) == 1 && c.State().Services[0].Lock.Epoch == 2
			})
			return ok
		})
		if a.active() != 0 || b.active() != 2 {
			t.Errorf("after the return of a: a %d, b %d", a.active(), b.active())
		}
	})
}

func TestASwitchoverDoesNotWaitForTheLease(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		if took := switchOver(t); took > 100*time.Millisecond {
			t.Errorf("the switchover took %v", took)
		}
	})
}

func TestASwitchoverMovesTheServiceWithinMilliseconds(t *testing.T) {
	tier.Cluster(t)
	tier.AtMost(t, "the switchover", switchOver(t), 2*time.Second)
}

func switchOver(t *testing.T) time.Duration {
	a, b, _ := trio(t)
	a.apply(t, webSpec)
	eventually(t, "a active", func() bool { return a.active() != 0 })
	eventually(t, "b is heard", func() bool {
		ok := false
		_ = a.m.On(func(c *decide.Core) { ok = c.Alive(2) })
		return ok
	})
	b.m.Step(decide.Health{Service: 1, Ready: true}) // as a node says it: silence is no readiness
	began := time.Now()
	order := decide.Order{Service: 1, To: "b", What: "switchover", By: "test", Reason: "trial"}
	eventually(t, "b active", func() bool {
		if b.active() == 2 {
			return true
		}
		if a.active() != 0 { // b's word may not have come yet
			order.ID++
			again := order
			began = time.Now()
			a.m.Step(&again)
		}
		return false
	})
	took := time.Since(began)
	t.Logf("switchover took %v", took)
	if a.active() != 0 {
		t.Error("both are active")
	}
	return took
}

func TestMembersHearOfEachOthersHealth(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a, b, w := trio(t)
		for _, h := range []*host{a, b, w} {
			eventually(t, h.name+" knows the health of three members", func() bool {
				known := 0
				for _, one := range h.m.Health() {
					if one.Known && one.Alive && one.Version == "test" && one.FreeDisk > 0 {
						known++
					}
				}
				return known == 3
			})
		}
		for _, one := range b.m.Health() {
			if one.ClockOffset.Abs() > 2*time.Second {
				t.Errorf("the clock of member %d is said to be off by %v on the same machine", one.Member, one.ClockOffset)
			}
		}
		if err := a.m.On(func(c *decide.Core) {
			for no, want := range map[cluster.MemberNo]string{1: "a", 2: "b", 3: "w"} {
				if got := c.State().MemberName(no); got != want {
					t.Errorf("member %d is %s, want %s", no, got, want)
				}
			}
		}); err != nil {
			t.Error(err)
		}
	})
}

func TestTheClockOfAMemberIsJudgedByTheQuickestOfItsNews(t *testing.T) {
	var c clock
	if c.offset(0) != 0 {
		t.Error("nothing was told, and an offset is known")
	}
	for _, delay := range []int64{900, 30, 400, 700, 900, 900, 900, 900, 900} { // its clock is 2000 ms ahead of ours; news is slow after a death
		c.add(10_000+2000, 10_000+delay, 0)
	}
	if got := c.offset(0); got != 1970*time.Millisecond {
		t.Errorf("the offset is %v, want 1.97s", got)
	}
	var late clock
	for _, delay := range []int64{900, 700, 1400} { // a daemon has just started: its first news is slow
		late.add(10_000, 10_000+delay, 0)
	}
	if got := late.offset(0); got != 0 {
		t.Errorf("three pieces of slow news make an offset of %v", got)
	}
	for range len(c.last) { // it was set right
		c.add(20_000, 20_040, 0)
	}
	if got := c.offset(0); got != -40*time.Millisecond {
		t.Errorf("the offset is %v, want -40ms", got)
	}
	const years = 10 * 365 * 24 * time.Hour
	for _, jump := range []time.Duration{years, -years} { // ours has jumped, and nothing was told since
		for _, c := range []clock{c, late} {
			if got := c.offset(jump) + jump; got.Abs() > 2*time.Second {
				t.Errorf("after a jump of ours by %v the other one is off by %v", jump, got-jump)
			}
		}
	}
}

func TestEventsOfOneGoroutineReachTheCoreInTheirOrder(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		h := single(t)
		const most = 500
		for id := uint64(1); id <= most; id++ {
			h.m.Step(&decide.Order{ID: id, Service: 77}) // there is no such service: each is answered at once
		}
		eventually(t, "all are answered", func() bool {
			h.mu.Lock()
			defer h.mu.Unlock()
			return len(h.answered) == most
		})
		if !slices.IsSorted(h.answered) {
			t.Errorf("answered out of order: %v", h.answered)
		}
	})
}

// Whoever applies the command ends. The last of three may never hear that it is committed, and then has no majority to go on with.
func TestADaemonEndsAtACommandOfTheLogThatItDoesNotKnow(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a, b, w := trio(t, func(h *host) { h.lax = true })
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		_, _, _ = b.m.proposer.Propose(ctx, []byte{0xfa, 0x7f, 0x01, 0x00}) // field 2047; whoever answers has halted
		ends := func(h *host, err error) {
			if err != nil && !strings.Contains(err.Error(), "upgrade hanode on this member") {
				t.Errorf("%s ended with %v", h.name, err)
			}
			h.cancel = nil
		}
		ended := 0
		eventually(t, "a majority has ended", func() bool {
			for _, h := range []*host{a, b, w} {
				select {
				case err := <-h.done:
					if err == nil {
						t.Errorf("%s ended without a word", h.name)
					}
					ends(h, err)
					ended++
				default:
				}
			}
			return ended >= 2
		})
		for _, h := range []*host{a, b, w} {
			if h.cancel != nil {
				h.cancel()
				ends(h, <-h.done)
			}
		}
	})
}

// The others do not talk to whom they have removed. Whoever was off at that time, and never reads of it in the log, is told when it calls.
func TestAMemberThatWasOffWhenItWasRemovedIsToldSo(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a, _, w := trio(t)
		w.stop()
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		o, err := a.m.Commit(ctx, &state.Command{Who: "test", MemberRemove: &state.MemberRemove{Name: "w"}})
		if err := errors.Join(err, o.Err()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(removedStays + time.Second) // until then, it could still get the log
		w.start()
		select {
		case err := <-w.done:
			w.cancel = nil
			if !errors.Is(err, ErrRemoved) {
				t.Errorf("it ended with %v", err)
			}
		case <-time.After(30 * time.Second):
			t.Fatal("it goes on for ever")
		}
		d, err := OpenDir(w.dir)
		if err != nil {
			t.Fatal(err)
		}
		defer d.Close()
		if _, err := New(Config{Dir: d, Local: w, Version: "test", Ballast: -1}); !errors.Is(err, ErrRemoved) {
			t.Errorf("it may begin again: %v", err)
		}
	})
}

// An operator moves a member to another address in two steps, with a restart after each.
func TestAMemberListensWhereTheLogSaysFromItsNextStartOn(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a, b, _ := trio(t)
		old := b.m.ident.Advertise[0]
		_, port, _ := net.SplitHostPort(old)
		other, third := net.JoinHostPort("127.0.7.22", port), net.JoinHostPort("127.0.7.23", port)
		for _, addrs := range [][]string{{old, other}, {other}, {third}} {
			if addrs[0] == third { // its machine has moved: somebody has told it by hand
				b.stop()
				if err := (&Dir{Path: b.dir}).SaveAddrs(membership.Location{Addrs: addrs}); err != nil {
					t.Fatal(err)
				}
			}
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			o, err := a.m.Commit(ctx, &state.Command{Who: "test", MemberSet: &state.MemberSet{Name: "b", Addrs: addrs}})
			cancel()
			if err := errors.Join(err, o.Err()); err != nil {
				t.Fatal(err)
			}
			eventually(t, fmt.Sprintf("b knows that it is to listen at %v", addrs), func() bool {
				var ident Identity
				return ReadIdentity(b.dir, &ident) == nil && slices.Equal(ident.Advertise, addrs)
			})
			b.stop()
			b.start()
			eventually(t, fmt.Sprintf("a reaches b at %v", addrs), func() bool {
				up := 0
				for _, l := range a.m.Mesh().Links() {
					if l.Name == "b" && l.Up && slices.Contains(addrs, l.Remote.String()) {
						up++
					}
				}
				return up == len(addrs)
			})
		}
	})
}

// The outcome of a step is not known where the disk of the log is slow, and the founding begins anew.
func TestAFoundingGoesOnWhereItWasBrokenOff(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := single(t)
		if err := a.m.found(t.Context()); err != nil {
			t.Errorf("a cluster that is there already keeps its founder from going on: %v", err)
		}
	})
}
