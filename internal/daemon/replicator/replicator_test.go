package replicator

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
)

func TestARestartedStandbyJoinsOnlyAfterItWasDropped(t *testing.T) {
	for _, mode := range []string{cluster.ReplicationSync, cluster.ReplicationAsync} {
		withRig(t, mode, func(r *rig) {
			var gen cluster.Generation
			r.do(func() { gen = r.facts.Gen; r.b.restart() })
			r.await("b has left and joined", func() bool { return r.facts.Gen == gen+2 && r.inSync() && r.b.state == "streaming" })
		})
	}
}

func TestAStandbyThatMakesNoProgressRaisesAnAlarm(t *testing.T) {
	withRig(t, cluster.ReplicationSync, func(r *rig) {
		r.do(func() { r.b.stuck = true; r.b.restart() })
		r.await("b raises the alarm", func() bool { return r.b.alarms[alarm.ReplicationFailed.Code] })
		if why := r.b.Status().Replicas[0].Why; !strings.Contains(why, "neither streams nor replays") {
			r.Errorf("the reason is %q", why)
		}
		r.do(func() { r.b.stuck, r.b.state = false, "streaming" })
		r.await("the alarm has ended", func() bool { return !r.b.alarms[alarm.ReplicationFailed.Code] })
	})
}

func TestARestartedStandbyIsNotPromoted(t *testing.T) {
	withRig(t, cluster.ReplicationSync, func(r *rig) {
		r.do(func() { r.noLog = true; r.b.restart() })
		r.await("b reports that it cannot take over", func() bool { return r.b.ownState == cluster.ReplicaFailed })
	})
	withRig(t, cluster.ReplicationSync, func(r *rig) {
		r.do(r.b.restart) // after its last report
		err := r.grant(r.b)
		if time.Sleep(5 * time.Second); err == nil || !strings.Contains(err.Error(), "hanode force") || r.holds(func() bool { return r.b.promotions > 0 }) {
			r.Errorf("b was promoted, or the error names no remedy: %v", err)
		}
	})
}

func TestAPrimaryThatCrashesWaitsAgainFromItsFirstCommit(t *testing.T) {
	withRig(t, cluster.ReplicationSync, func(r *rig) {
		var gen cluster.Generation
		r.do(func() { gen = r.facts.Gen; r.a.restart() })
		r.await("b has left and joined", func() bool { return r.facts.Gen == gen+2 && r.inSync() })
		if r.holds(func() bool { return r.a.promotions != 2 || r.a.promotedUnguarded }) {
			r.Error("a was not promoted once more, with its waits")
		}
	})
}

func TestAStandbyDoesNotJoinWhileItIsBehind(t *testing.T) {
	withRig(t, cluster.ReplicationSync, func(r *rig) {
		r.do(func() { r.frozen, r.a.position = true, 5 })
		time.Sleep(2 * time.Second)
		r.do(func() { r.commit(cluster.SetOf(1)) }) // as the core does for a standby that keeps a commit waiting
		r.await("a reports b", func() bool { return r.a.alarms[alarm.DatabaseBehind.Code] && !r.a.waits })
		r.do(func() { r.frozen = false })
		r.await("b is in sync", r.inSync)
	})
}

func TestADrainEndsOnlyWhenTheStandbyHasEverything(t *testing.T) {
	withRig(t, cluster.ReplicationAsync, func(r *rig) {
		r.do(func() { r.frozen, r.a.position = true, 5 })
		time.AfterFunc(time.Second, func() { r.do(func() { r.frozen = false }) })
		complete, err := r.a.Drain(r.Context())
		if r.must(err); !complete || r.holds(func() bool { return r.b.position != 5 || !r.a.waits }) {
			r.Error("the move could lose a commit")
		}
	})
}

func TestAFormerPrimaryThatCannotFollowIsSavedAndCloned(t *testing.T) {
	withRig(t, cluster.ReplicationSync, func(r *rig) {
		r.do(func() { r.a.diverged, r.a.noClone = true, true })
		r.must(r.grant(r.b))
		r.a.start()
		alarmed := func() bool { return r.a.alarms[alarm.ReplicationFailed.Code] }
		r.await("a reports the failed clone", alarmed)
		for range 300 {
			if time.Sleep(100 * time.Millisecond); !r.holds(alarmed) {
				r.Fatal("another attempt has ended the alarm")
			}
		}
		r.do(func() { r.a.noClone = false })
		time.Sleep(time.Minute)
		r.await("a is in sync, and reports its saved data", func() bool { return r.inSync() && r.a.alarms[alarm.Divergent.Code] })
		_, err := os.Stat(r.a.Status().Divergent[0].Path + "/table")
		r.must(err)
	})
}

func TestAStandbyThatWasPromotedByHandIsStoppedAndSaved(t *testing.T) {
	withRig(t, cluster.ReplicationSync, func(r *rig) {
		r.do(func() { r.b.state = "primary" })
		r.await("b is stopped", func() bool { return r.b.state == "" })
		r.await("b is in sync again, and reports its saved data", func() bool { return r.inSync() && r.b.alarms[alarm.Divergent.Code] })
	})
}

func TestTheReceiptOnDiskAllowsAPromotionBeforeItBegins(t *testing.T) {
	withRig(t, cluster.ReplicationSync, func(r *rig) {
		isStandby := func() bool {
			var saved receipt
			r.must(saved.load(r.b.ReceiptFile))
			return saved.get().Standby
		}
		if time.Sleep(2500 * time.Millisecond); !isStandby() {
			r.Fatal("the receipt does not record that b has run as a standby")
		}
		if r.must(r.grant(r.b)); isStandby() {
			r.Error("after a crash, b would count as promoted outside hanode")
		}
	})
}

func TestAStandbyStopsFollowingAsSoonAsAnotherNodeIsForced(t *testing.T) {
	withRig(t, cluster.ReplicationAsync, func(r *rig) {
		r.do(func() {
			r.a.tenure, r.a.state = 0, "" // so that there is no primary to compare with
			r.facts.Epoch, r.facts.Grant, r.facts.Forced = 2, 2, 2
			r.commit(cluster.SetOf(1))
		})
		r.await("b is idle", func() bool { return r.b.state == "idle" })
	})
}

func TestAStandbyLeavesWhenThePrimaryCannotRelyOnIt(t *testing.T) {
	for mode, fault := range map[string]func(*node){
		cluster.ReplicationAsync: func(a *node) { a.refuses = true },
		cluster.ReplicationSync:  func(a *node) { a.pending = "7" },
	} {
		withRig(t, mode, func(r *rig) {
			began := time.Now()
			r.do(func() { fault(r.a) })
			if r.await("b has left", func() bool { return !r.inSync() }); time.Since(began) > 2500*time.Millisecond {
				r.Errorf("in mode %s, that took %v", mode, time.Since(began))
			}
		})
	}
}

func TestAStandbyStaysInSyncWhileThePrimaryIsDown(t *testing.T) {
	withRig(t, cluster.ReplicationAsync, func(r *rig) {
		r.do(func() { r.a.state = "" })
		if time.Sleep(time.Minute); !r.holds(r.inSync) {
			r.Error("b can no longer take over")
		}
	})
}

func TestAStalledDiskIsReportedOnlyIfThePrimaryDoesNotAdvance(t *testing.T) {
	withRig(t, cluster.ReplicationSync, func(r *rig) {
		defer time.Sleep(time.Second) // for the last probe
		defer r.do(func() { r.a.stalled = false })
		r.do(func() { r.a.stalled = true })
		for range 20 {
			r.do(func() { r.a.position++ })
			time.Sleep(1500 * time.Millisecond)
		}
		if r.holds(func() bool { return r.a.hung }) {
			r.Fatal("a disk that completes commits counts as hung")
		}
		r.await("the disk counts as hung", func() bool { return r.a.hung })
	})
}

func TestAStandbyWithThePositionOfAnEarlierRunDoesNotJoin(t *testing.T) {
	withRig(t, cluster.ReplicationAsync, func(r *rig) {
		r.do(func() { r.a.position = 1000 })
		r.await("b has caught up", func() bool { return r.b.position == 1000 })
		r.do(func() { r.frozen, r.a.position = true, 0; r.a.restart() })
		r.await("b has left", func() bool { return !r.inSync() })
		for range 300 {
			if time.Sleep(100 * time.Millisecond); r.holds(r.inSync) {
				r.Fatal("b has joined")
			}
		}
		r.do(func() { r.frozen = false })
		r.await("b is in sync", r.inSync)
	})
}
