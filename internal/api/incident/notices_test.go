package incident

import (
	"testing"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
)

func TestAllAlarmsAboutOneServiceAreSent(t *testing.T) {
	w := newWorld(t, "b", 1)
	w.nodeDies()
	equal(t, "notifications", w.codes(), "node-silent failed-over")
}

func TestEachCodeIsSentOnceUnlessTheIncidentIsAcknowledged(t *testing.T) {
	for acked, want := range map[bool]string{false: "node-silent failed-over", true: "node-silent"} {
		w := newWorld(t, "b", 200)
		w.nodeDies()
		w.pass(4 * time.Minute)
		equal(t, "at first", w.codes(), "node-silent")
		if acked {
			w.ack(w.only())
		}
		w.pass(time.Hour)
		equal(t, "after an hour", w.codes(), want)
	}
}

func TestServicesThatStayDownAreSentAsDownAtOnce(t *testing.T) {
	for n, want := range map[int]string{2: "down down", 200: "down"} {
		w := newWorld(t, "b", n)
		w.lose("a")
		w.each(func(v *api.Service) { w.raise(alarm.Down, v.Name) })
		w.pass(2 * time.Second)
		equal(t, "at once", w.codes(), want)
		contains(t, w.sent[0].Text, "a is unreachable.", "services are still down.")
		w.raise(alarm.NodeSilent, "a")
		w.pass(time.Minute)
		equal(t, "after a minute", w.codes(), want)
	}
}

func TestACriticalAlarmWaitsOnlyBrieflyForFailoversInProgress(t *testing.T) {
	w := newWorld(t, "b", 20)
	w.lose("a")
	w.raise(alarm.Down, "s20")
	for i, want := range []string{"", "down"} {
		w.move(&w.status.Services[i], NodeLost, "b", time.Second)
		w.pass(2 * time.Second)
		equal(t, "notifications", w.codes(), want)
	}
}

func TestManyServicesThatRecoverInTurnAreNotSentInTurn(t *testing.T) {
	w := newWorld(t, "b", 20)
	w.lose("a")
	w.each(func(v *api.Service) { w.raise(alarm.Down, v.Name) })
	for range 4 {
		w.pass(2 * time.Second)
		w.alarms = w.alarms[min(6, len(w.alarms)-1):]
	}
	equal(t, "during the recovery", w.codes(), "down")
	w.pass(20 * time.Second)
	equal(t, "the service that stays down", w.sent[len(w.sent)-1].Key, Key{"down", "s20"})
}

func TestOnlyOneSurvivorAnnouncesADeadNode(t *testing.T) {
	for self, want := range map[string]string{"b": "node-silent", "c": ""} {
		w := newWorld(t, self, 200)
		w.status.Members = append(w.status.Members, api.Member{Name: "c", NodeID: "c", Role: "node", State: api.MemberUp, Version: "1"})
		w.nodeDies()
		w.pass(time.Minute)
		equal(t, "sent by "+self, w.codes(), want)
		w.pass(10 * time.Minute) // nobody has reacted, so b may be unable to send
		contains(t, w.codes(), "node-silent", "failed-over")
	}
}
