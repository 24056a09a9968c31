package operations

import (
	"os"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

func TestASecondSiteWithOneNodeIsDegradedOnlyWhileItRunsAService(t *testing.T) {
	scenario(t, steps{linked, shared(withVolume), replicatedToLyon}, func(e *env) {
		e.awaitStatus(e.x, "cluster.protection=protected", "!headline.cause=degraded")
		atLyon(e)
		e.awaitStatus(e.x, "cluster.protection=degraded", "headline.title~too few voters")
		e.awaitStatus(e.a, "headline.title~A node failure at the other site could stop db")
	})
}

func TestTheOwnerHasAnAlarmIfOnlyTheSecondSiteLosesTheArbiter(t *testing.T) {
	scenario(t, steps{linked, arbitrated, shared(automatic...)}, func(e *env) {
		await(e, e.a, api.OpSiteStatus, api.SiteQuery{}, "services[db].failover=automatic")
		e.Partition([]*bubble.Machine{e.x}, []*bubble.Machine{e.arbiter})
		time.Sleep(15 * time.Second)
		expect(e, e.a, api.OpStatus, api.StatusQuery{}, "cluster.protection=degraded")
		e.awaitStatus(e.a, "alarms[site-manual].text~unreachable from x")
		e.Heal()
		e.awaitStatus(e.a, "!alarms.code=site-manual", "cluster.protection=protected")
	})
}

func TestTheOwnerHasAnAlarmIfTheSecondSiteIsNotReady(t *testing.T) {
	scenario(t, steps{linked}, func(e *env) {
		program := e.Dir + "/helper"
		install := func() { e.Must(os.Symlink("/bin/true", program)) }
		install()
		running(block("db", "a", toLyon, `process "helper" { start = ["`+program+`"] }`))(e)
		e.awaitStatus(e.a, "services[db].remote.state=in-sync")
		e.Must(os.Remove(program))
		time.Sleep(15 * time.Second)
		expect(e, e.a, api.OpStatus, api.StatusQuery{}, "alarms[not-ready].text~x at lyon")
		install()
		e.awaitStatus(e.a, "!alarms.code=not-ready")
		bubble.Do(e.x, api.OpDrain, api.MemberRequest{Name: "x"})
		time.Sleep(15 * time.Second)
		expect(e, e.a, api.OpStatus, api.StatusQuery{}, "!alarms.code=not-ready")
	})
}
