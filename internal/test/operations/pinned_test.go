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

func TestCommandsOnAGroupAreRefusedWithoutAQuorum(t *testing.T) {
	const inShop = `group = "shop"`
	scenario(t, steps{running(block("db", "a b", inShop), block("web", "a b", inShop))}, func(e *env) {
		e.Kill(e.b, e.w)
		e.awaitStatus(e.a, "cluster.quorum=false")
		began := time.Now()
		for _, action := range []string{api.ActionStop, api.ActionStart, api.ActionRestart, api.ActionClear} {
			expect(e, e.a, api.OpService, api.ServiceRequest{Service: "shop", Action: action}, needsQuorum...)
		}
		e.equal("the refusals were immediate", time.Since(began) < time.Second, true)
	})
}

func TestASiteMoveNamesTheMissingQuorumOfTheOwner(t *testing.T) {
	scenario(t, steps{linked, pinnedToB(toLyon)}, func(e *env) {
		e.Partition([]*bubble.Machine{e.a}, []*bubble.Machine{e.b})
		time.Sleep(10 * time.Second)
		expect(e, e.x, api.OpSiteSwitchover, api.SiteMoveRequest{Service: "db", To: "lyon"},
			append(fails(api.CodeNoQuorum, "paris owns the service and has no quorum"), "!error.text~recover")...)
		e.equal("db runs on", e.RunsOn("db"), "b")
	})
}
