package sim

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
)

// With random values in all heartbeats, every member must take the same actions at the same times.
func TestNoDecisionDependsOnUnverified(t *testing.T) {
	for seed := range uint64(6) {
		o, rng := Options{Seed: seed}, rand.New(rand.NewPCG(seed, 0))
		want := Run(o)
		o.tamper = func(e event) decide.Frame {
			return withReports(e.frame, func(r *decide.Report) { r.Unverified = rng.IntN(2) == 0 })
		}
		if got := Run(o); got.Err != nil || got.Hash != want.Hash {
			t.Errorf("seed %d took another path, with %d instead of %d events: %v", seed, got.Events, want.Events, got.Err)
		}
	}
}

// An unverified standby ends PROTECTED on every node within the kick time, also if its heartbeats are lost. A former active node
// has not reported on its verification, so its last heartbeat in that role must not count at all.
func TestAnUnverifiedStandbyDoesNotProtect(t *testing.T) {
	db := serviceConfig{name: "db", kind: "cold", nodes: []string{"a", "b"}, options: "verify \"v\" {\nexec = [\"/bin/true\"]\n}\n"}
	for name, x := range map[string]struct{ switchover, losesBeats bool }{
		"standby": {}, "standby with lost heartbeats": {false, true}, "former active": {true, false}, "former active with lost heartbeats": {true, true},
	} {
		t.Run(name, func(t *testing.T) {
			withServices(t, "a b w", []serviceConfig{db}, func(d *deployment, s *session) {
				w, standby := d.sites[0].world, d.named("b")
				if x.switchover {
					standby = d.named("a")
				}
				want := func(protected bool) {
					t.Helper()
					for _, m := range where(d.machines, (*machine).isNode) {
						if st := statusOn(s, m, true); protected != (st.Service("db").Protection == api.Protected) && !t.Failed() {
							t.Errorf("at %v: %s", time.Duration(w.t), describe(st))
						}
					}
				}
				want(true)
				standby.unverified = true
				standby.tend(standby.core.State().ServiceByName("db"))
				w.o.tamper = func(e event) decide.Frame {
					if x.losesBeats && int(e.from) == standby.i && e.frame.Kind() == new(decide.Beat).Kind() {
						return nil
					}
					return e.frame
				}
				if x.switchover {
					d.happenToDB(s, "switchover", "b")
				} else {
					s.runFor(standby.core.State().Timing().Kick)
				}
				for range 100 {
					s.runFor(quantum)
					want(false)
				}
				if v := statusOn(s, d.named(d.servedBy("db")[0]), true).Service("db"); len(v.ProtectionReasons) == 0 && v.Note == "" {
					t.Error("the status gives no reason")
				}
				standby.unverified, w.o.tamper = false, nil
				s.runFor(settleFor)
				want(true)
			})
		})
	}
}
