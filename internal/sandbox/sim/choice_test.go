package sim

import (
	"testing"
	"time"

	"github.com/hanode/hanode/failover/decide"
)

func TestAWitnessPrefersAStandbyThatHasNotFailed(t *testing.T) {
	for name, fault := range map[string]func(standIn){
		"verification": func(s standIn) { s.w.hosts[1].step(decide.Health{Service: 1, Ready: true, VerifyFailed: true}) },
		"start": func(s standIn) {
			s.command(s.newest().StartTest(s.newest().Compiled().Service("db"), "b", false, "db failed to start on b"))
		},
	} {
		s := newStandIn(t, "a b c d w", "w", serviceBlock("db", `nodes = ["a", "b", "c"]`+"\n"+dataBlock))
		fault(s)
		s.runFor(time.Second)
		for events, want := range map[string]string{"a dies": "c", "db fails": "c", "c dies, 3s, a dies": "b"} {
			out := mustPlay(t, s.input(), events, 3)
			if got := results(out); got != "db: failover a "+want {
				t.Errorf("%s, %s: %s", name, events, got)
			}
			if o := out.Services[0].Outcomes[0]; name == "start" && o.Unhealthy != (want == "b") {
				t.Errorf("%s: wrong warning in %+v", events, o)
			}
		}
	}
}
