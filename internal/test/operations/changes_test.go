package operations

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/test/bubble"
)

var dryRun = api.Order{Plan: true}

// applyWithPlan checks the plan of a spec, and applies it.
func (e *env) applyWithPlan(text string, w ...string) {
	e.Helper()
	expect(e, e.a, api.OpApply, api.ApplyRequest{Order: dryRun, Text: e.Spec(header + text)}, w...)
	e.a.Apply(header + text)
}

// sequence lists the services that were started or stopped so far, with their nodes.
func (e *env) sequence(program string) string {
	var all []string
	for _, c := range e.Calls(program) {
		all = append(all, c.Input+"@"+c.Node)
	}
	return strings.Join(all, " ")
}

func TestApplyRestartsOnlyWhatItMust(t *testing.T) {
	scenario(t, steps{db()}, func(e *env) {
		e.equal("the version after no change", e.a.Apply(header+block("db", "a b")).Spec, uint64(1))
		e.applyWithPlan(block("db", "a b", withCheck), "plan.changes.class=live", "plan.outage_ms=0")
		e.awaitStatus(e.a, "services[db].checks[ping].state=ok")
		e.equal("starts", e.sequence("start"), "db@a")

		const helper = `process "helper" { start = ["/bin/true", "helper"] }`
		e.applyWithPlan(block("db", "a b", helper), "plan.changes.class=needs stop", "plan.forecasts.service=db")
		e.awaitStatus(e.a, "services[db].processes[helper].state=running", "services[db].protection=protected")
		e.equal("starts", e.sequence("start"), "db@a db@a")

		e.applyWithPlan(block("db", "a b", helper, withVIP), "plan.changes.key~vip")
		e.Until("a answers", func() bool { return e.a.Answers(address) })
		settled(e)

		expect(e, e.b, api.OpApply, api.ApplyRequest{Text: header, Remove: []string{"db"}})
		e.Until("db is gone", func() bool { return e.RunsOn("db") == "" && !e.a.Answers(address) })
	})
}

func TestAVolumeCanBeAddedToARunningService(t *testing.T) {
	scenario(t, steps{db(withVolume), write("kept")}, func(e *env) {
		e.applyWithPlan(block("db", "a b", withVolume, `volume "logs" { path = "$DIR/logs" }`), "plan.changes.key~logs")
		e.awaitStatus(e.a, "services[db].volumes[logs].copies[b].state=all", "services[db].protection=protected")
		e.Until("the new volume is writable", func() bool { return e.a.WriteFile("$DIR/logs/file", "new") == nil })
		settled(e)
		expect(e, e.a, api.OpSwitchover, api.MoveRequest{Order: dryRun, Service: "db"}, "plan.risk.verdict=nothing")
		switchToB(e)
		e.equal("the files on b", read(e.b, dataFile)+" "+read(e.b, "$DIR/logs/file"), "kept new")
	})
}

func TestApplyRefusesToHideFiles(t *testing.T) {
	scenario(t, steps{paris}, func(e *env) {
		e.Must(os.MkdirAll(e.Dir+"/db/old", 0o755))
		expect(e, e.a, api.OpApply, api.ApplyRequest{Text: e.Spec(block("db", "a", withVolume))},
			"error.code=invalid", "error.problems[a].text~is not empty", "error.problems[a].do~volume adopt db/data")
	})
}

func TestANewNodeReplacesAnOldOneWithItsData(t *testing.T) {
	scenario(t, steps{db(withVolume), write("kept"), thirdNode}, func(e *env) {
		e.applyWithPlan(block("db", "a b c", withVolume), "plan.changes.key=nodes")
		e.awaitFile(e.c, "kept")
		e.awaitStatus(e.a, "services[db].in_sync=c")
		e.applyWithPlan(block("db", "a c", withVolume), "plan.risk.verdict=nothing")
		expect(e, e.a, api.OpMemberRemove, api.MemberRequest{Name: "b"})
		e.awaitStatus(e.a, "!members.name=b", "members[c].vote=true", "services[db].standby=c", "services[db].protection=protected")
	})
}

const inShop = `group = "shop"`

func TestAGroupStartsAndStopsInOrder(t *testing.T) {
	scenario(t, steps{running(block("web", "b a", inShop, `after = ["db"]`), block("db", "a b", inShop))}, func(e *env) {
		e.awaitStatus(e.a, "services[db].group=shop", "services[db].group_members=web")
		for _, action := range []string{api.ActionStop, api.ActionStart, api.ActionRestart} {
			expect(e, e.a, api.OpService, api.ServiceRequest{Order: dryRun, Service: "shop", Action: action},
				"plan.steps.text~db", "plan.steps.text~web")
			expect(e, e.a, api.OpService, api.ServiceRequest{Service: "shop", Action: action}, "text~shop")
		}
		e.equal("stops", e.sequence("stop"), "web@b db@a web@b db@a")
		e.equal("starts", e.sequence("start"), "db@a web@b db@a web@b db@a web@b")
	})
}

func TestAServiceThatRunsEverywhere(t *testing.T) {
	scenario(t, steps{db(`run = "everywhere"`)}, func(e *env) {
		e.awaitStatus(e.a, "services[db].served_by=a", "services[db].served_by=b", "services[db].if_active_fails="+api.OthersGoOn)
		expect(e, e.a, api.OpSwitchover, moveDB, refused("every")...)
		expect(e, e.a, api.OpService, api.ServiceRequest{Service: "db", Action: api.ActionRestart})
		e.Until("both have restarted", func() bool { return len(e.Calls("start")) == 4 })
		stopDB(e)
		e.awaitRunning("db", "")
		expect(e, e.a, api.OpService, api.ServiceRequest{Service: "db", Action: api.ActionStart})
		e.awaitRunning("db", "a b")
		e.Kill(e.b)
		e.awaitStatus(e.a, "services[db].served_by=a", "!services[db].served_by=b", "services[db].protection=degraded")
	})
}

func TestADrainCanStopWhatCannotMove(t *testing.T) {
	scenario(t, steps{running(block("db", "a b"), block("solo", "a"))}, func(e *env) {
		expect(e, e.a, api.OpLeave, api.LeaveRequest{}, refused("no other node can take solo", "leave --force")...)
		expect(e, e.b, api.OpDrain, api.MemberRequest{Order: dryRun, Name: "a", AllowDown: true}, "plan.steps.text~stop solo")
		expect(e, e.b, api.OpDrain, api.MemberRequest{Name: "a", AllowDown: true})
		e.awaitStatus(e.b, "services[db].active=b", "services[solo].state=stopped")
	})
}

func TestAPlanCanBeUsedOnce(t *testing.T) {
	scenario(t, steps{db(withCheck), switchToB}, func(e *env) {
		plan := expect(e, e.a, api.OpSwitchover, api.MoveRequest{Order: dryRun, Service: "db"}, "plan.forecasts[db].basis=measured").Plan
		request := api.MoveRequest{Order: api.Order{Base: plan.Base}, Service: "db"}
		var progress []api.Step
		out, err := api.OpSwitchover.Call(e.Context(), e.a.Client, request, func(s api.Step) { progress = append(progress, s) })
		e.check("the switchover", out, err, want{"to=a", "no_vip=true"})
		e.check("its progress", progress, nil, want{"text=moving db from b to a"})
		settled(e)
		expect(e, e.a, api.OpSwitchover, request, moved...)
	})
}

func TestEventsCanBeFollowed(t *testing.T) {
	scenario(t, steps{db()}, func(e *env) {
		time.AfterFunc(time.Second, func() { bubble.Try(e.b, api.OpPause, api.PauseRequest{Service: "db"}) })
		q := api.EventQuery{Since: api.At(time.Now()), Until: api.At(time.Now().Add(2 * time.Second)), Follow: true}
		got, err := events(e.Context(), e.a.Client, q)
		e.equal("the time since the end of the query", time.Since(q.Until.Time).Round(time.Second), time.Duration(0))
		e.check("the events", got, err, want{"text~pause", "!kind=granted"})
		got, err = events(e.Context(), e.a.Client, api.EventQuery{Limit: 2})
		e.Must(err)
		e.equal("the number of events", len(got), 2)
	})
}

func TestARemoteOperatorHasItsRoleUntilItIsRemoved(t *testing.T) {
	scenario(t, steps{paris}, func(e *env) {
		e.a.Apply("cluster { apply_needs_admin = true }\n" + block("db", "a b"))
		path := e.Dir + "/alice"
		e.Must(os.WriteFile(path, []byte(bubble.Do(e.a, api.OpOperatorCreate, alice).File), 0o600))
		credential, err := membership.ReadPass(path)
		e.Must(err)
		synctest.Wait()
		remote := api.Remote(credential.Dial, member.PassRefused)
		defer remote.Close()
		_, err = api.OpPause.Get(e.Context(), remote, api.PauseRequest{Service: "db"})
		e.Must(err)
		expect(e, e.a, api.OpDecisions, 0, "ordered_by=alice (remote)")
		_, err = api.OpApply.Get(e.Context(), remote, api.ApplyRequest{Text: block("db", "a b")})
		e.check("apply", nil, err, fails(api.CodeDenied, "apply_needs_admin"))
		bubble.Do(e.a, api.OpOperatorRemove, alice)
		_, err = api.OpVersion.Get(e.Context(), remote, api.None{})
		e.check("a call after the removal", nil, err, fails(api.CodeDenied))
	})
}

func TestAScheduledDrillRunsOnTheStandby(t *testing.T) {
	scenario(t, steps{db(withCheck, `drill { every = "1h" }`)}, func(e *env) {
		e.awaitStatus(e.a, "services[db].jobs.last_success.node=b", "services[db].jobs.last_success.by=", "services[db].jobs.next~2000-01-01T01:0")
		e.equal("drills", len(e.Calls("drill")), 1)
	})
}

func TestATakeoverInterruptsADrill(t *testing.T) {
	scenario(t, steps{running(block("db", "b a", withCheck, withDrill)), endlessDrill}, func(e *env) {
		expect(e, e.a, api.OpDrillRun, drillOnA, refused("already running on a")...)
		e.Kill(e.b)
		e.awaitStatus(e.a, "services[db].jobs.last.result=interrupted", "services[db].jobs.last.reason=a took over a service")
	})
}
