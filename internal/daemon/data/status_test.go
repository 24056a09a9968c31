package data

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/replication/image"
	"github.com/hanode/hanode/replication/loss"
	"github.com/hanode/hanode/replication/server"
)

func TestTheProgramsLearnOfRewindsAndFullDisks(t *testing.T) {
	withRig(t, func(r *rig) {
		f := heldBy(2, 2)
		f.Rewind.Number = 1
		r.v.SetFacts(f)
		r.equal("rewind in progress", r.rewinding, true)
		r.v.SetFacts(heldBy(2, 2))
		r.equal("rewind in progress", r.rewinding, false)
		r.report(server.Status{Role: "active", Patch: true, Volumes: []server.Volume{{Mounted: true, UsedBytes: 1}}})
		r.equal("rewind in progress", r.rewinding, true)
		r.wantText(r.full, "is full")
	})
}

func TestAStandbyIsReportedAsBehindOnlyUntilItIsInSync(t *testing.T) {
	withRig(t, func(r *rig) {
		r.must(r.lead())
		r.report(server.Status{Role: "active", Replicas: []cluster.Copy{{Member: 2, Connected: true}}})
		r.equal("replica that catches up", r.v.Coming(), "b: it is catching up")
		r.wantAlarm(alarm.StandbyBehind, "catching up")
		r.v.SetFacts(heldBy(1, 1, 2))
		synctest.Wait()
		r.equal("replica that catches up", r.v.Coming(), "")
		r.wantAlarm(nil, "")
	})
}

func TestThroughputAndProgressComeFromTheStatus(t *testing.T) {
	withRig(t, func(r *rig) {
		r.report(server.Status{Volumes: make([]server.Volume, 1)})
		r.report(server.Status{Volumes: []server.Volume{{Ops: 3, WriteBytes: 512}},
			Remotes: []cluster.Copy{{}, {Resync: &cluster.Resync{Files: 7}}}})
		r.equal("rate", fmt.Sprint(r.v.Rate(0)), "512 3")
		r.equal("progress", r.v.ResyncProgress(), 7)
	})
}

func TestAnInvalidResponseOfTheServerIsNoSuccess(t *testing.T) {
	withRig(t, func(r *rig) {
		r.must(r.lead())
		r.set(func() { r.status.Volumes, r.result = make([]server.Volume, 1), loss.Replica{Reachable: true} })
		r.equal("reachable", r.v.Replica(r.Context()).Reachable, true)
		r.set(func() { r.result = "junk" })
		r.wantText(r.v.Replica(r.Context()), "not responding")
		r.wantText(errOf(r.v.Verify(r.Context(), "v", nil)), "cannot unmarshal")
		done := r.v.HandTo("far")
		r.must(r.v.Drain(r.Context()))
		r.wantText(errOf(done()), "cannot unmarshal")
	})
}

func TestTheStatusIsReadAgainAfterAnImageHasGrown(t *testing.T) {
	withRig(t, func(r *rig) {
		r.report(server.Status{Volumes: []server.Volume{{Name: "v", Image: &image.Usage{SizeBytes: 1 << 30}}}})
		r.set(func() { r.spec.Volumes[0].Size, r.status.Volumes[0].Image.SizeBytes = 2<<30, 2<<30 })
		r.must(r.v.growOnce(r.Context()))
		r.must(r.v.growOnce(r.Context()))
		r.want(server.OrderGrow)
	})
}
