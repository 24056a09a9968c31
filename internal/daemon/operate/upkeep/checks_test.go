package upkeep

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/agent"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/daemon/local"
)

func newCheckedRig(t *testing.T) *rig {
	r := newRig(t)
	r.ApplySpec(daemontest.Web + daemontest.Service("db", `memory "state" { size = "4KiB" }`,
		`process "main" { start = ["/bin/true"] }`, `check "alive" { heartbeat = "main" }`))
	return r
}

// beating is a service whose process has sent a heartbeat at a time.
type beating struct {
	local.Service
	at cluster.Instant
}

func (beating) Spec() *cluster.ServiceSpec { return new(cluster.ServiceSpec) }

func (b beating) CheckWith(d *agent.Deps) { d.Heard = func(string) cluster.Instant { return b.at } }

func TestChecksAreListedForEachNode(t *testing.T) {
	when := daemontest.Cases(t, newCheckedRig, func(r *rig) string { return result(r.h.Checks(r.ctx)) })
	status := func(node, state string) *api.Status {
		return &api.Status{Node: node, Services: []api.Service{{Name: "db", Checks: []api.Check{{Name: "alive", State: state}}}}}
	}
	pausedFor := func(d time.Duration) func(*rig) {
		return func(r *rig) {
			r.status = *status("a", "ok")
			daemontest.Answer(r.Node("b"), api.OpStatus, status("b", "failed"), nil)
			r.Apply(&state.Command{CheckPause: &state.CheckPause{Service: "db", Check: "alive", Until: time.Now().Add(d).UnixMilli()}})
		}
	}
	when("no report", nil, "Service:db Name:alive", "State:unknown")
	when("pause over", pausedFor(-time.Hour), "Node:a State:ok", "Node:b State:failed", "!State:unknown")
	when("paused", pausedFor(time.Hour), "Node:a State:paused", "Node:b State:paused")
	when("no status", failing, "error(failed)")
	when("daemon stopped", stopped, "error(failed)")
}

func TestRunningAndPausingACheck(t *testing.T) {
	check := func(service, name, action string) func(string, func(*rig), ...string) {
		return daemontest.Cases(t, newCheckedRig, func(r *rig) string {
			daemontest.Answer(r.Node("b"), api.OpCheck, &api.Outcome{Text: "b ran it"}, nil)
			got := r.done(r.h.Check(r.ctx, api.CheckRequest{Order: r.order, Service: service, Check: name, Action: action}, nil))
			synctest.Wait()
			return show(got, "open:", r.Node("b").OpenConnections())
		})
	}
	check("mail", "alive", api.CheckRun)("unknown service", nil, "error(not-found) there is no service")
	check("web", "alive", api.CheckRun)("no checks", nil, "error(not-found) web has no checks")
	check("db", "dead", api.CheckRun)("unknown check", nil, "error(not-found)", "choose one of alive")
	check("db", "alive", "skip")("unknown action", nil, "error(usage)", noEffect)
	check("db", "alive", api.CheckResume)("resume", nil, "CheckPause:{Service:db Check:alive Who:alice}")
	when := check("db", "alive", api.CheckPause)
	when("pause", nil, "paused until 2000-01-01T01:00:00Z", "Until:946688400000", "hanode check list db")
	when("no quorum", noQuorum, "error(no-quorum)")
	when = check("db", "alive", api.CheckRun)
	when("plan", dryRun, "run the check once")
	when("succeeds", func(r *rig) { r.here = beating{at: r.Now()} }, "check db/alive succeeded on a", noEffect)
	when("fails", func(r *rig) { r.here = beating{at: 1} }, "error(failed) check db/alive failed on a", noEffect)
	when("active on b", func(r *rig) { r.Grant("db", "b") }, "b ran it", "open: 0")
}
