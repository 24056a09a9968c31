package bubble_test

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

func TestTheStandbyReplacesADeadLeaderAtTheKickTime(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b, _ := startDB(w, "", "")
		leader := func() string { return bubble.Do(b, api.OpStatus, api.StatusQuery{Local: true}).Cluster.Leader }
		time.Sleep(5 * time.Second)
		if leader() != "a" {
			w.Fatalf("the first leader is %q, want a", leader())
		}
		w.Kill(a)
		normal, _ := cluster.Profile("normal")
		time.Sleep(normal.Kick + normal.Renew/2)
		if leader() != "b" {
			w.Errorf("the leader is %q, want b", leader())
		}
	})
}
