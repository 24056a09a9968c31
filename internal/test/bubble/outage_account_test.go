package bubble_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

func TestAnUpgradeDoesNotChangeWhatAnAlertReceives(t *testing.T) {
	for level, want := range map[uint64]string{4: "raised failed-over db, raised failed-over web", 5: "!failed-over"} {
		for _, finished := range []bool{false, true} {
			t.Run(fmt.Sprint("level ", level, ", finished ", finished), func(t *testing.T) {
				bubble.Run(t, func(w *bubble.World) {
					w.Level = level
					a, b, _ := startDB(w, "", scriptAlert+`service "web" { nodes = ["a", "b"] }`)
					if time.Sleep(5 * time.Second); finished {
						bubble.Do(a, api.OpUpgradeFinish, api.UpgradeRequest{})
						b.Stop()
						b.Start()
						time.Sleep(15 * time.Second)
					}
					w.Kill(a)
					time.Sleep(20 * time.Second)
					mentions(w, notifications(w, "script"), "raised node-silent a", want)
				})
			})
		}
	}
}

// A node that was off for a part of an outage must not add a second account of it.
func TestEachOutageIsInOneIncident(t *testing.T) {
	const pause = 20 * time.Second
	for name, fault := range map[string]func(w *bubble.World, a, b *bubble.Machine, fail func(int32)){
		"the failed node returns": func(w *bubble.World, a, _ *bubble.Machine, fail func(int32)) {
			w.Kill(a)
			fail(1)
			a.Start()
		},
		"the standby starts late": func(w *bubble.World, _, b *bubble.Machine, fail func(int32)) {
			w.Kill(b)
			time.Sleep(pause)
			fail(1)
			b.Start()
		},
		"the standby misses a recovery": func(w *bubble.World, _, b *bubble.Machine, fail func(int32)) {
			fail(1)
			w.Kill(b)
			fail(0)
			time.Sleep(time.Minute)
			fail(1)
			b.Start()
			time.Sleep(pause)
			if own := bubble.Do(b, api.OpIncidents, api.IncidentQuery{Service: "db", Local: true}); len(own) != 2 || own[1].Active() {
				w.Errorf("b has not ended the first outage: %+v", own)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				ping := switchablePing(w)
				a, b, _ := startDB(w, pingCheck, "")
				fail := func(status int32) { ping.Store(status); time.Sleep(pause) }
				time.Sleep(10 * time.Second)
				fault(w, a, b, fail)
				time.Sleep(pause)
				wantOneAccount(w, b, 1)
				fail(0)
				wantOneAccount(w, a, 0)
			})
		})
	}
}

// wantOneAccount compares the alarms, the incidents and the availability of db, which has the given number of open outages.
func wantOneAccount(w *bubble.World, m *bubble.Machine, open int) {
	w.Helper()
	var sum time.Duration
	down, incidents := 0, bubble.Do(m, api.OpIncidents, api.IncidentQuery{Service: "db"})
	for _, in := range incidents {
		sum, down = sum+in.LongestOutageMs.D(), down+in.Down
	}
	alarmed := slices.ContainsFunc(m.Status().Alarms, func(a api.Alarm) bool { return a.Code == alarm.Down.Code })
	history := bubble.Do(m, api.OpAvailability, api.AvailabilityQuery{}).Services[0].DownMs.D()
	if down != open || alarmed != (open > 0) || (sum-history).Abs() > 2*time.Second {
		w.Errorf("want %d open; alarm %t, %v in the history, and %v in %+v", open, alarmed, history, sum, incidents)
	}
}
