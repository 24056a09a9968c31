package operations

import (
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

// pinnedToB runs db on b, and powers the witness off.
func pinnedToB(lines ...string) step {
	return func(e *env) {
		running(block("db", "b a", lines...))(e)
		e.awaitStatus(e.a, "services[db].protection=protected")
		e.Kill(e.w)
		e.Until("db is pinned", func() bool {
			return e.a.State().ServiceByName("db").Lock.Sticky && e.b.State().ServiceByName("db").Lock.Sticky
		})
	}
}

func TestASwitchoverWithoutTheWitnessRisksNothing(t *testing.T) {
	scenario(t, steps{pinnedToB(withVolume)}, func(e *env) {
		e.Must(e.b.WriteFile(dataFile, "acknowledged"))
		plan := bubble.Do(e.a, api.OpSwitchover, api.MoveRequest{Order: api.Order{Plan: true}, Service: "db"}).Plan
		e.equal(plan.Risk.Text, plan.Risk.None(), true)
		bubble.Do(e.a, api.OpSwitchover, api.MoveRequest{Service: "db"})
		e.equal("content on a", read(e.a, dataFile), "acknowledged")
	})
}

func TestTheSecondSiteBelievesAnActiveNodeWithoutQuorum(t *testing.T) {
	scenario(t, steps{linked, pinnedToB(toLyon)}, func(e *env) {
		e.Partition([]*bubble.Machine{e.a}, []*bubble.Machine{e.b})
		time.Sleep(10 * time.Second)
		e.equal("db runs on", e.RunsOn("db"), "b")
		e.awaitSites(e.x, "services[db].serving.node=b", "services[db].serving.state=active")
		e.awaitStatus(e.x, "services[db].protection=degraded")
	})
}
