package status

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
)

// waitFor returns a wait with a timeout of a second, which shows the progress and the result.
func waitFor(service, goal string) func(*rig) string {
	return func(r *rig) string {
		ctx, cancel := context.WithTimeout(r.t.Context(), time.Second)
		defer cancel()
		var steps []string
		got := result(r.reporter.Wait(ctx, api.WaitRequest{Service: service, For: goal}, func(s api.Step) { steps = append(steps, s.Text) }))
		return show(steps, got) + "$"
	}
}

func TestWaitReturnsWhenItsGoalIsReached(t *testing.T) {
	when := daemontest.Cases(t, newRig, waitFor("db", api.WaitProtected))
	when("at once", nil, "[] {Text:db is protected on a")
	when("later", func(r *rig) {
		r.SetInSync("db", "a")
		time.AfterFunc(110*time.Millisecond, func() { r.SetInSync("db", "a", "b") })
	}, "[db is active, degraded [standby-behind]] {Text:db is protected on a")
	when("unknown service", func(r *rig) { r.ApplySpec(daemontest.Web) }, "error(not-found)")
	when("log not read yet", func(r *rig) { r.Edit(func(st *state.State) { *st = state.State{} }) },
		"error(timeout) db is not known on this node yet")

	daemontest.Cases(t, newRig, waitFor("db", "happy"))("unknown goal", nil, "error(usage) cannot wait")
	daemontest.Cases(t, newRig, waitFor("db", api.WaitRemoteInSync))("one site", nil, "error(usage) db has no second site")
	daemontest.Cases(t, newSiteRig, waitFor("db", api.WaitRemoteInSync))("remote", nil,
		"[] {Text:The replica on x at lyon is at most")

	when = daemontest.Cases(t, newSiteRig, waitFor("db", api.WaitProtected))
	when("away", (*rig).away, "db is protected at lyon")
	when("lyon unreachable", func(r *rig) { r.siteDown = true }, "error(timeout)", "; lyon is unreachable")
	when("daemon stops during the survey", func(r *rig) { time.AfterFunc(time.Millisecond, func() { r.Stop(io.EOF) }) },
		"[] error(failed) EOF")
}

func TestAWaitThatTimesOutGivesTheReasonOnce(t *testing.T) {
	when := daemontest.Cases(t, newRig, waitFor("db", api.WaitProtected))
	when("no note", func(r *rig) { r.desire("pause") }, "error(timeout) db is active, degraded [paused]$")
	when("active", func(r *rig) { r.unready("b") }, "error(timeout) db is active, degraded: the standby on b is not ready",
		"!; the standby")
	when("starting", func(r *rig) { r.unready("a") }, "error(timeout) db is starting, degraded; the service is not ready on a yet$")
}

func TestAnOperationThatDoesNotFinishSaysWhy(t *testing.T) {
	when := daemontest.Cases(t, newRig, func(r *rig) string {
		ctx, cancel := context.WithTimeout(r.t.Context(), 50*time.Millisecond)
		defer cancel()
		return result("done", r.reporter.UntilService(ctx, "db", nil, func(s *api.Service) bool { return s.State == api.StateActive }))
	})
	when("active", nil, "done")
	when("deleted", func(r *rig) { r.ApplySpec(daemontest.Web) }, "done")
	when("failed", func(r *rig) { r.unhealthy("a"); r.setupError = "no such user" },
		"error(timeout) the operation has not finished yet: db is not running: no such user")

	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.raise("hot", "db", "too hot")
		r.raise("cold", "web", "too cold")
		err := r.reporter.Until(t.Context(), 50*time.Millisecond, nil,
			func(*api.Status) (bool, string) { return false, "db is moving" })
		expect(t, result(nil, err), "error(timeout) the operation did not finish within 50ms: db is moving; on a: too hot (do:")
	})
}

func TestADoubtAboutTheStartDoesNotDelayAWaitForTheReplica(t *testing.T) {
	for _, reason := range []string{api.ReasonStartFailed, api.ReasonCheckPaused} {
		if !hasInSyncStandby(&api.Service{StandbyState: "in-sync", ProtectionReasons: []string{reason}}) {
			t.Error(reason)
		}
	}
}
