package replicator

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/replication/loss"
)

// wantRemoval checks what the loss rule says about the removal of b, from the reports of both replicators.
func (r *rig) wantRemoval(verdict loss.Verdict, sentence string) {
	r.Helper()
	time.Sleep(4 * time.Second) // for the next inspection
	a, b := r.a.Replica(r.Context()), r.b.Replica(r.Context())
	a.Node, b.Node = "a", "b"
	got := loss.Assess(loss.Inventory{Service: "db", Replicas: []loss.Replica{a, b}}, loss.Action{Kind: loss.Remove, Nodes: []string{"b"}})
	if got.Verdict != verdict || !strings.Contains(got.Sentence, sentence) {
		r.Errorf("got %v (%s), want %v (%s)", got.Verdict, got.Sentence, verdict, sentence)
	}
}

func TestRemovingAStandbyRisksItsSavedDataUntilThatIsDeleted(t *testing.T) {
	withRig(t, cluster.ReplicationSync, func(r *rig) {
		r.wantRemoval(loss.Nothing, "nothing: the data for db is also on a")
		r.do(func() { r.b.state = "primary" })
		r.await("b has saved its data", func() bool { return r.inSync() && r.b.alarms[alarm.Divergent.Code] })
		saved := r.b.Status().Divergent[0].Path
		r.wantRemoval(loss.Lost, saved)
		r.must(os.RemoveAll(saved))
		r.wantRemoval(loss.Nothing, "nothing: ")
	})
}

func TestAStandbyThatIsNotStreamingIsNotProvenToHaveNothing(t *testing.T) {
	withRig(t, cluster.ReplicationSync, func(r *rig) {
		r.must(r.b.StopStandby(r.Context()))
		r.wantRemoval(loss.Nothing, "unknown: the current data for db is on a, but b could not be checked")
	})
}

func TestRemovingAFormerPrimaryRisksOnlyDataThatIsKnownToBeUnsaved(t *testing.T) {
	for want, fault := range map[string]func(*rig){
		"has not saved that data yet": func(r *rig) { r.b.diverged = true },
		"since the forced failover":   func(r *rig) { r.facts.Forced = r.facts.Grant; r.commit(r.facts.InSync) },
	} {
		withRig(t, cluster.ReplicationAsync, func(r *rig) {
			r.must(r.grant(r.b))
			r.a.start()
			r.await("a is in sync", r.inSync)
			r.must(r.grant(r.a))
			r.wantRemoval(loss.Nothing, "b could not be checked") // as when the active node leaves the cluster

			r.do(func() { r.b.noClone = true; fault(r) })
			r.b.start()
			r.await("b reports the failed clone", func() bool { return r.b.alarms[alarm.ReplicationFailed.Code] })
			r.wantRemoval(loss.Unknown, want)
		})
	}
}

func TestNothingIsClonedIntoAFormerVolume(t *testing.T) {
	withRig(t, cluster.ReplicationSync, func(r *rig) {
		r.do(func() { r.b.state, r.b.unreleased = "", errors.New("release it") })
		r.must(os.RemoveAll(r.b.spec.Replication.DataDirectory))
		time.Sleep(time.Minute)
		if _, err := os.Stat(r.b.spec.Replication.DataDirectory); err == nil || r.b.Status().Replicas[0].Why != "release it" {
			r.Errorf("b was cloned, or does not name the cause: %+v", r.b.Status())
		}
		r.do(func() { r.b.unreleased = nil; r.commit(cluster.SetOf(1)) })
		r.await("b is in sync", r.inSync)
	})
}
