package operations

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

func TestASiteSwitchoverTakesTheLastWriteAlong(t *testing.T) {
	scenario(t, steps{linked, shared(withVolume, withRewind)}, func(e *env) {
		expect(e, e.a, api.OpWait, api.WaitRequest{Service: "db", For: api.WaitRemoteInSync})
		e.awaitSites(e.x, "copies[x].state=follows", "copies[x].from=paris", "services[db].state=away", "!services[db].possible_loss_ms=-1")
		await(e, e.a, api.OpRewindList, archivesOfDB, "nodes[x].site=lyon", "nodes[x].state=recording")
		expect(e, e.a, api.OpVerify, api.VerifyRequest{Service: "db"}, "service=db", "!checks.findings.text~x is unreachable")
		expect(e, e.x, api.OpSiteSwitchover, api.SiteMoveRequest{Order: dryRun, Service: "db"}, "plan.risk.text=nothing")
		write("last")(e)
		expect(e, e.x, api.OpSiteSwitchover, siteMove, "text~active on x")
		e.equal("the file at lyon", read(e.x, dataFile), "last")
		expect(e, e.a, api.OpSwitchover, moveDB, refused("lyon")...)
		await(e, e.a, api.OpExplain, "db", "sentence~lyon")
		e.awaitStatus(e.x, "services[db].remote.state=in-sync")
		e.awaitSites(e.a, "copies[a].state=follows", "copies[b].state=follows")
		e.Must(e.x.WriteFile(dataFile, "from lyon"))
		expect(e, e.b, api.OpSiteFailback, api.SiteMoveRequest{All: true})
		e.awaitFile(e.a, "from lyon")
		e.awaitStatus(e.a, "services[db].site=paris", "services[db].protection=protected")
	})
}

func TestASiteFailoverSavesTheWritesThatItLoses(t *testing.T) {
	scenario(t, steps{linked, shared(withVolume), write("shared"), atLyon}, func(e *env) {
		e.Isolate(e.x)
		e.Must(e.x.WriteFile("$DIR/db/lost", "only at lyon"))
		e.awaitStatus(e.x, "services[db].remote.state=remote-unreachable", "alarms[site-silent].object=paris")
		expect(e, e.x, api.OpSiteSwitchover, siteMove, refused("paris")...)
		killLyon(e)
		e.awaitStatus(e.a, "alarms[site-lost].object=db", "services[db].remedy.command=failover", "headline.cause=site")
		request := lyonIsOff
		request.Plan = true
		expect(e, e.a, api.OpSiteFailover, request, "plan.risk.unknown=true")
		expect(e, e.a, api.OpSiteFailover, lyonIsOff, "lost.age_ms~", "!lost.age_ms=0")
		e.awaitFile(e.a, "shared")
		e.Heal()
		e.x.Start()
		e.awaitSites(e.a, "set_aside[x].service=db", "copies[x].state=follows")
		expect(e, e.a, api.OpVolume, listSets, "sets[x].files.paths~lost")
		for _, d := range expect(e, e.a, api.OpDecisions, 0, "kind=site-failover") {
			if d.Kind == "site-failover" {
				expect(e, e.a, api.OpExplain, d.ID, "decision.set_aside~x")
			}
		}
		e.awaitStatus(e.a, "services[db].protection=protected", "!alarms.code=site-lost")
	})
}

var automatic = []string{`site_failover = "automatic"`, `max_loss = "1m"`, `site_timeout = "10s"`}

func TestTheArbiterLetsTheOtherSiteTakeOver(t *testing.T) {
	scenario(t, steps{linked, arbitrated, shared(automatic...)}, func(e *env) {
		e.awaitSites(e.x, "services[db].failover=automatic", "!services[db].not_automatic~")
		expect(e, e.a, api.OpArbiterRemove, api.SiteRequest{}, refused("db")...)
		e.Partition(e.paris, []*bubble.Machine{e.x})
		time.Sleep(15 * time.Second)
		e.equal("starts while only the WAN link is down", e.sequence("start"), "db@a")
		e.Isolate(e.paris...)
		e.awaitRunning("db", "x")
		expect(e, e.x, api.OpDecisions, 0, "kind=site-failover")
		e.awaitStatus(e.a, "headline.level=crit", "headline.impact~may be running at the other site", "services[db].remedy.text~arbiter must be powered off")
		e.Heal()
		e.awaitStatus(e.a, "services[db].state=away", "services[db].site=lyon")
	})
}

func TestALostArbiterIsReported(t *testing.T) {
	scenario(t, steps{linked, arbitrated, shared(automatic...)}, func(e *env) {
		e.Kill(e.arbiter)
		e.awaitStatus(e.x, "alarms[site-manual].text~arbiter")
		e.awaitStatus(e.a, "services[db].protection=degraded", "services[db].protection_reasons=site-manual")
		e.equal("starts", e.sequence("start"), "db@a")
		e.arbiter.Start()
		e.awaitStatus(e.x, "!alarms.code=site-manual", "services[db].protection=protected")
	})
}

func TestAGroupMovesBetweenSitesAsAWhole(t *testing.T) {
	shop := running(block("db", "a b", inShop, toLyon), block("web", "b a", inShop, toLyon, `after = ["db"]`))
	scenario(t, steps{linked, shop, until("cluster.protection=protected")}, func(e *env) {
		expect(e, e.a, api.OpSiteSwitchover, api.SiteMoveRequest{Order: dryRun, Service: "shop"}, "plan.order~shop")
		expect(e, e.a, api.OpSiteSwitchover, api.SiteMoveRequest{Service: "shop"}, "text~lyon")
		e.equal("stops", e.sequence("stop"), "web@b db@a")
		e.equal("starts", e.sequence("start"), "db@a web@b db@x web@x")
		e.awaitSites(e.a, "services[db].active=x", "services[web].active=x", "services[web].group=shop")
		killLyon(e)
		expect(e, e.a, api.OpSiteFailover, api.SiteMoveRequest{All: true, VerifiedOff: []string{"lyon"}})
		e.equal("starts", e.sequence("start"), "db@a web@b db@x web@x db@a web@b")
	})
}

func TestTheOwnerOfAServiceOwnsItsSpec(t *testing.T) {
	scenario(t, steps{linked, shared()}, func(e *env) {
		shared(withCheck)(e)
		copied := await(e, e.x, api.OpSpec, 0, `text~check "ping"`).Text
		expect(e, e.x, api.OpApply, api.ApplyRequest{Text: strings.ReplaceAll(copied, "ping", "pong")}, refused("paris")...)
		expect(e, e.a, api.OpSiteRemove, api.SiteRequest{Site: "lyon"}, refused("db")...)
		e.applyWithPlan(block("db", "a b", withCheck), "plan.changes.key~lyon")
		e.awaitStatus(e.x, "!services.name=db")
		e.awaitSites(e.a, "!services.name=db")
		e.equal("starts", e.sequence("start"), "db@a")
	})
}

func TestADestroyedSiteCanBeRemoved(t *testing.T) {
	scenario(t, steps{linked, shared(withVolume), killLyon, db(withVolume)}, func(e *env) {
		request := api.SiteRequest{Order: dryRun, Site: "lyon", GoneForGood: true}
		expect(e, e.a, api.OpSiteRemove, request, "plan.risk.text~split brain for db")
		request.Plan = false
		expect(e, e.a, api.OpSiteRemove, request)
		e.awaitSites(e.a, "!services.name=db", "!links.site=lyon")
		e.awaitStatus(e.a, "services[db].protection=protected")
	})
}

func TestASiteSwitchoverIsUndoneIfTheLastWriteCannotBeSent(t *testing.T) {
	flush := []string{withVolume, `hook "flush" {`, `at = "before-stop"`, `exec = ["/bin/true", "flush"]`, "}"}
	scenario(t, steps{linked, shared(flush...)}, func(e *env) {
		e.OnProgram("flush", func(bubble.Call) (int, string) {
			e.OnProgram("flush", nil)
			e.Isolate(e.x)
			return 0, fmt.Sprint(e.a.WriteFile(dataFile, "last"))
		})
		expect(e, e.a, api.OpSiteSwitchover, siteMove, fails(api.CodeFailed, "may be missing the latest writes")...)
		e.Heal()
		e.awaitStatus(e.a, "services[db].site=paris", "services[db].protection=protected")
		e.awaitFile(e.x, "last")
		e.check("the starts", e.Calls("start"), nil, want{"!Node=x"})
	})
}

func TestABackupRestoresTheClusterWithItsServicesStopped(t *testing.T) {
	scenario(t, steps{db()}, func(e *env) {
		var backup bytes.Buffer
		e.Must(api.OpBackup.Call(e.Context(), e.a.Client, &backup))
		e.Must(os.WriteFile(e.Dir+"/backup", backup.Bytes(), 0o600))
		old := e.a.Status().Cluster.ID
		e.Kill(e.paris...)
		a, result := e.Restore("a", e.Dir+"/backup")
		e.check("the restore", result, nil, want{"stopped=db", "spec_version=1"})
		e.awaitStatus(a, "cluster.quorum=true", "!cluster.id="+old, "!members.name=b", "services[db].state=stopped")
		expect(e, a, api.OpService, api.ServiceRequest{Service: "db", Action: api.ActionStart})
		e.equal("the node", e.RunsOn("db"), "a")
	})
}

func TestASiteFailoverNamesANewerReplicaThatItCannotUse(t *testing.T) {
	scenario(t, steps{linked, shared(withVolume), write("older"), atLyon}, func(e *env) {
		e.Partition([]*bubble.Machine{e.b}, []*bubble.Machine{e.a, e.x})
		e.Must(e.x.WriteFile(dataFile, "newer"))
		e.awaitFile(e.a, "newer")
		killLyon(e)
		e.Heal()
		time.Sleep(10 * time.Second)
		bubble.Do(e.a, api.OpDrain, api.MemberRequest{Name: "a"})
		request := lyonIsOff
		request.Plan = true
		expect(e, e.a, api.OpSiteFailover, request, "plan.warnings~on a is newer than the one on b, but cannot take over: it is drained (hanode member undrain a)")
		bubble.Do(e.a, api.OpUndrain, api.MemberRequest{Name: "a"})
		expect(e, e.a, api.OpSiteFailover, request, "!plan.warnings~is newer")
		expect(e, e.a, api.OpSiteFailover, lyonIsOff)
		e.awaitFile(e.b, "newer")
	})
}
