package decide

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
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

func TestAFailedReplicaIsNotExcusedAsAFailedPing(t *testing.T) {
	k := newBench(t, b)
	k.step(Health{Service: 1, Standby: true, Unhealthy: true, PingFails: true})
	v := k.c.find(1)
	if r := k.c.ownReport(v); !r.PingFails {
		t.Fatalf("with a good replica, the report is %+v", r)
	}
	var failed replica
	failed.Failed = "disk full"
	v.data.replicas = map[cluster.MemberNo]replica{b: failed}
	if r := k.c.ownReport(v); r.PingFails || !r.Unhealthy {
		t.Errorf("with a failed replica, the report is %+v", r)
	}
}
