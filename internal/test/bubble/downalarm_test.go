package bubble_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

func TestTheDownAlarmOutlastsAMoveThatDoesNotHelp(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		var missingOn atomic.Value
		all, _ := startWithPage(w, "abw", &missingOn)
		a, b := all[0], all[1]
		missingOn.Store("ab")
		awaitAlarm(w, b, alarm.Down, "a had the same result")
		_, err := bubble.Try(b, api.OpSwitchover, api.MoveRequest{Service: "db"})
		mentions(w, err, "!is not running")
		awaitAlarm(w, a, alarm.Down, "b had the same result")
		if !hasAlarm(b, alarm.Down, "") {
			w.Error("b has cleared the alarm while db is down")
		}
		mentions(w, b.Status().Alarms, "restore the missing page or name on a", "!running on b")
		missingOn.Store("")
		awaitCleared(w, a, alarm.Down)
		awaitCleared(w, b, alarm.Down)
	})
}

func TestTheAdviceForAMissingPageNamesOnlyANodeThatMayHaveIt(t *testing.T) {
	for members, advice := range map[string]string{"abw": "!switchover", "abc": "hanode switchover db --to c"} {
		bubble.Run(t, func(w *bubble.World) {
			var missingOn atomic.Value
			all, _ := startWithPage(w, members, &missingOn)
			missingOn.Store("ab")
			awaitAlarm(w, all[1], alarm.Down, "a had the same result")
			mentions(w, all[1].Status().Alarms, "restore the missing page or name on b", "!service restart", advice)
			w.Kill(all[2])
			time.Sleep(10 * time.Second)
			mentions(w, all[1].Status().Alarms, "!switchover")
		})
	}
}

func TestAResetOfTheFailoverLimitIsNoRemedyForAPageThatBothNodesLack(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		var missingOn atomic.Value
		all, _ := startWithPage(w, "abw", &missingOn)
		for _, missing := range []string{"a", "b", "ab"} {
			missingOn.Store(missing)
			time.Sleep(30 * time.Second)
		}
		db := all[1].Service("db")
		if mentions(w, db.ProtectionReasons, api.ReasonHeld); db.Remedy != nil {
			w.Errorf("the remedy is %+v", db.Remedy)
		}
	})
}

func TestAResetOfTheFailoverLimitIsNoRemedyForAProgramThatStartsNowhere(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startCheckedDB(w, pageCheck+"on_failure { restarts = 0 }")
		failWhen(w, "page", func(bubble.Call) bool { return true })
		time.Sleep(40 * time.Second)
		for range 20 {
			for _, m := range []*bubble.Machine{a, b} {
				if db := m.Service("db"); db.Remedy != nil {
					w.Fatalf("the remedy on %s is %+v", m.Name, db.Remedy)
				}
			}
			time.Sleep(500 * time.Millisecond)
		}
		mentions(w, a.Service("db").ProtectionReasons, api.ReasonHeld)
	})
}
