package replicator

import (
	"errors"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
)

func asPostgres(s *cluster.ServiceSpec) { s.Replication.Engine = cluster.EnginePostgres }

// samplesIn returns how often each node's database is queried in a time.
func (r *rig) samplesIn(d time.Duration) (a, b int) {
	r.do(func() { r.a.samples, r.b.samples = 0, 0 })
	time.Sleep(d)
	r.do(func() { a, b = r.a.samples, r.b.samples })
	return a, b
}

func TestASteadyDatabaseIsQueriedLessOften(t *testing.T) {
	fast := func(s *cluster.ServiceSpec) { asPostgres(s); s.Detection = "fast" }
	for name, c := range map[string]struct {
		mode             string
		change           func(*cluster.ServiceSpec)
		primary, standby int
	}{
		"sync":           {cluster.ReplicationSync, asPostgres, 50, 20},
		"strict":         {cluster.ReplicationStrict, asPostgres, 50, 20},
		"async":          {cluster.ReplicationAsync, asPostgres, 100, 20},
		"fast detection": {cluster.ReplicationSync, fast, 100, 40},
		"script":         {cluster.ReplicationSync, func(*cluster.ServiceSpec) {}, 100, 40},
	} {
		withChangedRig(t, c.mode, c.change, func(r *rig) {
			time.Sleep(5*time.Second + time.Millisecond)
			if a, b := r.samplesIn(10 * time.Second); a != c.primary || b != c.standby {
				r.Errorf("%s: %d and %d queries in 10 s, want %d and %d", name, a, b, c.primary, c.standby)
			}
		})
	}
}

func TestASteadyPrimaryReactsWithinOnePoll(t *testing.T) {
	for name, c := range map[string]struct {
		fault   func(*rig)
		noticed func(*rig) bool
	}{
		"the standby's node is silent": {func(r *rig) { r.silent = cluster.SetOf(2) }, func(r *rig) bool { return r.a.samples > 0 }},
		"the tenure has ended":         {func(r *rig) { r.a.tenure = 0 }, func(r *rig) bool { return r.a.samples > 0 }},
		"the database has stopped":     {func(r *rig) { r.a.state = "" }, func(r *rig) bool { return r.a.Status().Replicas[0].State == "stopped" }},
	} {
		withChangedRig(t, cluster.ReplicationSync, asPostgres, func(r *rig) {
			time.Sleep(5 * time.Second)
			r.do(func() { r.a.samples = 0 })
			r.await("the primary is queried", func() bool { return r.a.samples > 0 })
			r.do(func() { r.a.samples = 0; c.fault(r) })
			if time.Sleep(primaryPoll + time.Millisecond); !r.holds(func() bool { return c.noticed(r) }) {
				r.Errorf("%s: not noticed", name)
			}
		})
	}
}

// The driver releases waiting commits with a sample in the next 300 ms.
func TestAPrimaryIsQueriedSoonAfterItsStandbysHaveChanged(t *testing.T) {
	withChangedRig(t, cluster.ReplicationSync, asPostgres, func(r *rig) {
		time.Sleep(5 * time.Second)
		r.do(func() { r.facts.Peers = r.facts.Peers[:1]; r.commit(cluster.SetOf(1)) })
		if a, _ := r.samplesIn(300 * time.Millisecond); a < 2 {
			r.Errorf("%d queries in 300 ms", a)
		}
	})
}

func TestSavedDataIsListedAgainSoonAfterAnError(t *testing.T) {
	withRig(t, cluster.ReplicationSync, func(r *rig) {
		r.do(func() { r.b.state, r.b.unlisted = "primary", errors.New("input/output error") })
		r.await("b has left", func() bool { return !r.inSync() })
		r.await("b is in sync again", r.inSync)
		r.do(func() { r.b.unlisted = nil })
		if time.Sleep(1500 * time.Millisecond); len(r.b.Status().Divergent) != 1 {
			r.Errorf("the saved data is not listed: %+v", r.b.Status())
		}
	})
}
