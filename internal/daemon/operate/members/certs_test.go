package members

import (
	"context"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/daemon/daemontest"
)

func TestStateOfACertificate(t *testing.T) {
	when := daemontest.Cases(t, newRig, func(r *rig) string { return result(r.h.CertStatus(r.ctx)) })
	expires := func(in time.Duration) func(*rig) {
		return func(r *rig) {
			r.EditMember("b", func(m *state.Member) { m.Serial, m.CertEnd = "1", time.Now().Add(in).UnixMilli() })
		}
	}
	when("not reported", nil, "Member:b Role:node State:unknown", "!Next:")
	when("new", expires(pki.MemberLife), "State:ok", "!Next:")
	when("old", expires(time.Hour), "State:due", "Next:[hanode cert renew]")
	when("expired", expires(0), "State:expired", "Next:[hanode cert renew]")
	when("removed", withoutB, "!Member:b")
	when("daemon stopped", stopped, "error(failed)")
}

func TestRenewalWaitsForTheReachableMembers(t *testing.T) {
	renew := func(member string) func(string, func(*rig), ...string) {
		return daemontest.Cases(t, newRig, func(r *rig) string {
			ctx, cancel := context.WithTimeout(r.ctx, time.Minute)
			defer cancel()
			return r.done(r.h.CertRenew(ctx, api.CertRequest{Order: r.order, Member: member}, nil))
		})
	}
	follow := func(r *rig, names ...string) {
		for _, name := range names {
			time.AfterFunc(time.Second, func() { r.EditMember(name, func(m *state.Member) { m.Serial = "2" }) })
		}
	}
	renew("z")("unknown", nil, "error(not-found)", noEffect)
	renew("b")("one", func(r *rig) { follow(r, "b") }, "renewed 1 of 1", "{Name:b Renew:true}", "!{Name:a", "!reachable again")
	when := renew("")
	when("plan", dryRun, "renew the certificate of a, b, w", noEffect)
	when("refused", logRefuses, "error(refused)", noEffect)
	when("witness lost", func(r *rig) { r.Down("w"); follow(r, "a", "b") }, "renewed 2 of 3", "w will renew when reachable again")
	when("late", func(r *rig) { follow(r, "a") }, "error(timeout) certificates not renewed yet: b, w")
	when("daemon stops", func(r *rig) { time.AfterFunc(time.Second, func() { stopped(r) }) }, "error(failed)", "injected")
}
