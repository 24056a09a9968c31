package operations

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

var ownIncidents = api.IncidentQuery{Local: true, Full: true}

func TestIncidentOfARestartThatMayLoseData(t *testing.T) {
	hot := strings.Replace(block("db", "a b", withCheck), `{ start = ["/bin/true"] }`, "{\nstart = [\"/bin/true\"]\nstandby = \"hot\"\npromote = [\"/bin/true\"]\n}", 1)
	recorded := want{"title=db failed on a.", "lost~unknown, because the service was restarted in place", "services.lost~standby may have copied",
		"actions~restarts = 0", "!summary~times", "!summary~failed over", "!down=1", "acked_by="}
	t.Run("crash", func(t *testing.T) {
		scenario(t, steps{running(hot, block("web", "a b"))}, func(e *env) {
			e.a.Crash("web")
			bubble.Do(e.a, api.OpService, api.ServiceRequest{Action: "restart", Service: "db"})
			time.Sleep(15 * time.Second)
			answers(e, e.a, api.OpIncidents, ownIncidents, "!title~failed")
			e.a.Crash("db")
			time.Sleep(10 * time.Second)
			answers(e, e.a, api.OpIncidents, ownIncidents, recorded...)
			answers(e, e.b, api.OpIncidents, ownIncidents, recorded...)
			bubble.Do(e.a, api.OpAckIncident, api.IncidentAckRequest{})
			time.Sleep(5 * time.Second)
			e.a.Crash("db") // too soon for another event in the log
			time.Sleep(10 * time.Second)
			answers(e, e.b, api.OpIncident, "", recorded...)
		})
	})
	t.Run("failed check", func(t *testing.T) {
		scenario(t, steps{running(hot)}, func(e *env) {
			time.Sleep(10 * time.Second)
			var status atomic.Int32
			status.Store(1)
			e.OnProgram("ping", func(bubble.Call) (int, string) { return int(status.Load()), "" })
			e.Until("db is restarted", func() bool { return len(e.Calls("start")) > 1 })
			status.Store(0)
			time.Sleep(10 * time.Second)
			answers(e, e.b, api.OpIncident, "", recorded...)
		})
	})
}

func TestIncidentOfAServiceThatWasDownBeforeItsSiteWasLost(t *testing.T) {
	takeOver := func(e *env, failed time.Time) (in *api.Incident, missed time.Duration) {
		time.Sleep(25 * time.Second)
		e.Kill(e.b, e.w)
		e.awaitStatus(e.x, "cluster.unreachable_sites.name=paris")
		request := lyonIsOff
		request.VerifiedOff = []string{"paris"}
		bubble.Do(e.x, api.OpSiteFailover, request)
		outage := time.Since(failed)
		time.Sleep(6 * time.Second)
		in = bubble.Do(e.x, api.OpIncident, "")
		e.check("the incident", in, nil, want{"timeline.text~Site paris reported that db is down"})
		return in, outage - in.LongestOutageMs.D()
	}
	t.Run("a node saw the failure", func(t *testing.T) {
		scenario(t, steps{linked, shared(withVolume), replicatedToLyon, do(api.OpDrain, api.MemberRequest{Name: "b"})}, func(e *env) {
			time.Sleep(10 * time.Second)
			e.Kill(e.a)
			in, missed := takeOver(e, time.Now())
			e.check("the incident", in, nil, want{"!longest_outage_bound=lower", "timeline.text~db stopped serving clients at site paris"})
			e.equal("uncounted time", missed.Truncate(1500*time.Millisecond), time.Duration(0))
		})
	})
	t.Run("no node saw it", func(t *testing.T) {
		scenario(t, steps{linked, shared(withVolume), killB}, func(e *env) {
			time.Sleep(10 * time.Second)
			replicatedToLyon(e)
			e.Kill(e.a)
			failed := time.Now()
			time.Sleep(2 * time.Second)
			e.b.Start()
			in, missed := takeOver(e, failed)
			e.check("the incident", in, nil, want{"longest_outage_bound=lower", "services.outage_bound=lower", "summary~at least"})
			if missed < 0 || missed > 8*time.Second {
				e.Errorf("%v of the outage were not counted", missed)
			}

			e.b.Start()
			e.w.Start()
			time.Sleep(30 * time.Second)
			bubble.Do(e.x, api.OpSiteFailback, api.SiteMoveRequest{Service: "db"})
			time.Sleep(5 * time.Second)
			answers(e, e.b, api.OpIncidents, ownIncidents, "lost~site lyon took over", "!summary~failed over", "!services.note~no node was active")
		})
	})
}

func TestIncidentOmitsUnrelatedOperations(t *testing.T) {
	web, other := block("web", "b"), block("other", "b")
	drain := func(node string) step { return do(api.OpDrain, api.MemberRequest{Name: node}) }
	scenario(t, steps{paris, thirdNode, running(web, other), drain("a"), do(api.OpUndrain, api.MemberRequest{Name: "a"}),
		do(api.OpApply, api.ApplyRequest{Text: header + web, Remove: []string{"other"}}), running(web, block("db", "a b")), drain("c")}, func(e *env) {
		time.Sleep(10 * time.Second)
		e.a.Break("db")
		time.Sleep(10 * time.Second)
		answers(e, e.b, api.OpIncident, "", "timeline.text~spec version 3", "!timeline.text~spec version 2", "!timeline.text~spec version 1",
			"!timeline.text~drained", "!timeline.text~joined", "!summary~drained")
	})
}

func TestAPastLossIsJudgedByTheSpecOfItsTime(t *testing.T) {
	scenario(t, steps{db(withVolume)}, func(e *env) {
		bubble.Do(e.a, api.OpSwitchover, api.MoveRequest{Service: "db"})
		move := e.a.Service("db").LastMove.Decision
		bubble.Do(e.a, api.OpService, api.ServiceRequest{Action: "stop", Service: "db"})
		bubble.Do(e.a, api.OpApply, api.ApplyRequest{Text: header, Remove: []string{"db"}})
		db()(e)
		answers(e, e.a, api.OpExplain, move, "decision.lost=no acknowledged writes")
	})
}

func TestIncidentOnlyIfAnUnannouncedRestartIsNoUpgrade(t *testing.T) {
	scenario(t, steps{db(withVolume)}, func(e *env) {
		restart := func(m *bubble.Machine, version string, pause time.Duration) {
			e.Kill(m) // older versions do not announce their shutdown
			time.Sleep(pause)
			m.Version = version
			m.Start()
			for range 300 { // as upgrade run does, which makes the node notice the restart before the new version
				e.a.Status()
				time.Sleep(40 * time.Millisecond)
			}
		}
		e.a.Stop()
		e.a.Version = "2.0.0"
		e.a.Start()
		time.Sleep(10 * time.Second)
		bubble.Do(e.a, api.OpSwitchover, api.MoveRequest{Service: "db", To: "a"})
		restart(e.b, "2.0.0", 2*time.Second)
		restart(e.w, "1.5.0", 0)
		answers(e, e.a, api.OpIncidents, ownIncidents, "!title~")
		restart(e.w, "1.5.0", 0)
		answers(e, e.a, api.OpIncidents, ownIncidents, "title~Witness w restarted")
	})
}

func TestIncidentOfAQuickRebootIncludesItsOutage(t *testing.T) {
	scenario(t, steps{db(withVolume), do(api.OpDrain, api.MemberRequest{Name: "b"})}, func(e *env) {
		time.Sleep(10 * time.Second)
		e.damage(func() { write("newest")(e) }, e.a)
		time.Sleep(15 * time.Second)
		answers(e, e.b, api.OpIncidents, api.IncidentQuery{}, "title~a restarted", "summary~db is still down", "!cause=service")
	})
}
