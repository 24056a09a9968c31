package decide

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/ticket"
)

func TestALeaderCountsOnlyIfItDoesNotDenyIt(t *testing.T) {
	for _, c := range []struct {
		onA, onB, onW cluster.MemberNo // the leader that each member names
		leaderless    bool
	}{{0, 0, 0, true}, {0, a, 0, true}, {0, w, 0, true}, {w, 0, 0, true}, {0, w, w, false}, {a, a, a, false}} {
		k := newBench(t, a)
		k.step(Leadership{Leader: a, Mine: true})
		k.step(Tick{})
		k.step(Leadership{Leader: c.onA, Mine: c.onA == a})
		for began := k.now; k.now.Sub(began) < 2*electionTime; k.now += 10 * ms {
			k.hear(b, &Beat{Inc: 1, Leader: c.onB})
			k.hear(w, &Beat{Inc: 1, Leader: c.onW})
			k.step(Tick{})
			if got, after := k.c.view().Leaderless, k.now.Sub(began); got != (c.leaderless && after >= electionTime) {
				t.Fatalf("%+v: leaderless is %v after %v", c, got, after)
			}
		}
	}
}

func TestAHungDiskCausesAFailoverOnlyWhenThereIsALeader(t *testing.T) {
	k := dataBench(t)
	hung := DiskFailed{Service: 1, Text: "no response", Hung: true}
	k.step(Leadership{Leader: a, Mine: true})
	k.pass(electionTime, b, w)
	k.step(Leadership{})
	if k.pass(2*electionTime, b, w); find[Close](k.step(hung)) != nil {
		t.Fatal("the service was released although no Grant could follow")
	}
	if k.step(Leadership{Leader: a, Mine: true}); find[Close](k.step(hung)) == nil {
		t.Error("the service stayed although the cluster has a leader again")
	}
}

func TestATicketIsYieldedOnlyIfThatCanHelp(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*bench, *service)
		yields bool
	}{
		"the standby is lost":   {func(*bench, *service) {}, true},
		"manual mode":           {func(k *bench, _ *service) { k.record().Mode = ticket.Manual }, false},
		"other site unable":     {func(_ *bench, v *service) { v.sites.Site.Unable = "drained" }, false},
		"it continues alone":    {func(_ *bench, v *service) { v.data.alone = 1 }, false},
		"the site has a leader": {func(k *bench, _ *service) { k.c.leader, k.c.leads = a, true }, false},
	} {
		k := dataBench(t).share()
		v := k.c.find(1)
		k.step(Leadership{Leader: a, Mine: true})
		k.pass(electionTime, b, w)
		k.step(Leadership{})
		k.pass(2*electionTime, w)
		k.record().Mode, v.sites.Site.At = ticket.Automatic, k.now
		if c.change(k, v); k.c.yieldsTicket(v) != c.yields {
			t.Errorf("%s: want yields = %t", name, c.yields)
		}
		v.sites.Permit = ticket.Permit{Until: k.now}
		if closed := find[Close](k.step(Tick{})); c.yields && (closed == nil || !strings.Contains(closed.Why, "without a leader")) {
			t.Errorf("%s: at the end of the ticket, the action is %+v", name, closed)
		}
	}
}
