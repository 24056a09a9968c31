package operations

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

const withAsyncVolume = "volume \"data\" {\npath = \"$DIR/db\"\nmode = \"async\"\n}"

func TestARefusedMoveGivesTheReasonForEachNode(t *testing.T) {
	scenario(t, steps{paris, thirdNode, running(block("db", "a b c", withVolume)), do(api.OpDrain, api.MemberRequest{Name: "c"}), killB, write("new")}, func(e *env) {
		time.Sleep(walkSettle)
		reasons := func(more string) want {
			return refused("b is unreachable", "c is drained", "hanode wait db --for in-sync", "hanode member undrain c", more)
		}
		expect(e, e.a, api.OpSwitchover, api.MoveRequest{Service: "db"}, reasons("switchover of db refused")...)
		expect(e, e.c, api.OpFailover, api.MoveRequest{Service: "db"}, reasons("failover of db refused")...)
		expect(e, e.a, api.OpDrain, api.MemberRequest{Name: "a"}, reasons("undrain c. To stop db instead, run hanode member drain a --allow-down")...)
	})
}

func TestAnAsynchronousReplicaIsExplainedOnEveryNode(t *testing.T) {
	scenario(t, steps{paris}, func(e *env) {
		e.a.Apply(e.Spec(header + block("db", "a b", withAsyncVolume)))
		time.Sleep(walkSettle)
		for _, m := range []*bubble.Machine{e.a, e.b} {
			expect(e, m, api.OpStatus, api.StatusQuery{}, "services[db].standby_state=behind", "headline.title~asynchronous")
			expect(e, m, api.OpDrain, api.MemberRequest{Name: "a"}, refused("mode async")...)
			if text := encode(bubble.Do(m, api.OpExplain, "db")); strings.Contains(text, "catching up") {
				e.Error(text)
			}
		}
	})
}

func TestStartingTheOldNodeComesBeforeALossyFailover(t *testing.T) {
	spec := strings.Replace(block("db", "b a", manual), `{ start = ["/bin/true"] }`, "{\nstart = [\"/bin/true\"]\nstandby = \"hot\"\npromote = [\"/bin/true\"]\n}", 1)
	scenario(t, steps{running(spec), killB}, func(e *env) {
		time.Sleep(walkSettle)
		expect(e, e.a, api.OpStatus, api.StatusQuery{}, "services[db].remedy.text~First try to start b", "alarms[down].remedy~try to start b")
		e.b.Start()
		e.awaitStatus(e.a, "services[db].active=b", "services[db].state=active")
	})
}

func TestTheRiskOfGivingUpAnUnexaminedReplicaIsUnknown(t *testing.T) {
	unknown := want{"plan.risk.verdict=unknown", "plan.risk.text~could not be checked", "!plan.discard=db"}
	scenario(t, steps{linked, shared(withVolume), replicatedToLyon, killLyon, killB}, func(e *env) {
		time.Sleep(walkSettle)
		expect(e, e.a, api.OpSiteRemove, api.SiteRequest{Order: dryRun, Site: "lyon"}, unknown...)
		expect(e, e.a, api.OpMemberRemove, api.MemberRequest{Order: dryRun, Name: "b"}, unknown...)
		expect(e, e.a, api.OpMemberReplace, api.MemberRequest{Order: dryRun, Name: "b"}, unknown...)
	})
	scenario(t, steps{running(block("db", "b a", withVolume, manual)), killB}, func(e *env) {
		expect(e, e.a, api.OpFailover, api.MoveRequest{Order: dryRun, Service: "db"}, "plan.risk.verdict=nothing", "!plan.risk.text~could not")
	})
}

func TestARefusedJoinOffersToUnlinkOnlyIfThatIsAccepted(t *testing.T) {
	scenario(t, steps{linked}, func(e *env) {
		join := api.SiteRequest{Token: bubble.Do(e.a, api.OpSiteInvite, api.SiteRequest{Site: "lyon", TTLMs: hour}).Token}
		expect(e, e.x, api.OpSiteJoin, join, refused("already linked", "hanode site remove paris")...)
		shared(withVolume)(e)
		expect(e, e.x, api.OpSiteJoin, join, "error.code=refused", "!error.text~site remove")
	})
}

func TestARefusedRemovalOffersToConfirmFencing(t *testing.T) {
	scenario(t, steps{fenced, func(e *env) { e.failOn("a", fenceAgent, "ERROR: no route") }, killB, until("alarms.code=fence-failed")}, func(e *env) {
		_, err := bubble.Try(e.a, api.OpMemberRemove, api.MemberRequest{Name: "b"})
		if err == nil || len(api.AsError(err).Remedies) != 1 {
			e.Fatal(err)
		}
		e.Must(e.follow(e.a, &api.AsError(err).Remedies[0]))
		e.awaitRunning("db", "a")
	})
}

func TestARefusedSiteRemovalOffersAClaim(t *testing.T) {
	scenario(t, steps{linked, shared(withVolume), killLyon, db(withVolume)}, func(e *env) {
		e.Kill(e.paris...)
		for _, m := range e.paris {
			m.Start()
		}
		time.Sleep(walkSettle)
		remove := api.SiteRequest{Order: api.Order{Discard: []string{"db"}}, Site: "lyon", GoneForGood: true}
		expect(e, e.a, api.OpSiteRemove, remove, refused("hanode site claim db --plan")...)
	})
}

func TestAPendingChangeFromAsyncAsksForAStopAndStart(t *testing.T) {
	scenario(t, steps{paris}, func(e *env) {
		for _, volume := range []string{withAsyncVolume, withVolume} {
			e.a.Apply(e.Spec(header + block("db", "a b", volume)))
			time.Sleep(walkSettle)
		}
		restart := append(refused("still in mode async", "hanode service stop db"), "!error.text~wait until", "!error.text~apply mode")
		for _, m := range []*bubble.Machine{e.a, e.b} {
			expect(e, m, api.OpSwitchover, api.MoveRequest{Order: dryRun, Service: "db"}, restart...)
			expect(e, m, api.OpFailover, api.MoveRequest{Service: "db"}, restart...)
			expect(e, m, api.OpDrain, api.MemberRequest{Name: "a"}, restart...)
			expect(e, m, api.OpStatus, api.StatusQuery{}, "headline.title~asynchronous")
		}
		for _, action := range []string{api.ActionStop, api.ActionStart} {
			bubble.Do(e.a, api.OpService, api.ServiceRequest{Action: action, Service: "db"})
		}
		settled(e)
		bubble.Do(e.a, api.OpSwitchover, api.MoveRequest{Service: "db"})
	})
}
