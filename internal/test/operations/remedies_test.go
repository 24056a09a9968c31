package operations

import (
	"bytes"
	"os"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

// followStatus waits until the status of db on a node recommends a command, and runs it.
func (e *env) followStatus(on *bubble.Machine, line string) {
	e.Helper()
	time.Sleep(walkSettle)
	v := on.Service("db")
	if v.Remedy == nil || v.Remedy.Line() != line {
		e.Fatalf("%s recommends %+v, want %s (%s)", on.Name, v.Remedy, line, v.Note)
	}
	e.Must(e.follow(on, v.Remedy))
}

func replicatedToLyon(e *env) {
	write("kept")(e)
	e.awaitFile(e.x, "kept")
}

func TestARefusalOffersOnlyWhatWouldBeAccepted(t *testing.T) {
	scenario(t, steps{db()}, func(e *env) {
		removeA := api.MemberRequest{Order: dryRun, Name: "a"}
		expect(e, e.a, api.OpMemberRemove, removeA, "error.code=refused", "error.text~hanode member drain a")
		bubble.Do(e.a, api.OpDrain, api.MemberRequest{Name: "b"})
		expect(e, e.a, api.OpMemberRemove, removeA, "error.code=refused", "!error.text~drain")

		e.Kill(e.b, e.w)
		time.Sleep(walkSettle)
		expect(e, e.a, api.OpMemberRemove, removeA, "error.code=no-quorum", "!error.text~recover")
		e.awaitStatus(e.a, "alarms.code=node-silent", "!alarms.remedy~member replace")
		time.Sleep(70 * time.Second)
		expect(e, e.a, api.OpRecover, api.RecoverRequest{Order: dryRun, Keep: "a"})
		_, err := bubble.Try(e.a, api.OpMemberRemove, removeA)
		if len(api.AsError(err).Remedies) != 1 {
			e.Fatal(err)
		}
		e.Must(e.follow(e.a, &api.AsError(err).Remedies[0]))
		e.awaitRunning("db", "a")
	})
}

func TestTheRemedyUndrainsTheOnlyNodeThatCanTakeOver(t *testing.T) {
	scenario(t, steps{linked, shared(withVolume), replicatedToLyon}, func(e *env) {
		bubble.Do(e.x, api.OpDrain, api.MemberRequest{Name: "x"})
		e.Kill(e.paris...)
		e.followStatus(e.x, "hanode member undrain x")
		e.followStatus(e.x, "hanode site failover db --i-have-verified-off=paris")
		e.awaitRunning("db", "x")
	})
}

func TestTheRemedyPrefersAnIntactRemoteReplica(t *testing.T) {
	scenario(t, steps{linked, shared(withVolume), replicatedToLyon}, func(e *env) {
		e.Isolate(e.x)
		write("newer")(e)
		e.damage(func() { write("newest")(e) }, e.a, e.b)
		time.Sleep(walkSettle)
		e.Heal()
		e.followStatus(e.a, "hanode site switchover db --to lyon --accept-loss")
		e.awaitRunning("db", "x")
		e.awaitFile(e.x, "kept")
		for _, m := range []*bubble.Machine{e.a, e.x} {
			await(e, m, api.OpIncidents, api.IncidentQuery{Full: true}, "services[db].note~accepted that x may be missing", "lost~Data lost", "!down=1", "!actions~hanode failback")
		}
	})
}

func TestAServiceThatARestoredSiteDoesNotKnowHasARemedy(t *testing.T) {
	scenario(t, steps{linked}, func(e *env) {
		var backup bytes.Buffer
		e.Must(api.OpBackup.Call(e.Context(), e.a.Client, &backup))
		e.Must(os.WriteFile(e.Dir+"/backup", backup.Bytes(), 0o600))
		shared(withVolume)(e)
		replicatedToLyon(e)
		e.Kill(e.paris...)
		e.a, _ = e.Restore("a", e.Dir+"/backup")
		time.Sleep(walkSettle)
		bubble.Do(e.x, api.OpSiteRemove, api.SiteRequest{Site: "paris"})
		bubble.Do(e.a, api.OpSiteJoin, api.SiteRequest{Token: bubble.Do(e.x, api.OpSiteInvite, api.SiteRequest{Site: "paris", TTLMs: hour}).Token})
		e.awaitSites(e.x, "services[db].remedy.text~no longer knows db")
		expect(e, e.x, api.OpSiteFailover, siteMove, refused("no longer knows db")...)
		e.awaitStatus(e.x, "alarms[site-lost].remedy~hanode status db")
		e.followStatus(e.x, "hanode site failover db --i-have-verified-off=paris")
		e.a.Start()
		time.Sleep(walkSettle)
		e.awaitFile(e.x, "kept")
		e.awaitRunning("db", "x")
	})
}

func TestTheStatusSaysWhatToDoWhenAllDisksAreLost(t *testing.T) {
	scenario(t, steps{db(withVolume), write("lost")}, func(e *env) {
		e.Kill(e.a, e.b)
		for _, m := range []*bubble.Machine{e.a, e.b} {
			e.Must(os.RemoveAll(m.Path("$DIR/.hanode-db")))
			m.Start()
		}
		time.Sleep(walkSettle)
		e.awaitStatus(e.b, "services[db].note~unpack a backup", "!services[db].remedy.command~")
	})
}

func TestADrainOffersToResumeAPausedService(t *testing.T) {
	scenario(t, steps{db(), do(api.OpPause, api.PauseRequest{Service: "db"})}, func(e *env) {
		drainA := api.MemberRequest{Name: "a"}
		expect(e, e.a, api.OpDrain, drainA, refused("hanode resume db")...)
		expect(e, e.a, api.OpService, api.ServiceRequest{Action: api.ActionAvoid, Service: "db", Node: "a"}, refused("hanode resume db")...)
		bubble.Do(e.a, api.OpResume, api.PauseRequest{Service: "db"})
		expect(e, e.a, api.OpDrain, drainA)
	})
}

func TestForceIsNotRecommendedIfItWouldCostTheQuorum(t *testing.T) {
	scenario(t, steps{standbyOnA, disconnectA}, func(e *env) {
		e.Must(e.b.WriteFile(dataFile, "only on b"))
		killB(e)
		connectA(e)
		e.Must(os.RemoveAll(e.b.Path("$DIR/.hanode-db")))
		e.b.Start()
		time.Sleep(walkSettle)
		e.Kill(e.w)
		e.awaitStatus(e.a, "cluster.quorum=true", "services[db].note~no quorum without it", "!services[db].remedy.command~")
		e.w.Start()
		e.followStatus(e.a, "hanode force db --to a --accept-loss --i-have-verified-off=b")
		e.awaitRunning("db", "a")
	})
}

func TestANodeIsReplacedWhileTheOtherSiteIsDown(t *testing.T) {
	scenario(t, steps{linked, shared(withVolume), replicatedToLyon, killLyon, killB}, func(e *env) {
		time.Sleep(walkSettle)
		e.b = e.Join("b", bubble.Do(e.a, api.OpMemberReplace, api.MemberRequest{Name: "b"}).Token.Token)
		e.x.Start()
		time.Sleep(walkSettle)
		e.awaitStatus(e.b, "!alarms.code=site-silent", "services[db].protection=protected")
		await(e, e.b, api.OpSiteStatus, api.SiteQuery{}, "links.state=connected")
	})
}

// The other site registers a replaced node only once, so a node that cannot store its certificate needs an operator.
func TestAReplacedNodeThatIsNotLinkedNamesTheRemedy(t *testing.T) {
	scenario(t, steps{linked, shared(withVolume), replicatedToLyon, killLyon, killB}, func(e *env) {
		time.Sleep(walkSettle)
		e.b = e.Join("b", bubble.Do(e.a, api.OpMemberReplace, api.MemberRequest{Name: "b"}).Token.Token)
		obstacle := e.b.StateDir + "/sites"
		e.Must(os.WriteFile(obstacle, nil, 0o600))
		e.x.Start()
		unlink := api.OpSiteRemove.Command(api.SiteRequest{Site: "paris", Name: "b"})
		time.Sleep(walkSettle)
		e.awaitStatus(e.a, "alarms[site-silent].remedy~"+unlink.String())
		e.Must(os.Remove(obstacle))
		e.Must(e.follow(e.x, unlink.On("", "", "")))
		e.awaitStatus(e.b, "!alarms.code=site-silent", "services[db].protection=protected")
	})
}

func TestAPlanIsRefusedWhereItsCommandWouldFail(t *testing.T) {
	scenario(t, steps{db(), thirdNode}, func(e *env) {
		e.Partition([]*bubble.Machine{e.a}, []*bubble.Machine{e.b})
		time.Sleep(walkSettle)
		expect(e, e.b, api.OpSwitchover, api.MoveRequest{Order: dryRun, Service: "db"}, refused("run the command on a")...)
		expect(e, e.c, api.OpSwitchover, api.MoveRequest{Order: dryRun, Service: "db"}, refused("no other node")...)
	})
}

func TestTheLossIsUnknownAfterRecoverAndASiteClaim(t *testing.T) {
	scenario(t, steps{linked, shared(withVolume), replicatedToLyon}, func(e *env) {
		e.Kill(e.b, e.w, e.x)
		time.Sleep(70 * time.Second)
		e.Must(e.follow(e.a, api.OpRecover.Command(api.RecoverRequest{Keep: "a", VerifiedOff: []string{"b", "w"}}).On("", "", "")))
		e.followStatus(e.a, "hanode site claim db --i-have-verified-off=lyon")
		st := e.a.State()
		e.check("the start", st.Decision(st.ServiceByName("db").LastMove), nil, []string{"Lost~recovered or restored"})
	})
}
