package decide

import (
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
)

// The service is stopped while a failback waits for a frame from its target.
func TestAFailbackWaitsAtMostTheKickTimeForItsTarget(t *testing.T) {
	for _, target := range []string{"reachable", "failed", "reachable by the witness"} {
		k := serve(t)
		l := &k.c.st.Services[0].Lock
		l.Data, l.InSync, l.Boots = true, cluster.SetOf(a, b), []lock.MemberBoot{{Node: a}, {Node: b}}
		k.ready()
		began := k.now
		k.c.moveAway(k.c.svcs[0], &Order{Service: 1, to: b, To: "b", What: "failback", By: "policy"})
		acts := k.step(Drained{Service: 1, Epoch: 1})
		for find[Close](acts) == nil && find[Restore](acts) == nil && k.now < began+10000*ms {
			k.now += 10 * ms
			switch target {
			case "reachable":
				k.ready()
			case "reachable by the witness":
				k.hear(w, &Beat{Inc: 1, Heard: []Heard{{No: a}, {No: b}}})
			}
			acts = append(k.ack(w, 1), k.step(Tick{})...)
		}
		if waited := k.now.Sub(began); waited == 0 || waited > k.c.timing.Kick || (find[Close](acts) != nil) != (target == "reachable") {
			t.Errorf("target %s: after %v: %+v", target, waited, acts)
		}
	}
}
