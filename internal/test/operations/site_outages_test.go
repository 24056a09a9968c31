package operations

import (
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

func TestAClaimThatCannotStartTheServiceSaysSo(t *testing.T) {
	scenario(t, steps{linked, shared(withVolume), replicatedToLyon, killB}, func(e *env) {
		time.Sleep(10 * time.Second)
		write("only on a")(e)
		e.Kill(e.a, e.w, e.x)
		e.b.Start()
		e.w.Start()
		const notEnough = "the claim alone will not start it"
		e.awaitStatus(e.b, "services[db].remedy.text~"+notEnough)
		expect(e, e.b, api.OpSiteClaim, api.SiteMoveRequest{Order: dryRun, Service: "db"}, "plan.warnings~"+notEnough)
		expect(e, e.b, api.OpSiteClaim, lyonIsOff, "error.code=failed", "error.text~hanode status db", "!error.text~switchover")
		e.followStatus(e.b, "hanode force db --to b --accept-loss --i-have-verified-off=a")
		e.awaitRunning("db", "b")
		await(e, e.b, api.OpIncidents, api.IncidentQuery{Full: true}, "timeline.text~declared that site lyon is powered off", "timeline.text~forced")
	})
}

func TestASiteRecordsItsOwnPowerLoss(t *testing.T) {
	restart := func(e *env) []api.Incident {
		time.Sleep(10 * time.Second)
		for _, m := range e.paris {
			m.Start()
		}
		settled(e)
		time.Sleep(5 * time.Second)
		return bubble.Do(e.a, api.OpIncidents, api.IncidentQuery{})
	}
	scenario(t, steps{db(withVolume)}, func(e *env) {
		time.Sleep(5 * time.Second)
		e.Kill(e.paris...)
		all := restart(e)
		e.equal("incidents", len(all), 1)
		e.check("the incident", all, nil, want{"title~All nodes", "affected=1", "down=0", "longest_outage_ms=-1", "lost~Data lost"})

		e.b.Stop()
		e.a.Stop()
		e.w.Stop()
		all = restart(e)
		e.check("the incidents after a shutdown", all[:len(all)-1], nil, want{"!title~All nodes"})
		e.Kill(e.b)
		e.b.Start()
		time.Sleep(5 * time.Second)
		e.Kill(e.a)
		e.a.Start()
		settled(e)
		all = bubble.Do(e.a, api.OpIncidents, api.IncidentQuery{})
		e.check("the incidents after two crashes", all[:len(all)-1], nil, want{"!title~All nodes"})
	})
}

func TestASiteSwitchoverIsNotRecommendedWhileTheSpecsDiffer(t *testing.T) {
	scenario(t, steps{linked, shared(withVolume), replicatedToLyon}, func(e *env) {
		e.Isolate(e.x)
		e.x.Apply(e.Spec(header + block("other", "x", withVIP)))
		db(withVolume, withVIP, toLyon)(e)
		e.damage(func() { write("newest")(e) }, e.a, e.b)
		e.Heal()
		e.awaitStatus(e.a, "alarms[site-spec].object=db", "services[db].note~latest spec", "!services[db].remedy.command=switchover")
		bubble.Do(e.x, api.OpApply, api.ApplyRequest{Text: header, Remove: []string{"other"}})
		e.awaitStatus(e.a, "!alarms.code=site-spec")
		e.followStatus(e.a, "hanode site switchover db --to lyon --accept-loss")
	})
}

func TestASiteThatLostItsServiceWhileItWasOffRecordsThat(t *testing.T) {
	scenario(t, steps{linked, shared(withVolume), atLyon}, func(e *env) {
		time.Sleep(5 * time.Second)
		killLyon(e)
		expect(e, e.a, api.OpSiteFailover, lyonIsOff)
		e.x.Start()
		await(e, e.x, api.OpIncidents, api.IncidentQuery{Full: true}, "title~All nodes", "timeline.text~learned that db was taken over by site paris", "!down=1",
			"timeline.text~Site paris reported", "!services.note~not reported")
	})
}

func TestTheLastActiveNodeComesBeforeALossySwitchover(t *testing.T) {
	scenario(t, steps{linked, shared(withVolume), killB}, func(e *env) {
		time.Sleep(10 * time.Second)
		replicatedToLyon(e)
		e.Kill(e.a)
		e.b.Start()
		e.awaitStatus(e.b, "services[db].remedy.command=--accept-loss", "services[db].remedy.text~First try to start a")
	})
}

func TestARestartAfterTheCrashOfAnotherNodeIsNoPowerLossOfAll(t *testing.T) {
	scenario(t, steps{db()}, func(e *env) {
		time.Sleep(5 * time.Second)
		e.Kill(e.b)
		e.b.Start()
		time.Sleep(10 * time.Second)
		bubble.Do(e.a, api.OpDrain, api.MemberRequest{Name: "a"})
		e.a.Stop()
		e.a.Start()
		time.Sleep(5 * time.Second)
		expect(e, e.b, api.OpIncidents, api.IncidentQuery{Local: true}, "!title~All nodes")
	})
}

func TestASiteSwitchoverDoesNotWaitForAHeldReplica(t *testing.T) {
	scenario(t, steps{linked, shared(withVolume), replicatedToLyon}, func(e *env) {
		e.damage(func() { write("newest")(e) }, e.a, e.b)
		time.Sleep(15 * time.Second)
		e.followStatus(e.a, "hanode site switchover db --to lyon --accept-loss")
		e.awaitStatus(e.a, "alarms.code=replica-held")
		time.Sleep(5 * time.Second)
		_, err := e.runCommand(e.x, api.OpSiteSwitchover.Command(siteMove)) // its deadline is shorter than the wait for a stalled resync
		e.check("the switchover back", nil, err, refused("no node at paris can take over"))
	})
}
