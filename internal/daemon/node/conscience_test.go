package node

import (
	"fmt"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/raft"
)

func TestLatenessAccusesTheActiveServicesAfterACalmPeriod(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		c := &n.conscience
		note := func() string { return fmt.Sprintln(c.note()) }
		r.activate(r.host(cluster.ServiceSpec{Name: "db"}))
		r.host(cluster.ServiceSpec{Name: "standby"})
		n.onLate(500*time.Millisecond, time.Second)
		r.equal("the note after half a lease", note(), " false\n")
		n.onLate(900*time.Millisecond, time.Second)
		n.onLate(600*time.Millisecond, time.Second)
		r.contains(note(), "missed a timer by 900 ms false")
		r.equal("services to move at once", c.due(time.Now()), "map[]")
		r.equal("services to move later", c.due(time.Now().Add(accuseCalm)), "map[1:1]")
		r.equal("another tenure is moved", n.giveAway(n.ctx, 1, 2, false), false)

		c.given(time.Now())
		n.onLate(600*time.Millisecond, time.Second)
		n.onLate(600*time.Millisecond, time.Second)
		r.contains(note(), "keeps missing its timers", "true")
		r.equal("services to move during the pause", c.due(time.Now().Add(accuseCalm)), "map[]")
		n.onRaftAlarm(raft.Alarm{Kind: raft.AlarmStalled})
		r.contains(note(), "stalled")
		n.onRaftAlarm(raft.Alarm{Kind: raft.AlarmRecovered})
		r.contains(note(), "keeps missing its timers")
	})
}
