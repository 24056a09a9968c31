package decide

import (
	"testing"
	"time"
)

func TestAFailedPingTravelsInHeartbeats(t *testing.T) {
	k := dataBench(t)
	k.step(Health{Service: 1, PingFails: true})
	if beat := sent[*Beat](k.pass(200*time.Millisecond, b, w))[0]; !beat.Reports[0].PingFails {
		t.Errorf("the result is not in the heartbeat: %+v", beat)
	}
	k.step(Received{From: b, Frame: &Beat{Inc: 1, Heard: []Heard{{No: a}}, Reports: []Report{{Service: 1, Unhealthy: true, PingFails: true}}}})
	if r := k.c.facts(k.c.find(1)).Reports[b]; !r.PingFails {
		t.Errorf("the report of b is %+v", r)
	}
}
