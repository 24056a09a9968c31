package operations

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

func TestAFailingCheckRestartsTheServiceAndThenMovesIt(t *testing.T) {
	scenario(t, steps{db(withCheck, withAlert, "on_failure { restarts = 1 }")}, func(e *env) {
		e.failOn("a", "ping", "connection refused")
		expect(e, e.b, api.OpCheck, api.CheckRequest{Service: "db", Check: "ping", Action: api.CheckRun},
			fails(api.CodeFailed, "connection refused")...)
		e.awaitStatus(e.b, "services[db].active=b", "services[db].state=active", "incidents.cause=service")
		e.equal("the node of the second start", e.Calls("start")[1].Node, "a")
		expect(e, e.b, api.OpExplain, "", "decision.kind=failover", "decision.sentence~connection refused")
		expect(e, e.b, api.OpExplain, "failed-over", "kind=alarm", "alarm.object=db")
		e.Until("the alert is sent", func() bool { return e.paged("db") })
		await(e, e.b, api.OpAvailability, api.AvailabilityQuery{Service: "db"},
			"services[db].outages~", "!services[db].outages=0", "!services[db].down_ms=0")
	})
}

func TestTheAvailabilityHistoryLearnsWhetherAMoveWasRequested(t *testing.T) {
	scenario(t, steps{db()}, func(e *env) {
		requested := func() bool {
			time.Sleep(time.Second) // every member applies the move
			return e.b.Samples()[0].Requested
		}
		expect(e, e.a, api.OpSwitchover, moveDB)
		e.equal("requested, after a switchover", requested(), true)
		e.b.Break("db")
		e.awaitStatus(e.b, "services[db].active=a", "services[db].state=active")
		e.equal("requested, after a failover", requested(), false)
	})
}

func TestAServiceWithoutAStandbyIsReportedDownUntilItIsRestarted(t *testing.T) {
	restart := api.ServiceRequest{Service: "db", Action: api.ActionRestart}
	scenario(t, steps{running(block("db", "a"))}, func(e *env) {
		e.awaitStatus(e.b, "services[db].protection_reasons=no-standby", "services[db].if_active_fails~DOWN")
		e.a.Break("db")
		e.awaitStatus(e.b, "services[db].protection=down", "services[db].note~exit status 1", "headline.clients=down",
			"alarms[down].text~not running on a", "alarms[down].remedy~service restart db")
		await(e, e.b, api.OpDecisions, 0, "kind=down", "sentence~no other node can take over")
		expect(e, e.b, api.OpExplain, "db", "sentence~exit status 1")
		expect(e, e.b, api.OpService, restart, fails(api.CodeFailed, "exit status 1")...)
		e.a.Repair("db")
		expect(e, e.b, api.OpService, restart, "text~restarted on a")
		e.awaitStatus(e.a, "services[db].state=active", "!alarms.code=down")
	})
}

func TestAServiceThatFailsEverywhereStopsMoving(t *testing.T) {
	scenario(t, steps{db()}, func(e *env) {
		e.b.Break("db")
		e.a.Break("db")
		e.awaitStatus(e.a, "services[db].protection=down", "services[db].epoch=4", "alarms[down].text~exit status 1")
		e.a.Repair("db")
		e.b.Repair("db")
		expect(e, e.a, api.OpService, api.ServiceRequest{Service: "db", Action: api.ActionClear})
		e.awaitStatus(e.a, "services[db].protection=protected", "!alarms.code=down")
	})
}

func TestAManualFailoverCanTryARestartFirst(t *testing.T) {
	request := api.MoveRequest{Service: "db", RestartFirstMs: api.Ms(10 * time.Second)}
	scenario(t, steps{db(manual)}, func(e *env) {
		e.a.Break("db")
		e.awaitStatus(e.b, "alarms[down].text~needs confirmation", "alarms[down].remedy~hanode failover db")
		e.a.Repair("db")
		expect(e, e.b, api.OpFailover, request)
		e.equal("the node after a restart that helped", e.RunsOn("db"), "a")
		e.a.Break("db")
		e.awaitStatus(e.b, "services[db].protection=down")
		expect(e, e.b, api.OpFailover, request, "to=b")
		e.equal("the node after a restart that failed", e.RunsOn("db"), "b")
	})
}

func TestADeclinedFailoverWaitsForTheOldNode(t *testing.T) {
	scenario(t, steps{running(block("db", "b a", manual)), killB}, func(e *env) {
		e.awaitStatus(e.a, "alarms[down].text~needs confirmation")
		expect(e, e.a, api.OpApprove, api.ApproveRequest{Service: "db"}, "text~will not fail over")
		time.Sleep(2 * time.Second)
		e.equal("the node", e.RunsOn("db"), "")
		e.b.Start()
		e.awaitStatus(e.a, "services[db].active=b", "!alarms.code=down", "!alarms.code=node-silent")
	})
}

func TestASwitchoverReportsATargetThatCannotStart(t *testing.T) {
	scenario(t, steps{db()}, func(e *env) {
		e.b.Break("db")
		expect(e, e.a, api.OpSwitchover, moveDB, fails(api.CodeFailed, "on b")...)
		e.awaitRunning("db", "a")
	})
}

func TestAFailedVerificationBlocksPlannedMoves(t *testing.T) {
	scenario(t, steps{unlicensed("b")}, func(e *env) {
		expect(e, e.a, api.OpSwitchover, moveDB, refused("license expired", "--skip-verify")...)
		expect(e, e.a, api.OpDrain, api.MemberRequest{Name: "a"}, refused("license expired")...)
		expect(e, e.a, api.OpSwitchover, api.MoveRequest{Order: api.Order{SkipVerify: true}, Service: "db"}, "to=b")
	})
}

func TestAStoppingDaemonHandsItsServicesOver(t *testing.T) {
	scenario(t, steps{db(withVIP), pass(2 * time.Second)}, func(e *env) {
		e.a.Stop()
		e.awaitStatus(e.b, "services[db].active=b", "services[db].last_move.kind=switchover", "!alarms.code=failed-over")
		e.equal("graceful stops", len(e.Calls("stop")), 1)
		last, err := api.LoadLastStatus(e.a.StateDir, time.Now())
		e.check("the last known status", last, err, want{"source=last-known", "services.name=db", "!services[db].active=a"})
		e.a.Start()
		settled(e)
		expect(e, e.b, api.OpFailback, api.MoveRequest{Order: api.Order{Plan: true}, All: true}, "plan.forecasts.service=db")
		expect(e, e.b, api.OpFailback, api.MoveRequest{All: true, WaitSync: true})
		e.equal("a answers", e.a.Answers(address), true)
	})
}

func TestAServiceLeavesANodeThatClientsCannotReach(t *testing.T) {
	scenario(t, steps{db(withVIP)}, func(e *env) {
		e.a.SetClientLink(false)
		e.awaitStatus(e.b, "services[db].active=b", "services[db].protection=degraded", "alarms[not-ready].text~no link")
		expect(e, e.b, api.OpSwitchover, api.MoveRequest{Service: "db", To: "a"}, refused("a is not ready")...)
		e.b.SetClientLink(false)
		e.awaitStatus(e.b, "alarms[unreachable].object=db")
		e.a.SetClientLink(true)
		e.b.SetClientLink(true)
		e.awaitStatus(e.b, "services[db].protection=protected", "!alarms.code=not-ready", "!alarms.code=unreachable")
	})
}

func TestAlarmsFollowTheMembers(t *testing.T) {
	scenario(t, steps{db()}, func(e *env) {
		e.Kill(e.w)
		e.awaitStatus(e.a, "alarms[witness-lost].object=w", "services[db].protection_reasons=witness-lost", "headline.cause=witness")
		expect(e, e.a, api.OpExplain, "db", "now~w")
		e.Kill(e.b)
		e.awaitStatus(e.a, "alarms[no-quorum].object=paris", "alarms[node-silent].object=b", "alarms[witness-lost].text~no quorum")
		e.b.Start()
		e.w.Start()
		e.awaitStatus(e.a, "cluster.protection=protected", "!alarms.code=no-quorum", "!alarms.code=node-silent", "!alarms.code=witness-lost")
		e.Until("the log has the alarms", func() bool {
			log := want{"kind=" + api.EventIncidentBegan, "kind=" + api.EventIncidentEnded}
			return log.unmet(fieldsOf(events(e.Context(), e.b.Client, api.EventQuery{}))) == nil
		})
	})
}

func TestAPartitionBetweenTheNodesMovesNothing(t *testing.T) {
	scenario(t, steps{db()}, func(e *env) {
		e.Partition(e.paris[:1], e.paris[1:2])
		e.awaitStatus(e.a, "cluster.partitions=b", "alarms[link-down].text~only other members can reach b")
		e.Heal()
		e.awaitStatus(e.a, "!cluster.partitions~", "!alarms.code=link-down")
		e.equal("starts", len(e.Calls("start")), 1)
	})
}

func TestAnIsolatedNodeIsPoweredOffBeforeTheFailover(t *testing.T) {
	scenario(t, steps{fenced}, func(e *env) {
		var off atomic.Bool
		e.OnProgram(fenceAgent, func(c bubble.Call) (int, string) {
			if strings.Contains(c.Input, "plug=2\nnodename=b\naction=off") {
				e.b.PowerOff()
				off.Store(true)
			} else if strings.Contains(c.Input, "action=status") && off.Load() {
				return 2, "OFF"
			}
			return 0, ""
		})
		e.Isolate(e.b)
		e.awaitRunning("db", "a")
		e.equal("b is off", off.Load(), true)
		expect(e, e.a, api.OpFenceStatus, api.None{}, "[b].off_at~2000", "[a].unclean=db")
	})
}

func TestASwitchoverNeedsNoPowerFencing(t *testing.T) {
	scenario(t, steps{fenced}, func(e *env) {
		expect(e, e.a, api.OpSwitchover, moveDB, "to=a")
		settled(e)
		e.a.Stop()
		e.awaitRunning("db", "b")
		e.check("the calls of the agent", e.Calls(fenceAgent), nil, want{"Input~action=status", "!Input~action=off"})
	})
}

func TestHooksLearnOfAFailover(t *testing.T) {
	scenario(t, steps{db(`hook "tell" {`, `at = "after-failover"`, `exec = ["/bin/true", "tell"]`, "}")}, func(e *env) {
		e.failOn("b", "tell", "no mail server")
		e.Kill(e.a)
		e.awaitStatus(e.b, "alarms[hook-failed].text~no mail server")
		e.check("the calls of the hook", e.Calls("tell"), nil,
			want{"Env=HANODE_KIND=failover", "Env=HANODE_FROM=a", "Env=HANODE_TO=b", "Env~HANODE_DECISION=D-", "!Node=a"})
	})
}

func TestAMissedSwitchoverRaisesAnAlarm(t *testing.T) {
	scenario(t, steps{db()}, func(e *env) {
		bubble.Do(e.a, api.OpService, moveIn(3*time.Second))
		e.Kill(e.paris...)
		time.Sleep(24 * time.Hour)
		e.a.Start()
		e.w.Start()
		e.awaitStatus(e.a, "alarms[switchover-missed].object=db", "!services[db].switchover_at.missed=", "services[db].active=a")
	})
}

func TestAReplicaThatIsBehindIsNotPromoted(t *testing.T) {
	scenario(t, steps{lostWrites}, func(e *env) {
		e.awaitStatus(e.a, "services[db].protection=down", "services[db].remedy.command=force", "alarms[down].text~a is not in sync")
		expect(e, e.a, api.OpFailover, moveDB, refused("no reachable node can take over safely")...)
		expect(e, e.a, api.OpMemberRemove, api.MemberRequest{Name: "b"}, refused("b has active services")...)
		expect(e, e.a, api.OpMemberReplace, api.MemberRequest{Name: "b"}, refused("b has active services")...)
		expect(e, e.a, api.OpApply, api.ApplyRequest{Text: e.Spec(header + block("db", "a", withVolume))}, refused("db")...)
		e.b.Start()
		expect(e, e.a, api.OpWait, api.WaitRequest{Service: "db", For: api.WaitInSync})
		e.Until("a has the missing file", func() bool { return read(e.a, "$DIR/db/lost") == "only on b" })
	})
}

func TestAFailoverKeepsAcknowledgedWrites(t *testing.T) {
	scenario(t, steps{standbyOnA}, func(e *env) {
		expect(e, e.b, api.OpVolume, api.VolumeRequest{Action: api.VolumeReplace, Service: "db", Node: "a"}, refused("is in sync")...)
		e.Isolate(e.b)
		e.equal("the isolated node refuses a write", e.b.WriteFile("$DIR/db/late", "late") != nil, true)
		e.awaitRunning("db", "a")
		e.equal("the file", read(e.a, dataFile), "shared")
		await(e, e.a, api.OpExplain, "db", "decision.lost=no acknowledged writes", "decision.time_line.kind=data")
		e.Heal()
		e.awaitStatus(e.a, "services[db].protection=protected", "services[db].volumes[data].set_aside[b].acknowledged=false")
		expect(e, e.a, api.OpExplain, "db", "decision.set_aside~on b")
		e.checkMetrics(e.a, `hanode_service_role{role="active",service="db"} 1`, `hanode_service_protected{service="db"} 1`,
			`hanode_service_moves_total{kind="failover",service="db"} 1`, `hanode_member_up{member="b",role="node"} 1`,
			"hanode_quorum 1", "hanode_lease_seconds 0.6", "hanode_lease_remaining_seconds{")
	})
}

func (e *env) checkMetrics(m *bubble.Machine, lines ...string) {
	e.Helper()
	page := m.Metrics()
	for _, line := range lines {
		if !strings.Contains(page, "\n"+line) {
			e.Errorf("the metrics of %s do not have %s", m.Name, line)
		}
	}
}

func TestLoadBalancersFindOnlyTheNodeThatMayServe(t *testing.T) {
	scenario(t, steps{db(withVIP)}, func(e *env) {
		page := func(m *bubble.Machine, path string, status int, text string) {
			e.Helper()
			if got, body := m.Health(path); got != status || !strings.Contains(body, text) {
				e.Errorf("%s on %s: got %d %q, want %d with %q", path, m.Name, got, body, status, text)
			}
		}
		page(e.a, "/service/db/active", http.StatusOK, "active")
		page(e.b, "/service/db/active", http.StatusServiceUnavailable, "not active")
		page(e.a, "/service/db/standby", http.StatusServiceUnavailable, "not standby")
		page(e.b, "/service/db/standby", http.StatusOK, "standby")
		page(e.a, "/service/nope/active", http.StatusNotFound, "no such service")
		page(e.a, "/service/db/serving", http.StatusOK, address)
		page(e.a, "/status", http.StatusOK, `"name":"paris"`)
		page(e.a, "/metrics", http.StatusOK, "hanode_quorum 1")
		e.Isolate(e.a)
		page(e.b, "/service/db/serving?known=0", http.StatusOK, `"epoch":2`) // waits for the takeover
		page(e.a, "/service/db/serving", http.StatusOK, `"epoch":0`)
		page(e.a, "/service/db/active", http.StatusServiceUnavailable, "not active")
	})
}
