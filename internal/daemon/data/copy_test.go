package data

import (
	"context"
	"fmt"
	"hash/crc32"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/replication/image"
	"github.com/hanode/hanode/replication/memory"
	"github.com/hanode/hanode/replication/server"
)

// restart lets the volume server crash, and waits for the next attempt to start one.
func (r *rig) restart() {
	r.Helper()
	r.pass(shortRun)
	r.process.exit()
	r.want("start")
}

// Only a changed boot ID tells a replica or an archive that its unsynced writes may be lost.
func TestTheVolumeServerGetsTheBootIDOfTheKernel(t *testing.T) {
	withRig(t, func(r *rig) {
		kernel, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
		r.must(err)
		archived := r.v.Spec()
		archived.Rewind = new(cluster.RewindSpec)
		recorder, _ := (&archiveKeeper{World: &r.v.World, spec: archived}).config()
		if want := strings.TrimSpace(string(kernel)); r.launched.Start.Boot != want || recorder.Boot != want {
			r.Errorf("the boot ID is %q for the server and %q for the recorder, want %q", r.launched.Start.Boot, recorder.Boot, want)
		}
	})
}

func TestOnlyTheFirstVolumeServerMayCreateTheReplica(t *testing.T) {
	withRig(t, func(r *rig) {
		first := r.launched.Start
		r.restart()
		if next := r.launched.Start; !first.Make || !first.Found || next.Make || next.Found || next.Data != "5e" || !next.AloneDisk {
			r.Errorf("the first start is %+v, and the next %+v", first, next)
		}
		r.wantText(r.v.Unkeepable(), "is missing")
		r.must(os.WriteFile(r.v.file(), []byte("damaged"), 0o600))
		r.process.exit()
		r.pass(time.Minute)
		r.want("")
		r.wantAlarm(alarm.Volume, "records the volume locations")
		r.wantText(r.v.Disconnect(true), "records the volume locations")
	})
}

func TestAReplicaThatCannotBeOpenedRefusesEverythingUntilItCan(t *testing.T) {
	withRig(t, func(r *rig) {
		const why = "bad header"
		r.inject("start", why)
		r.restart()
		r.pass(2 * time.Second)
		r.want("start start start") // with backoff
		r.wantAlarm(alarm.Volume, why)
		short, cancel := context.WithTimeout(r.Context(), time.Second)
		defer cancel()
		_, verifyErr := r.v.Verify(short, "v", nil)
		for _, got := range []any{lastEvent[decide.Replica](r), r.v.Unopened(), verifyErr, r.v.Ready(short), r.v.Replica(r.Context()),
			r.v.Standing(r.Context()), r.v.CompareAnew(r.Context()), r.v.Replace(r.Context(), nil, 0), r.lead()} {
			r.wantText(got, why)
		}
		if own := lastEvent[decide.OwnReplica](r); own.State != cluster.ReplicaFailed {
			r.Errorf("the core got %+v", own)
		}
		r.inject("start", "")
		r.must(r.v.Ready(r.Context()))
		if own := lastEvent[decide.Replica](r); !own.Copy.Good || r.v.Unopened() != "" {
			r.Errorf("the core got %+v", own)
		}
		r.wantAlarm(nil, "")
	})
}

func TestAPromotionRefusesAReplicaThatWasRemountedAfterItsGrant(t *testing.T) {
	withRig(t, func(r *rig) {
		r.report(server.Status{Remounted: true})
		r.restart()
		r.wantText(r.lead(), "remounted during the promotion")
		r.want("")
		if own := lastEvent[decide.OwnReplica](r); own.State != cluster.ReplicaRemounted || !lastEvent[decide.DiskFailed](r).Ended {
			r.Errorf("the core got %+v", r.events)
		}
	})
}

func TestAPromotionReportsItsFailureOrItsSteps(t *testing.T) {
	withRig(t, func(r *rig) {
		r.inject("lead", hangs)
		r.wantText(r.lead(), "no progress for 2m")
		_, err := r.v.Lead(r.Context(), 4, func() bool { return false })
		r.wantText(err, "not ready")
		if failed := lastEvent[decide.DiskFailed](r); failed.Ended || r.v.Leads() {
			r.Errorf("a promotion that can be retried gives %+v", failed)
		}
		r.inject("lead", "bad patch")
		r.report(server.Status{Patch: true})
		r.set(func() {
			r.led = server.Led{Spent: true, Rewinds: []cluster.RewindResult{{Outcome: cluster.RewindFailed, Why: "no space"}}}
		})
		r.wantText(r.lead(), "bad patch")
		r.wantText(lastEvent[decide.DiskFailed](r), "bad patch")
		r.wantAlarm(alarm.RewindFailed, "no space")
		r.report(server.Status{})
		r.wantAlarm(nil, "")

		r.inject("lead", "")
		r.set(func() {
			r.led = server.Led{RolledBack: true, Applied: 2, Images: []string{"checked"}, Left: []string{"too new"},
				Rewinds: []cluster.RewindResult{{Number: 1, Outcome: cluster.Rewound}},
				Regions: []memory.Region{{Name: "x"}, {Name: "y", Number: 1, AgeMs: 12345}}}
		})
		steps, err := r.v.Lead(context.Background(), 3, func() bool { return true })
		r.must(err)
		for _, step := range []string{"rolled back", "rewind 1 completed", "checked", "2 operations replayed", "x is empty", "y restored", "taken 12", "too new"} {
			r.wantText(steps, step)
		}
		if own := lastEvent[decide.OwnReplica](r); own.State != cluster.ReplicaClosed {
			r.Errorf("the active replica is reported as %+v", own)
		}
	})
}

func TestOnlyAnUnrequestedExitOfTheActiveServerAsksForANewGrant(t *testing.T) {
	fence := func(r *rig) { r.must(r.v.Fence(r.Context(), "a move")); r.must(r.v.Gone(r.Context())) }
	depose := func(r *rig) { r.launched.Events.Deposed("its lease expired") }
	for _, c := range []struct {
		end                    func(*rig)
		fault, requests, cause string
	}{
		{fence, "", "fence start", ""},
		{fence, "fence", "fence start", ""},
		{fence, "exit", "fence start", ""},
		{func(r *rig) { r.exit() }, "fence", "fence", ""},
		{func(r *rig) { r.exit() }, "exit", "fence", ""},
		{depose, "", "fence start", "its lease expired"},
		{depose, "fence", "fence start", "its lease expired"},
		{func(r *rig) { r.process.exit() }, "", "start", "its volume server exited: "},
	} {
		withRig(t, func(r *rig) {
			r.must(r.lead())
			r.want("lead")
			r.inject(c.fault, "stuck")
			c.end(r)
			r.pass(time.Second)
			r.want(c.requests)
			if got := lastEvent[decide.DiskFailed](r); got.Text != c.cause || got.Ended != (c.cause != "") || r.v.Leads() {
				r.Errorf("%+v: the core got %+v", c, got)
			}
		})
	}
}

func TestEventsOfTheServerReachTheCoreAndTheAlarms(t *testing.T) {
	withRig(t, func(r *rig) {
		on := r.launched.Events
		on.Replica(cluster.Copy{Why: "too slow"})
		r.wantText(lastEvent[decide.Replica](r), "too slow")
		on.CaughtUp(cluster.CaughtUp{})
		r.equal("service that has caught up", lastEvent[decide.CaughtUp](r).Service, 1)
		on.Said(server.Said{Pid: 7, Healthy: true})
		r.equal("heartbeat", r.heartbeat, service.Report{PID: 7, Healthy: true})
		on.Higher(9)
		r.wantText(lastEvent[decide.HigherEpoch](r), "Epoch:9")
		on.Rewound(cluster.RewindResult{Why: "too late"})
		r.wantText(lastEvent[decide.Rewound](r), "too late")
		on.Alarm(alarm.DiskSlow.Code, "fsync took 9s")
		r.wantAlarm(alarm.DiskSlow, "fsync took 9s")
		r.restart()
		on.Failed("input/output error")
		r.wantAlarm(alarm.CopyFailed, "reports I/O errors")
		r.must(r.lead())
		on.Failed("no space left on device")
		r.wantText(lastEvent[decide.DiskFailed](r), "its disk is full")
		r.v.GoAlone()
		r.want("lead alone")
	})
}

func TestANewModeRestartsOnlyAStandbysServer(t *testing.T) {
	withRig(t, func(r *rig) {
		change := func(mode, requests string) {
			r.Helper()
			r.set(func() { r.spec.Volumes[0].Mode = mode })
			r.v.SpecChanged()
			r.want(requests)
		}
		change("sync", "")
		change("async", "stop start")
		r.inject("stop", hangs)
		change("sync", "stop start")
		r.must(r.lead())
		if change("async", "lead"); r.facts.Holder.Member != 1 || r.facts.DiskHung != 0 {
			r.Errorf("the server has the facts %+v", r.facts)
		}
	})
}

func TestAHandoverSucceedsOnlyAfterADrainThatTheRemoteReplicaConfirms(t *testing.T) {
	for fault, want := range map[string]string{"": "<nil>", "drain": "did not stop gracefully", "undrain": "did not stop gracefully", server.OrderHandTo: "broken"} {
		withRig(t, func(r *rig) {
			r.must(r.lead())
			r.report(server.Status{Remotes: []cluster.Copy{{Member: 9, Connected: true, Good: true, LagMs: 5000, LagBytes: 8192}}})
			short, cancel := context.WithTimeout(r.Context(), time.Second)
			defer cancel()
			r.must(r.v.Near(short, "far", time.Minute))
			r.wantText(r.v.Near(short, "far", time.Second), "behind")
			r.inject(fault, "broken")
			done := r.v.HandTo("far")
			if err := r.v.Drain(r.Context()); (err != nil) != (fault == "drain") {
				r.Errorf("with the fault %q, the drain returns %v", fault, err)
			}
			if fault == "undrain" {
				r.v.Undrain()
				r.want("lead drain " + server.OrderHandTo + " undrain")
			}
			_, err := done()
			r.wantText(err, want)
		})
	}
}

func TestAlarmsFollowTheStatusOfTheServer(t *testing.T) {
	standby := func(c cluster.Copy) server.Status {
		c.Member = 2
		return server.Status{Role: "active", Replicas: []cluster.Copy{c}}
	}
	volume := func(v server.Volume) server.Status { return server.Status{Role: "active", Volumes: []server.Volume{v}} }
	withRig(t, func(r *rig) {
		r.must(r.lead())
		for _, c := range []struct {
			status server.Status
			kind   *alarm.Kind
			text   string
		}{
			{server.Status{Aside: []server.Aside{{Operations: 2, Lost: 3}}}, alarm.Divergent, "2 operations (3 earlier"},
			{standby(cluster.Copy{}), alarm.StandbyBehind, "b is not in sync: it is not connected"},
			{standby(cluster.Copy{Failed: "bad disk"}), alarm.StandbyBehind, "bad disk"},
			{standby(cluster.Copy{Connected: true, Resync: &cluster.Resync{DoneBytes: 1, TotalBytes: 4}}), alarm.StandbyBehind, "25"},
			{standby(cluster.Copy{Connected: true}), alarm.StandbyBehind, "catching up"},
			{server.Status{Role: "active", Slowed: 4096}, alarm.Lag, "throttled"},
			{server.Status{Role: "active", Remotes: []cluster.Copy{{Member: 9, Remote: true, LagMs: 9000, AgeMs: 9000, MaxLagMs: 1000}}}, alarm.SiteLag, "far"},
			{server.Status{Role: "active", Regions: []memory.Region{{Name: "x", LateMs: 5000}}}, alarm.CheckpointLate, "region x"},
			{volume(server.Volume{Mounted: true, UsedBytes: 1, FreeBytes: 1, FreeInodes: new(int64)}), alarm.DiskFull, "0 inodes"},
			{volume(server.Volume{Name: "v", Image: new(image.Usage)}), alarm.DiskFull, "the image of volume v"},
			{server.Status{Role: "standby", Own: cluster.Copy{Why: "it is newer"}}, alarm.ReplicaHeld, "it is newer"},
			{server.Status{Role: "active", Failed: "bad sector"}, alarm.WriteFailed, "bad sector"},
			{server.Status{Role: "standby", Failed: "bad sector"}, alarm.CopyFailed, "bad sector"},
			{server.Status{RepairWaits: "nothing is free", Volumes: make([]server.Volume, 1)}, alarm.ResyncNoSpace, "nothing is free"},
		} {
			r.report(c.status)
			r.pass(spaceCheck)
			r.wantAlarm(c.kind, c.text)
			r.report(server.Status{Role: "active"})
			r.pass(spaceCheck)
			r.wantAlarm(nil, "")
		}
	})
}

func TestAnImageThatCannotGrowIsTriedAgain(t *testing.T) {
	withRig(t, func(r *rig) {
		sized := func(size int64) server.Status {
			return server.Status{Volumes: []server.Volume{{Name: "v", Layout: "image", Image: &image.Usage{SizeBytes: size, FreeBytes: size, FreeInodes: 1}}}}
		}
		r.must(r.lead())
		r.set(func() { r.spec.Volumes[0].Size = 2 << 30 })
		r.inject(server.OrderGrow, "no space")
		r.report(sized(1 << 30))
		r.pass(growRetry)
		r.want("lead " + server.OrderGrow + " " + server.OrderGrow)
		r.wantAlarm(alarm.ImageGrowthFailed, "no space")
		r.report(sized(2 << 30))
		r.pass(growRetry)
		r.wantAlarm(nil, "")
	})
}

func TestAScrubRunsAtItsIntervalAndReportsDifferences(t *testing.T) {
	withRig(t, func(r *rig) {
		r.set(func() {
			r.spec.Volumes[0].Scrub, r.result = 2*time.Minute, map[string]any{"differences": []any{map[string]any{"path": "table"}}}
		})
		r.report(server.Status{Own: cluster.Copy{State: "following", Good: true}, Verify: &cluster.Resync{Files: 7}})
		r.pass(2 * time.Minute)
		r.want("") // a new replica has just been compared
		r.pass(time.Minute)
		r.want(server.OrderVerify)
		r.wantText(r.args, fmt.Sprint(scrubRate))
		r.wantAlarm(alarm.CopiesDiffer, "table")
		r.set(func() { r.result = server.Verified{} })
		r.pass(2 * time.Minute)
		r.want(server.OrderVerify)
		r.wantAlarm(nil, "")

		r.inject(server.OrderVerify, hangs)
		short, cancel := context.WithTimeout(r.Context(), 3*time.Second)
		defer cancel()
		var progress api.Step
		_, err := r.v.Verify(short, "v", func(s api.Step) { progress = s })
		r.wantText(err, "did not respond")
		r.wantText(progress.Text, "v on a: 7 files")
	})
}

func TestAResyncReturnsWhenItHasBegun(t *testing.T) {
	for _, c := range []struct {
		status               server.Status
		fault, requests, err string
	}{
		{server.Status{Pos: cluster.Position{Seq: 1}}, "", "distrust start", "<nil>"},
		{server.Status{Own: cluster.Copy{Resync: new(cluster.Resync)}}, "", "distrust start", "<nil>"},
		{server.Status{}, "", "distrust start", "has not connected"},
		{server.Status{}, "read-only", "distrust start", "read-only"},
		{server.Status{Failed: "no space", Inconsistent: "resync"}, "", "distrust start", "interrupted"},
		{server.Status{Own: cluster.Copy{Why: "it is newer"}}, "", "", "suspended"},
	} {
		withRig(t, func(r *rig) {
			r.report(c.status)
			r.inject("distrust", c.fault)
			r.wantText(r.v.CompareAnew(context.Background()), c.err)
			r.want(c.requests)
		})
	}
}

func TestAReplicaThatMayBeNeededIsNeitherDeletedNorInvalidated(t *testing.T) {
	withRig(t, func(r *rig) {
		backing := r.v.backings()[0]
		r.must(os.MkdirAll(backing, 0o700))
		r.must(os.WriteFile(backing+"/header", nil, 0o600))
		for _, f := range []decide.Facts{heldBy(2, 1, 2), heldBy(0), heldBy(1)} {
			r.v.SetFacts(f)
			r.wantText(r.v.CompareAnew(r.Context()), "the replica was kept")
			r.wantText(r.v.Replace(r.Context(), r.v.Present(), r.v.Tenure()), "the replica was kept")
			r.want("start")
		}
		r.v.SetFacts(heldBy(2, 2))
		judgedIn, next := r.v.Tenure(), heldBy(2, 2)
		next.Epoch, next.Grant = next.Epoch+1, next.Epoch+1
		r.v.SetFacts(next)
		r.wantText(r.v.Replace(r.Context(), r.v.Present(), judgedIn), "since the replicas were compared")
		if r.want("start"); len(r.v.Present()) == 0 {
			r.Error("an outdated plan has deleted the replica")
		}
		r.wantText(r.v.Replace(r.Context(), r.v.Present(), r.v.Tenure()), "the new one is incomplete")
		if r.want("start"); len(r.v.Present()) != 0 || !r.launched.Start.Make {
			r.Errorf("the replica in %q was not replaced", r.v.Present())
		}
		r.must(r.lead())
		r.wantText(r.v.Replace(r.Context(), nil, 0), "has become active")
		r.wantText(r.v.Release(r.Context(), cluster.Position{}), "has become active")
	})
}

func TestAFailedReplicaIsNoEvidenceOfData(t *testing.T) {
	withRig(t, func(r *rig) {
		r.wantText(r.v.Standing(r.Context()).WhyNot, "not received any data")
		st := server.Status{Failed: "bad sector", Inconsistent: "resync", Pos: cluster.Position{Seq: 9}, Preserved: &cluster.Position{Seq: 5},
			Own: cluster.Copy{Remote: true, AgeMs: 999}}
		for _, st.Promotable = range []bool{false, true} {
			r.report(st)
			own, offer := r.v.Replica(r.Context()), r.v.Standing(r.Context())
			if own.Reachable != st.Promotable || (offer.WhyNot == "") != st.Promotable || offer.Pos.Seq != 5 || offer.Age != time.Second {
				r.Errorf("promotable %v: the replica is %+v and offers %+v", st.Promotable, own, offer)
			}
		}
		r.inject("status", hangs)
		r.wantText(r.v.Replica(r.Context()).Why, "not responding")
		r.wantText(r.v.Standing(r.Context()).WhyNot, "did not respond")
	})
}

func TestAReplicaThatCannotBeExaminedReportsItsReceipt(t *testing.T) {
	withRig(t, func(r *rig) {
		receipt := fmt.Appendf(nil, "%-504s", `{"accepted":{"seq":7}}`)
		r.must(os.WriteFile(r.v.receiptFile(), fmt.Appendf(nil, "%08x%s", crc32.ChecksumIEEE(receipt), receipt), 0o600))
		r.inject("status", hangs)
		r.equal("position", r.v.Replica(r.Context()).Reached, cluster.Position{Seq: 7})
		r.must(r.v.Replace(r.Context(), nil, 0))
		r.equal("position after a replace", server.Reached(r.v.receiptFile()), cluster.Position{})
	})
}
