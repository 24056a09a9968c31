package status

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/replication/memory"
	"github.com/hanode/hanode/replication/server"
)

func TestStateAndProtectionOfAService(t *testing.T) {
	when := daemontest.Cases(t, newRig, (*rig).showDB)
	when("healthy", nil, "State:active", "Protection:protected IfActiveFails:automatic failover to b",
		"Active:a Standby:b StandbyState:in-sync", "LeaseRemainingMs:", "InSync:[a b]", "!Note:", "!Operator:", "!Remedy:",
		"!Site:", "!Archives:")
	when("active elsewhere", func(r *rig) { r.Grant("db", "b") },
		"Protection:protected", "Active:b Standby:a", "!LeaseRemainingMs:")
	when("no data", func(r *rig) { r.spec() }, "Protection:protected", "StandbyState:ready", "!InSync:")
	when("never started", (*rig).neverStarted, "State:starting", "Protection:down", "IfActiveFails:-", "!Active:")
	when("starting", func(r *rig) { r.unready("a") }, "State:starting", "Protection:degraded IfActiveFails", "not ready on a yet")
	when("partitioned from the active node", func(r *rig) { r.Grant("db", "b"); r.partition() },
		"Active:b", "this node cannot reach b", "!not ready on b")
	when("failed", func(r *rig) { r.unhealthy("a") }, "State:failed", "Protection:down", "DOWN: failed on a", "!Note:")
	when("stopped", func(r *rig) { r.desire("stop") }, "State:stopped", "Protection:protected IfActiveFails:-",
		"Operator:{State:stopped By:alice}", "stopped on request")
	when("stopping", func(r *rig) {
		r.desire("stop")
		r.SetReport("db", "a", func(p *decide.Report) { p.Serving = true })
	}, "State:stopping", "has not stopped on a yet")
	when("paused", func(r *rig) { r.desire("pause") }, "ProtectionReasons:[paused]",
		"Operator:{State:paused By:alice Until:2000-01-01 01:00:00}")
	when("held", func(r *rig) { r.loseActive(); r.desire("hold") },
		"Name:db State:held", "Protection:down", "Operator:{State:held")
	when("active node lost", (*rig).loseActive, "State:failed", "Protection:down", "automatic failover to a", "!Active:",
		"!Remedy:")
	when("lease lost", func(r *rig) { r.SetReport("db", "a", func(p *decide.Report) { p.Serving = false }) },
		"DOWN: no active node")
	when("restored without data", func(r *rig) {
		r.edit(func(s *state.Service) { s.Stopped, s.Files, s.Lock.Holder.Node, s.Lock.Epoch = true, 2, 0, 1<<32 })
	}, "State:stopped", "Protection:degraded", "contains none of its data")
	when("standby lost", func(r *rig) { r.Down("b") }, "Protection:degraded", "DOWN until a returns", "!Standby:")
	when("standby behind", func(r *rig) { r.SetInSync("db", "a") }, "Protection:degraded ProtectionReasons:[standby-behind]")
	when("standby not ready", func(r *rig) { r.unready("b") },
		"Protection:degraded", "StandbyState:down", "the standby on b is not ready")
	when("two nodes vote", func(r *rig) { r.SetVoters("a", "b") },
		"ProtectionReasons:[one-vote] IfActiveFails:DOWN until a returns")
	when("two voters while paused", func(r *rig) { r.SetVoters("a", "b"); r.desire("pause") }, "DOWN until a returns")
	when("pinned without a voting witness", func(r *rig) {
		r.SetVoters("a", "b")
		r.edit(func(s *state.Service) { s.Lock.Sticky = true })
	}, "ProtectionReasons:[one-vote]")
	when("no quorum", func(r *rig) { r.Down("b", "w"); time.Sleep(time.Hour) },
		"DOWN here: no quorum", "It may be running on b", "Since:2000-01-01 00:59:00")
	released := func(kind string) func(*rig) {
		return func(r *rig) {
			r.Grant("db", "b")
			r.Step(decide.Received{From: 2, Frame: &decide.Release{Service: 1, Epoch: 2, Inc: 1, What: kind}})
		}
	}
	when("switchover", released("switchover"), "State:moving", "Protection:down", "!Remedy:")
	when("started after a stop", released("stop"), "about to be started")
	when("failover limit", func(r *rig) {
		r.edit(func(s *state.Service) { s.Moves = slices.Repeat([]int64{time.Now().UnixMilli()}, 3) })
	}, "automatic failover to b", "restarted in place for up to 60 s", "Failover limit reached (3 within 10 min)", "resets automatically at")
	when("fails everywhere", (*rig).flap, "State:failed", "Protection:down", "DOWN: fails on every node", "exit status 1")
	when("fencing in doubt", func(r *rig) { r.SetReport("db", "b", func(p *decide.Report) { p.FenceDoubt = true }) },
		"Protection:degraded ProtectionReasons:[fence-unverified]", "Fencing is not verified on b")
	when("fence device untested", func(r *rig) { r.ApplySpec(daemontest.FencedDB) }, "Protection:degraded", "Note:", "pdu")
	when("standby failed verification", func(r *rig) { r.failures = []api.VerifyFinding{{Service: "db", Member: "b"}} },
		"Protection:degraded", api.ReasonVerifyFailed, "failover to b may fail")
	when("standby of a degraded service failed verification", func(r *rig) {
		r.unready("b")
		r.failures = []api.VerifyFinding{{Service: "db", Member: "b"}}
	}, "IfActiveFails:failover to b may fail")
	when("standby of a paused service failed verification", func(r *rig) {
		r.desire("pause")
		r.failures = []api.VerifyFinding{{Service: "db", Member: "b"}}
	}, "IfActiveFails:manual failover to b may fail")
	when("volume full", func(r *rig) { r.raise(alarm.DiskFull.Code, "db", "full") },
		"Protection:degraded ProtectionReasons:[disk-full]")
}

// flap records that db has failed to start on both nodes.
func (r *rig) flap() {
	for e, to := range []string{"b", "a"} {
		time.Sleep(time.Minute)
		r.Grant("db", to)
		r.recordMove(state.Decision{Kind: "failover", OrderedBy: "policy", To: to, EpochFrom: cluster.Epoch(e + 1), EpochTo: cluster.Epoch(e + 2),
			Sentence: "exit status 1", Values: map[string]string{"cause": string(state.CauseGaveUp)}})
	}
	r.edit(func(s *state.Service) { s.Moves = []int64{s.Since} })
	r.unready("a")
}

func TestDetailsOfAService(t *testing.T) {
	when := daemontest.Cases(t, newRig, (*rig).showDB)
	when("virtual IP", func(r *rig) { r.spec(`vip "192.0.2.50/24" {}`) }, "Identity:[{Address:192.0.2.50/24 State:announced}]")
	when("virtual MAC", func(r *rig) { r.spec(`vip "192.0.2.50/24" { mac = "virtual" }`); r.loseActive() }, "State:absent MAC:")
	when("last move", func(r *rig) { r.recordMove(state.Decision{Kind: "failover", From: "b", To: "a"}) },
		"LastMove:{Decision:D-1 Kind:failover From:b To:a")
	when("scheduled", func(r *rig) {
		r.edit(func(s *state.Service) {
			s.Avoids, s.Appointment = []state.Avoid{{Node: "a", Until: 1}, {Node: "b"}}, &state.Appointment{To: "b"}
		})
	}, "Avoids:[{Node:b}] SwitchoverAt:{To:b}")
	report := local.Report{Processes: []api.Process{{Name: "main"}}, Listens: []string{":80"}, Down: "port in use"}
	when("local report", func(r *rig) { r.here = &localService{report: report} },
		"Processes:[{Name:main}] Listens:[:80]", "Note:port in use")
	when("local report while starting", func(r *rig) { r.here = &localService{report: report}; r.unready("a") },
		"Note:port in use")
	when("local report of a standby", func(r *rig) { r.here = &localService{report: report}; r.Grant("db", "b") },
		"Processes:", "!Listens:", "!Note:")
	when("new spec", func(r *rig) { r.recreating = true }, "restarted on a to apply a spec change")
	when("setup error", func(r *rig) { r.setupError = "no such user"; r.unhealthy("a") }, "Note:no such user")
	when("failed on another node", func(r *rig) {
		r.Grant("db", "b")
		r.unhealthy("b")
		r.answer(api.Status{Services: []api.Service{{Name: "db", Note: "out of memory"}}})
	}, "Note:out of memory")
	when("archives", func(r *rig) {
		r.spec(volume, "rewind {}")
		r.answer(api.Status{Services: []api.Service{{Name: "db", Archives: []api.Archive{{Node: "b", State: "full"}}}}})
	}, "Archives:[{Node:a State:recording} {Node:b State:full}]")
	when("archive of a lost node", func(r *rig) { r.spec(volume, "rewind {}"); r.Down("b") },
		"{Node:b State:unknown Why:b did not respond")
}

func TestAServiceThatRunsEverywhere(t *testing.T) {
	when := daemontest.Cases(t, func(t *testing.T) *rig {
		r := newRig(t)
		r.neverStarted()
		r.spec(`run = "everywhere"`, `on_partition = "stop"`)
		return r
	}, (*rig).showDB)
	exclude := func(r *rig) { r.edit(func(s *state.Service) { s.Side.Excluded = cluster.SetOf(1) }) }
	when("healthy", nil, "State:active", "Protection:protected IfActiveFails:other nodes keep serving", "ServedBy:[a b]",
		"!Note:")
	when("stopped", func(r *rig) { r.desire("stop") }, "Protection:protected IfActiveFails:-", "Operator:{State:stopped")
	when("one node lost", func(r *rig) { r.Down("b") }, "Protection:degraded", "DOWN until a returns", "Note:b is unreachable")
	when("third node missing", func(r *rig) { r.ApplySpec("service \"db\" {\nnodes = [\"a\", \"b\", \"c\"]\nrun = \"everywhere\"\n}") },
		"Protection:degraded", "other nodes keep serving", "c has not joined")
	when("starting", func(r *rig) { r.unready("a"); r.unhealthy("b") },
		"State:starting", "DOWN: no active node", "a is starting; b is unhealthy")
	when("failed", func(r *rig) { r.unhealthy("a"); r.unhealthy("b") }, "State:failed", "Protection:down", "!Remedy:")
	when("only an excluded node is left", func(r *rig) { exclude(r); r.Down("b") },
		"DOWN until b returns", "a is excluded until it can reach b", "clear db --discard db")
	when("partition", func(r *rig) { exclude(r); r.partition() },
		"Protection:degraded", "IfActiveFails:unknown", "run hanode status on b")
}

func TestReplicasOfAService(t *testing.T) {
	when := daemontest.Cases(t, newRig, (*rig).showDB)
	own := func(r *rig, st server.Status) { r.here = &localService{copies: localCopies{status: st}} }
	when("in sync", func(r *rig) {
		own(r, server.Status{Pos: cluster.Position{Seq: 9}, Aside: []server.Aside{{Set: "s1"}},
			Volumes: []server.Volume{{Mode: "async", Acks: server.Times{Counts: []uint64{0, 5, 2}}}},
			Regions: []memory.Region{{Name: "new"}, {Name: "old", Number: 1, AgeMs: 3}}})
	}, "Position:{Sequence:9}", "Mode:async", "{Member:b State:all", "SetAside:[{Member:a Set:s1 Acknowledged:true",
		"AckTimes:[{BelowUs:2 Count:5} {Count:2}]", "Regions:[{Name:new AgeMs:-1ns State:all} {Name:old AgeMs:3ms State:all}]")
	when("no volume server", func(r *rig) { r.here = &localService{copies: localCopies{why: "it crashed"}} },
		"Note:it crashed", "Mode:sync")
	standby := func(seen ...cluster.Copy) func(*rig) {
		return func(r *rig) {
			r.SetInSync("db", "a")
			own(r, server.Status{Role: "active", Replicas: seen, Regions: []memory.Region{{Name: "r"}}})
		}
	}
	progress := &cluster.Resync{DoneBytes: 1, TotalBytes: 4, Left: time.Second}
	when("never connected", standby(), "Standby:b StandbyState:away", "{Name:r AgeMs:-1ns State:away}")
	when("disconnected", standby(cluster.Copy{Member: 2, Why: "reset"}), "{Member:b State:away EtaMs:-1ns Why:reset}")
	when("behind", standby(cluster.Copy{Member: 2, Connected: true, LagBytes: 7}), "LagBytes:7",
		"{Member:b State:behind TotalBytes:7")
	when("resync", standby(cluster.Copy{Member: 2, Resync: progress}),
		"{Member:b State:resync DoneBytes:1 TotalBytes:4 EtaMs:1s}")
	when("resync that only the standby can measure", func(r *rig) {
		standby(cluster.Copy{Member: 2, Connected: true, State: "resync"})(r)
		r.answer(api.Status{Services: []api.Service{{Name: "db", Volumes: []api.Volume{{Name: "data", SetAside: []api.SetAside{{Set: "s2"}},
			Copies: []api.Copy{{}, {Member: "b", State: "resync", TotalBytes: 8}}}}}}})
	}, "{Member:b State:resync TotalBytes:8}", "SetAside:[{Set:s2 Acknowledged:true Label:some possibly acknowledged}]")
	behind := func(st server.Status) func(*rig) {
		return func(r *rig) { r.Grant("db", "b"); r.SetInSync("db", "b"); own(r, st) }
	}
	when("own resync", behind(server.Status{Own: cluster.Copy{Resync: progress}}), "{Member:a State:resync DoneBytes:1")
	when("region of a single node", func(r *rig) {
		r.ApplySpec(strings.Replace(daemontest.DB, `, "b"`, "", 1))
		standby()(r)
	}, "State:no-standby")
	when("own failure", behind(server.Status{Failed: "EIO"}), "{Member:a State:unknown EtaMs:-1ns Why:EIO}")
	when("report of the active node", func(r *rig) {
		r.Grant("db", "b")
		r.answer(api.Status{Services: []api.Service{{Name: "db", Epoch: 2, LeaseRemainingMs: api.Ms(time.Second), LagBytes: 5,
			Names: []api.DNSName{{}}, Volumes: []api.Volume{{Name: "data"}}}}})
	}, "Standby:a", "LeaseRemainingMs:1s", "LagBytes:5", "Names:", "Volumes:[{Name:data}]")
}

func TestScheduleOfAJob(t *testing.T) {
	backup := func(r *rig, lines string) {
		r.spec(volume, "rewind {}", `remote "lyon" { nodes = ["x"] }`,
			"backup \"daily\" {\nexec = [\"/bin/true\"]\nevery = \"24h\"\n"+lines+"\n}")
	}
	when := daemontest.Cases(t, func(t *testing.T) *rig {
		r := newSiteRig(t)
		backup(r, "")
		return r
	}, func(r *rig) string { return show(r.status().Services[0].Jobs) })
	ran := func(run state.JobRun) func(*rig) {
		return func(r *rig) {
			run.Started, run.Ended = time.Now().UnixMilli(), time.Now().UnixMilli()
			r.edit(func(s *state.Service) { s.Jobs[0].Last = &run })
		}
	}
	when("new", nil, "Kind:backup Name:daily", "Next:", "!Overdue:", "!Elsewhere:", "!Last:")
	when("failed", ran(state.JobRun{Result: "failed"}), "Next:2000-01-02 00:00:00", "Result:failed")
	when("interrupted", ran(state.JobRun{Result: "interrupted", Retry: true}), "Next:2000-01-01 00:01:00")
	when("running", func(r *rig) { r.edit(func(s *state.Service) { s.Jobs[0].Running = &state.JobRun{} }) },
		"Running:{Result:running}")
	when("overdue", func(*rig) { time.Sleep(100 * time.Hour) }, "Overdue:true")
	when("just moved to this site", func(r *rig) {
		time.Sleep(100 * time.Hour)
		id := r.decide(state.Decision{Kind: "site-switchover"})
		r.edit(func(s *state.Service) { s.SiteMove.Decision = id })
	}, "Next:", "!Overdue:")
	when("assigned to the other site", func(r *rig) { backup(r, `nodes = ["x"]`) }, "Elsewhere:true", "!Next:")
}

func TestATimeZoneIsLoadedOnce(t *testing.T) {
	for name, want := range map[string]*time.Location{"UTC": time.UTC, "No/Where": time.Local} {
		zones.Delete(name)
		if zoneNamed(name) != time.Local || !LoadZone(name) || LoadZone(name) || zoneNamed(name) != want {
			t.Errorf("%s is %v, or was not loaded exactly once", name, zoneNamed(name))
		}
	}
}

func TestAServiceAtTheOtherSiteKeepsItsGroupAndJobs(t *testing.T) {
	when := daemontest.Cases(t, newSiteRig, (*rig).showDB)
	away := func(line string) func(*rig) {
		return func(r *rig) { r.spec(volume, `remote "lyon" { nodes = ["x"] }`, line); r.away() }
	}
	when("group", away(`group = "shop"`), "State:away", "Group:shop", "GroupMembers:[db]")
	when("drill", away("rewind {}\n"+`drill { every = "24h" }`), "State:away", "Kind:drill", "Elsewhere:true")
}

func TestAServiceThatIsReadyAgainIsNotCalledDown(t *testing.T) {
	when := daemontest.Cases(t, newRig, func(r *rig) string { return r.status().Headline.Line() + r.showDB() })
	want := []string{"db is running again, but not yet stable.", "State:failed", "!is down", "!DOWN"}
	when("here", func(r *rig) {
		r.unhealthy("a")
		r.here = &localService{report: local.Report{Recovering: true}}
	}, want...)
	when("on another node", func(r *rig) {
		r.Grant("db", "b")
		r.unhealthy("b")
		r.answer(api.Status{Services: []api.Service{{Name: "db", Recovering: true}}})
	}, want...)
}

func TestAServiceIsNotProtectedIfItsPrerequisiteMayFailOnTheStandby(t *testing.T) {
	when := daemontest.Cases(t, newRig, (*rig).showDB)
	for line, want := range map[string]string{
		"":                   "Protection:protected",
		`requires = ["web"]`: "[verify-failed] IfActiveFails:failover to b may fail",
		`after = ["web"]`:    "[verify-failed] IfActiveFails:failover to b may fail",
	} {
		when(line, func(r *rig) {
			r.ApplySpec(daemontest.Service("db", line) + daemontest.Web)
			r.Grant("web", "a")
			r.failures = []api.VerifyFinding{{Service: "web", Member: "b"}}
		}, want)
	}
}
