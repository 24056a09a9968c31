package operations

import (
	"bytes"
	"os"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

func TestATokenIsValidAtOnceOnANodeWithASlowLog(t *testing.T) {
	scenario(t, steps{paris}, func(e *env) {
		e.x = e.Site("lyon", "x")[0]
		follower := e.a
		if e.a.Status().Cluster.Leader == "a" {
			follower = e.b
		}
		follower.DelayLog(100 * time.Millisecond)
		token := bubble.Do(follower, api.OpSiteInvite, api.SiteRequest{Site: "lyon"}).Token
		expect(e, e.x, api.OpSiteJoin, api.SiteRequest{Token: token}, "text~are linked")
		e.Join("c", bubble.Do(follower, api.OpTokenCreate, api.TokenRequest{Role: "node", TTLMs: hour}).Token)
	})
}

func TestTheStatusSaysHowToLinkTheSitesAfterRecover(t *testing.T) {
	scenario(t, steps{linked, shared(withVolume), replicatedToLyon}, func(e *env) {
		e.Kill(e.b, e.w)
		time.Sleep(70 * time.Second)
		bubble.Do(e.a, api.OpRecover, api.RecoverRequest{Keep: "a", VerifiedOff: []string{"b", "w"}})
		_ = e.a.AwaitExit()
		e.Isolate(e.x) // until a has dropped its credential for lyon, x could confirm the new run (T5), and db would start
		e.a.Start()
		time.Sleep(15 * time.Second)
		e.Heal()
		const relink = "run hanode site remove paris at lyon, then hanode site invite lyon at paris"
		e.awaitStatus(e.a, "services[db].remedy.text~"+relink, "alarms[site-silent].remedy~"+relink, "!services[db].note~site claim")
		bubble.Do(e.x, api.OpSiteRemove, api.SiteRequest{Site: "paris"})
		bubble.Do(e.x, api.OpSiteJoin, api.SiteRequest{Token: bubble.Do(e.a, api.OpSiteInvite, api.SiteRequest{Site: "lyon"}).Token})
		e.awaitRunning("db", "a")
		await(e, e.a, api.OpExplain, "db", "decision.lost~recovered or restored", "!decision.sentence~in sync")
	})
}

func TestTheLossAfterARestoreIsUnknown(t *testing.T) {
	scenario(t, steps{db(withVolume), write("lost")}, func(e *env) {
		var backup bytes.Buffer
		e.Must(api.OpBackup.Call(e.Context(), e.a.Client, &backup))
		e.Must(os.WriteFile(e.Dir+"/backup", backup.Bytes(), 0o600))
		e.Kill(e.paris...)
		a, _ := e.Restore("a", e.Dir+"/backup")
		e.awaitStatus(a, "alarms.code=volume")
		e.Must(os.MkdirAll(a.Path("$DIR/db"), 0o700))
		bubble.Do(a, api.OpVolume, api.VolumeRequest{Action: api.VolumeAdopt, Service: "db", Volume: "data", Dir: a.Path("$DIR/db")})
		bubble.Do(a, api.OpService, api.ServiceRequest{Service: "db", Action: api.ActionStart})
		await(e, a, api.OpExplain, "db", "decision.lost~recovered or restored", "!decision.sentence~in sync")
	})
}
