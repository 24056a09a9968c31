package lock

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/ticket"
)

// arrival models T17 over the real lock. A term was released to node 1. Node 2 is the other node of that site.
// A replica is a string of writes, and each write is the number of the node that made it.
type arrival struct {
	lock    Service
	group   Group
	replica [3]string
	acked   string
	standby ticket.Run // as the heir's survey has found it
	reboots int
}

// successors returns all states that can follow w.
func (w arrival) successors(plant string) (next []arrival) {
	may := func(possible bool, step func(*arrival) Result) {
		n := w
		if n.lock, n.group = w.lock.Clone(), w.group.Clone(); possible && step(&n) == Accepted {
			next = append(next, n)
		}
	}
	run := func(n cluster.MemberNo) ticket.Run { return ticket.Run{Node: n, Inc: w.group.Admission(n).Inc} }
	l, away := &w.lock, w.lock.Ticket.Elsewhere()
	may(away && (w.replica[2] == w.replica[1] || plant == "standby-not-compared"), func(w *arrival) Result {
		w.standby = run(2)
		return Accepted
	})
	may(w.reboots == 0, func(w *arrival) Result {
		w.reboots, w.replica[2] = 1, ""
		if plant == "survey-outlives-a-reboot" {
			w.standby.Inc++
		}
		return w.group.Join(2, run(2).Inc+1, cluster.BootID{9})
	})
	may(away, func(w *arrival) Result {
		defer func() { w.lock.Ticket.Sure = l.Eligible }()
		return w.lock.ChangeTicket(&w.group, ticket.Command{Op: ticket.Inherit, Word: l.Ticket.Word(), Node: run(1), Standby: w.standby})
	})
	for _, n := range l.Eligible.List() {
		other, active := 3-n, l.Holder == Holder(run(n))
		may(l.Epoch < ticket.InTerm(cluster.Epoch(4), 1), func(w *arrival) Result {
			if plant == "every-grant-keeps-the-standby" {
				w.lock.Heir = n
			}
			return w.lock.Grant(&w.group, Grant{Epoch: l.Epoch, To: Holder(run(n)), Promises: []Promise{{1, 5}, {3, 5}}, TTL: ttl})
		})
		may(active && len(w.replica[n]) < 3, func(w *arrival) Result {
			w.replica[n] += fmt.Sprint(uint(n))
			return Accepted
		})
		may(active && len(w.replica[other]) < len(w.replica[n]), func(w *arrival) Result {
			w.replica[other] += w.replica[n][len(w.replica[other]):]
			return Accepted
		})
		waits := l.InSync.Has(other) && plant != "heir-does-not-wait"
		may(active && (!waits || len(w.replica[other]) >= len(w.replica[n])), func(w *arrival) Result {
			w.acked = w.replica[n]
			return Accepted
		})
		may(active && l.InSync.Has(other), func(w *arrival) Result {
			return w.lock.Degrade(Degrade{Epoch: l.Epoch, Gen: l.Gen, Out: cluster.SetOf(other)})
		})
	}
	return next
}

// exploreArrival returns a state in which a node could be granted the service without an acknowledged write, and
// whether the standby can take over after the heir has acknowledged one.
func exploreArrival(plant string) (violation string, failsOver bool) {
	_, g := world()
	released := Service{Data: true, Eligible: cluster.SetOf(1, 2), Ticket: ticket.Record{Phase: ticket.Away, Heir: "c"}}
	queue := []arrival{{lock: released, group: *g, acked: "0", replica: [3]string{1: "0", 2: "0"}}, {lock: released, group: *g, acked: "0", replica: [3]string{1: "0"}}}
	for seen := map[string]bool{}; len(queue) > 0; queue = queue[1:] {
		w, key := queue[0], fmt.Sprintf("%+v", queue[0])
		if seen[key] {
			continue
		}
		seen[key] = true
		for _, n := range w.lock.Eligible.List() {
			if w.lock.MayHold(&w.group, Holder{n, w.group.Admission(n).Inc}) == Accepted && !strings.HasPrefix(w.replica[n], w.acked) {
				return key, failsOver
			}
		}
		failsOver = failsOver || w.lock.Holder.Node == 2 && w.acked == "01"
		queue = append(queue, w.successors(plant)...)
	}
	return "", failsOver
}

func TestModelOfATermThatBeginsWithAStandby(t *testing.T) {
	if violation, failsOver := exploreArrival(""); violation != "" || !failsOver {
		t.Errorf("the standby can take over: %v; an acknowledged write is lost in: %s", failsOver, violation)
	}
	for _, plant := range []string{"standby-not-compared", "survey-outlives-a-reboot", "every-grant-keeps-the-standby", "heir-does-not-wait"} {
		if violation, _ := exploreArrival(plant); violation == "" {
			t.Errorf("the model does not find %s", plant)
		}
	}
}
