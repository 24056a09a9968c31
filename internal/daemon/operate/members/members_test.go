package members

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/daemon/disks"
)

// refusesToLoseB has the cases in which b can be neither removed nor replaced.
func refusesToLoseB(when func(string, func(*rig), ...string)) {
	when("unknown", withoutB, "error(not-found)", noEffect)
	when("no quorum", noQuorum, "error(no-quorum)", noEffect)
	when("stale plan", stalePlan, "error(moved)", noEffect)
	when("needed for the quorum", func(r *rig) { r.Down("w") }, "error(refused)", "would have no quorum", noEffect)
	when("active", func(r *rig) { r.Grant("db", "b") }, "error(refused)", "hanode member drain b", noEffect)
	when("active and lost", func(r *rig) { r.Grant("db", "b"); r.Down("b") }, "error(refused)", "wait for the failover", noEffect)
	when("active and not fenced", unfenced, "error(refused)", "has active services. b may still use", noEffect)
	when("stopped and not fenced", func(r *rig) { unfenced(r); stopDB(r) },
		"error(refused)", "refused: b may still use", noEffect)
	when("newest replica", func(r *rig) { r.behind = "a" }, "error(refused)", "data is at risk", "--discard db", noEffect)
	when("plan with a loss", func(r *rig) { r.behind = "a"; dryRun(r) }, "Discard:[db]", "will be refused", noEffect)
}

const withoutVolume = `service "db" {
  nodes = ["a", "b"]
  vip "192.0.2.9/24" {}
}`

func TestRemovingAMember(t *testing.T) {
	when := daemontest.Cases(t, newRig, func(r *rig) string {
		return r.done(r.h.MemberRemove(r.ctx, api.MemberRequest{Order: r.order, Name: "b"}, nil))
	})
	refusesToLoseB(when)
	when("standby", nil, "b was removed. Note: without b, the cluster has only 2 voters", "refers to b (service db).",
		"MemberRemove:{Name:b}", "!only in-sync")
	when("node block", func(r *rig) { r.ApplySpec(`node "b" { capacity = 1 }`) }, "refers to b (a node block)")
	when("discard", func(r *rig) { r.behind, r.order.Discard = "a", []string{"db"} }, "by alice; discarded:", "MemberRemove:")
	when("newest replica of a deleted service", func(r *rig) { r.SetInSync("db", "b"); r.ApplySpec("cluster {}"); dryRun(r) },
		"Unknown:true", "may have the only current files of the removed service db", "!Verdict:nothing")
	when("volume that its service no longer has", func(r *rig) { r.ApplySpec(withoutVolume); dryRun(r) }, "Unknown:true", "the former volumes of db")
	when("volume that only the member remembers", func(r *rig) {
		dropped := *r.h
		dropped.Self, dropped.StateDir = "b", t.TempDir()
		file := dropped.StateDir + "/volumes/db.json"
		if err := errors.Join(os.Mkdir(filepath.Dir(file), 0o700), disks.Write(file, disks.Kept{Had: map[string]disks.Place{"logs": {Latest: true}}})); err != nil {
			t.Error(err)
		}
		api.OpMemberRemove.Bind(r.Node("b").Ops, dropped.MemberRemove)
		dryRun(r)
	}, "Unknown:true", "all writes of db/logs", "Verdict:unknown", nothingLogged)
	when("after many deleted services", func(r *rig) {
		for i := range 64 {
			name := fmt.Sprint("s", i)
			r.ApplySpec(`service "` + name + `" {
  nodes = ["a"]
  vip "192.0.2.9/24" {}
}`)
			r.Grant(name, "a")
		}
		r.ApplySpec("cluster {}")
		dryRun(r)
	}, "Unknown:true", "removed long ago")
	when("only in-sync replica", func(r *rig) { stopDB(r); r.SetInSync("db", "b") },
		"b is the only in-sync replica of db", "hanode force db --to a")
}

func TestReplacingAMember(t *testing.T) {
	when := daemontest.Cases(t, newRig, func(r *rig) string {
		return r.done(r.h.MemberReplace(r.ctx, api.MemberRequest{Order: r.order, Name: "b"}, nil))
	})
	refusesToLoseB(when)
	when("volume that its service no longer has", func(r *rig) { r.ApplySpec(withoutVolume) }, "Note: b may have the only current files")
	when("standby", nil, "Decision:D-7", "MakeToken({Role:node Name:b Replace:b TTL:10m0s Who:alice})", nothingLogged)
	when("no token", failing("MakeToken"), "error(failed) injected")
}

func TestCreatingAToken(t *testing.T) {
	create := func(q api.TokenRequest) func(string, func(*rig), ...string) {
		return daemontest.Cases(t, newRig, func(r *rig) string { return r.done(r.h.TokenCreate(r.ctx, q)) })
	}
	create(api.TokenRequest{Role: "witness", TTLMs: api.Ms(time.Hour)})("witness", nil, "MakeToken({Role:witness TTL:1h0m0s})")
	create(api.TokenRequest{Role: "king"})("unknown role", nil, "error(usage)", noEffect)
	when := create(api.TokenRequest{Role: "node", Replace: "b"})
	when("replaces the newest replica", func(r *rig) { r.behind = "a" },
		"error(refused)", "run hanode member replace b --discard db", noEffect)
	when("no quorum", func(r *rig) { noQuorum(r); r.fail = "MakeToken" }, "error(no-quorum)")
}

func TestLeavingTheCluster(t *testing.T) {
	when := daemontest.Cases(t, newRig, func(r *rig) string { return r.done(r.h.Leave(r.ctx, api.LeaveRequest{Order: r.order}, nil)) })
	when("standby", func(r *rig) { r.Grant("db", "b") }, "a was removed", "End(false)", "!Drain:")
	when("active", func(r *rig) { r.OnCommit(func(*state.Command) { r.Grant("db", "b") }) },
		"calls:[Verify([{Service:db From:a To:b}]) End(false)]", "Drain:true", "MemberRemove:{Name:a}", "!Undrain:")
	when("plan", dryRun, "Order:removal of a", "move db to b", "and stop its daemon", "Verdict:nothing", "!End(", nothingLogged)
	when("stale plan", stalePlan, "error(moved)", noEffect)
	when("needed for the quorum", func(r *rig) { r.Down("w") }, "error(refused)", noEffect)
	when("no standby", func(r *rig) { r.SetInSync("db", "a") }, "error(refused)", "hanode leave --force", noEffect)
	when("newest replica", func(r *rig) { r.behind = "b" }, "error(refused)", "data is at risk", noEffect)
	unreleased := func(inSync ...string) func(*rig) {
		return func(r *rig) {
			r.SetInSync("db", inSync...)
			r.ApplySpec("cluster {}")
			r.h.StateDir = t.TempDir()
			file := r.h.StateDir + "/volumes/db.json"
			if err := errors.Join(os.Mkdir(filepath.Dir(file), 0o700), disks.Write(file, disks.Kept{Had: map[string]disks.Place{"data": {}}})); err != nil {
				t.Error(err)
			}
		}
	}
	when("newest replica of a deleted service", unreleased("a"), "error(refused)", "hanode volume release db/data", "--discard db", noEffect)
	when("replica of a service that the log has forgotten", func(r *rig) {
		unreleased("a", "b")(r)
		if err := os.Rename(r.h.StateDir+"/volumes/db.json", r.h.StateDir+"/volumes/old.json"); err != nil {
			t.Error(err)
		}
		dryRun(r)
	}, "Unknown:true", "only current files of old/data", "!Verdict:nothing")
	when("volume that its service no longer has", func(r *rig) {
		unreleased("a", "b")(r)
		r.ApplySpec(withoutVolume)
		dryRun(r)
	}, "Unknown:true", "only current files of db/data", "!Verdict:nothing")
	when("one of two replicas of a deleted service", unreleased("a", "b"), "a was removed")
	when("verification fails", failing("Verify"), "error(failed) injected", nothingLogged)
	when("drain times out", stillActive, "error(timeout)", "Undrain:true", "!MemberRemove:", "!End(")
	when("drain of a drained node times out", func(r *rig) {
		stillActive(r)
		r.EditMember("a", func(m *state.Member) { m.Drained = true })
	}, "error(timeout)", "!Undrain:")
}

func stillActive(r *rig) {
	r.statuses = []api.Status{{Members: []api.Member{{Name: "a", State: api.MemberDraining}},
		Services: []api.Service{{Name: "db", Active: "a"}, {Name: "web", Active: "b"}}}}
}

func TestDrainingANode(t *testing.T) {
	drain := func(name string, allowDown bool) func(string, func(*rig), ...string) {
		return daemontest.Cases(t, newRig, func(r *rig) string {
			q := api.MemberRequest{Order: r.order, Name: name, AllowDown: allowDown}
			return r.done(r.h.Drain(r.ctx, q, func(s api.Step) { r.calls = append(r.calls, s.Text) }))
		})
	}
	noStandby := func(r *rig) { r.SetInSync("db", "a") }
	drain("z", false)("unknown", nil, "error(not-found)", noEffect)
	drain("w", false)("witness", nil, "error(usage) w is a witness", noEffect)
	when := drain("a", false)
	when("active", nil, "a is drained", "MemberSet:{Name:a Drain:true}", "!Desire(")
	when("plan", dryRun, "N:1 Of:2 Text:move db to b", "Risk:{Text:[{Service:db From:a To:b}]}", "unverified",
		"!same time", nothingLogged)
	when("plan on a node that is starting", func(r *rig) { stopDB(r); dryRun(r); notAdmitted(r) }, "error(no-quorum)")
	when("no standby", noStandby, "error(refused)", "no other node can take db", noEffect)
	when("standby just started", func(r *rig) {
		noStandby(r)
		r.Step(decide.Received{From: 2, Frame: &decide.Beat{Inc: 2}})
	}, "waiting for a node to become ready", "error(refused)", "no other node can take db", nothingLogged)
	when("capacity for one of two", func(r *rig) {
		r.ApplySpec("node \"b\" { capacity = 1 }\n" + daemontest.Service("db", "load = 1") + daemontest.Service("web", "load = 1"))
		r.Grant("web", "a")
	}, "error(refused)", "no other node can take web")
	when("verification fails", failing("Verify"), "error(failed) injected", nothingLogged)
	when("refused", logRefuses, "error(refused)")
	when("daemon stopped", stopped, "error(failed) injected")
	when("timeout", stillActive, "error(timeout) db is still active on a")
	when = drain("a", true)
	when("allow down", noStandby, "Desire(db stop)", "Drain:true")
	when("plan to stop", func(r *rig) { noStandby(r); dryRun(r) }, "stop db, which no other node can take", "!Desire(")
	when("stop fails", func(r *rig) { noStandby(r); r.fail = "Desire" }, "error(failed) injected")
}

func TestUndrainingANode(t *testing.T) {
	when := daemontest.Cases(t, newRig, func(r *rig) string { return r.done(r.h.Undrain(r.ctx, api.MemberRequest{Name: "b"}, nil)) })
	when("member", nil, "MemberSet:{Name:b Undrain:true}")
	when("unknown", withoutB, "error(not-found)", noEffect)
}

func TestRemoteOperators(t *testing.T) {
	create := func(name, role string) func(string, func(*rig), ...string) {
		return daemontest.Cases(t, newRig, func(r *rig) string {
			return r.done(r.h.OperatorCreate(r.ctx, api.OperatorRequest{Order: r.order, Name: name, Role: role}, nil))
		})
	}
	create("bob", "king")("unknown role", nil, "error(usage) unknown role", noEffect)
	create("b o b", "read")("invalid name", nil, "error(usage)", noEffect)
	when := create("bob", "read")
	when("create", nil, "secret", "MakePass(bob read alice)")
	when("not admitted", notAdmitted, "error(no-quorum)", noEffect)
	when("cannot sign", failing("MakePass"), "error(refused) cannot create a credential for bob: injected")
	when = daemontest.Cases(t, newRig, func(r *rig) string { return result(r.h.Operators(r.ctx)) })
	when("list", func(r *rig) {
		r.Edit(func(st *state.State) { st.Operators = []state.Operator{{Name: "bob", Role: "read"}} })
	}, "[{Name:bob Role:read}]")
	when("daemon stopped", stopped, "error(failed)")
}

func TestReplaceReportsThatByHasNoEffect(t *testing.T) {
	when := daemontest.Cases(t, newRig, func(r *rig) string {
		return r.done(r.h.MemberReplace(r.ctx, api.MemberRequest{Order: r.order, Name: "b", By: "a"}, nil))
	})
	when("command", func(*rig) {}, "--by has no effect", "hanode member remove b")
	when("plan", dryRun, "--by has no effect")
}
