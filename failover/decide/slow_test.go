package decide

import (
	"slices"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
)

// waitingForB reports how long the oldest write has waited for b.
func waitingForB(ms int64) Replica {
	return Replica{Service: 1, Copy: cluster.Copy{Member: b, Connected: true, Good: true, WaitingMs: ms}}
}

func slowAlarms(actions []Action) (changes []string) {
	for _, x := range actions {
		if al, ok := x.(Alarm); ok && al.Code == "standby-slow" {
			changes = append(changes, map[bool]string{false: "raised", true: "cleared"}[al.Clear])
		}
	}
	return changes
}

func TestAStandbyThatIsSlowRepeatedlyRaisesOneAlarm(t *testing.T) {
	k := dataBench(t)
	var actions []Action
	for range 30 {
		actions = slices.Concat(actions, k.step(waitingForB(250)), k.step(waitingForB(0)), k.pass(300*time.Millisecond, b, w))
	}
	if got := slowAlarms(actions); !slices.Equal(got, []string{"raised"}) {
		t.Errorf("while the standby is slow three times a second: %v", got)
	}
	if got := slowAlarms(k.pass(calmStream, b, w)); !slices.Equal(got, []string{"cleared"}) {
		t.Errorf("after %v without a slow write: %v", calmStream, got)
	}
}

func TestTheSlowStandbyAlarmEndsWithTheTenure(t *testing.T) {
	k := dataBench(t)
	actions := slices.Concat(k.step(waitingForB(250)), k.step(HigherEpoch{Service: 1, Epoch: 2}), k.pass(100*time.Millisecond, b, w))
	if got := slowAlarms(actions); !slices.Equal(got, []string{"raised", "cleared"}) {
		t.Errorf("got %v", got)
	}
}
