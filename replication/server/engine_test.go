package server

import (
	"context"
	"errors"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
	"github.com/hanode/hanode/replication/volume"
)

func TestOpenReportsEachFailedStep(t *testing.T) {
	simulate(t, func(b *testbed) {
		a := b.active()
		a.write("f", "kept")
		a.kill()
		for _, call := range []string{"^open .*/header", "^flock", "^open .*/journal/", "^open .*/state$", "^open .*/limbo",
			"^(unlink|open) .*/preserved", "^write .*/state"} {
			wantReported(b, call, a.tryOpen)
		}
		b.mountErr = errInjected
		wantErr(b, a.tryOpen(), "cannot mount data")
		b.mountErr, a.spec.Volumes[0].Mode = nil, "eventual"
		wantErr(b, a.tryOpen(), `unknown mode "eventual"`)
		a.setVolumes("data")
		wantText(b, b.active().ready.Inconsistent, "")
		wantEqual(b, "warnings", a.ready.Warnings, a.trees[0].Warnings())
		a.wantContent("data/tree/f", "kept")
	})
	wantErr(t, errOf(engineFor(nil, Start{Memory: &Memory{}, Volumes: make([]cluster.VolumeSpec, 256)})), "1 to 255 volumes")
}

func TestAnInconsistentReplicaSaysWhyAndIsNotPromoted(t *testing.T) {
	simulate(t, func(b *testbed) {
		a := b.active()
		a.editState(func(st *journal.State) { st.Inconsistent = true })
		wantText(b, a.open().ready.Inconsistent, "resync of this replica has not finished")
		wantText(b, a.Status().Inconsistent, "has not finished")
		wantText(b, a.replicaForFeed().Unusable, "needs a resync")
		a.kill()
		b.must(os.Remove(a.path("data/state")))
		wantReported(b, "^write", func() error { return errOf(a.spec.loadState(nil, false)) })
		wantText(b, a.open().ready.Inconsistent, "`state` file is missing")
		a.grant()
		led, err := a.lead()
		wantErr(b, err, "inconsistent")
		wantEqual(b, "spent", led.Spent, false)
	})
}

func TestAGracefulStopAppliesTheJournalAndReleasesEverything(t *testing.T) {
	simulate(t, func(b *testbed) {
		wantNoLeaks(b.T)
		b.active().crashWith(createOp(1, "late"))
		a := b.a
		b.must(a.tryOpen())
		var stopped atomic.Bool
		a.segments.start(func(ctx context.Context) error {
			<-ctx.Done()
			time.Sleep(time.Millisecond)
			stopped.Store(true)
			return nil
		})
		b.must(a.Close(b.Context()))
		st := a.stored()
		wantEqual(b, "clean, whole, indexed, no segment maker",
			[]bool{st.Clean, st.Whole, exists(a.path("data/index")), stopped.Load()}, []bool{true, true, true, true})
		a.wantContent("data/tree/late", "")

		a.open()
		b.mountErr = errInjected
		wantInjected(b, a.abortMount(0))
		wantInjected(b, a.Close(b.Context()))
		b.mountErr = nil
		a.open().fs.fail("state")
		wantInjected(b, a.Close(b.Context()))
	})
}

func TestTheIndexIsNotSavedWhileARequestIsStuck(t *testing.T) {
	simulate(t, func(b *testbed) {
		a := b.a.open()
		b.must(a.abortMount(0))
		stuck, err := volume.New(volume.Config{Service: "db", Volume: "data", Index: 1, Mount: a.path("stuck"),
			Tree: a.trees[0], Log: a.logOf(0), Gate: a.gate})
		b.must(err)
		a.mounts = []*volume.FS{stuck} // it serves until the end of the test
		b.must(a.shut(false))
		wantEqual(b, "the index exists", exists(a.path("data/index")), false)
	})
}

func TestAPromotionWaitsForItsEpochAndHappensOnce(t *testing.T) {
	simulate(t, func(b *testbed) {
		a := b.a.open()
		wantErr(b, errOf(a.Lead(canceled(), 1)), "has not reached epoch 1")
		wantEqual(b, "a write on the standby", b.await(a.startWrite("f", "x")), error(syscall.EROFS))
		var led Led
		done := inBackground(func() (err error) { led, err = a.Lead(b.Context(), 1); return err })
		b.wantBlocked(done)
		a.grant()
		b.must(b.await(done))
		wantEqual(b, "rolled back", led.RolledBack, false)
		a.write("f", "x")
		led, err := a.lead()
		wantErr(b, err, "already been active")
		wantEqual(b, "spent", led.Spent, true)
	})
}

func TestAPromotionWaitsUntilTheStreamHasItsEpoch(t *testing.T) {
	simulate(t, func(b *testbed) {
		// The stream reads the clock just before it takes new facts.
		var onClock atomic.Pointer[func()]
		clock := boottime
		boottime = func() cluster.Instant {
			if f := onClock.Swap(nil); f != nil {
				(*f)()
			}
			return clock()
		}
		b.Cleanup(func() { boottime = clock })
		a := b.a.open()
		synctest.Wait()

		early := make(chan error, 1)
		onClock.Store(new(func() { early <- errOf(a.delivered.awaitEpoch(canceled(), 1)) }))
		b.facts.Epoch, b.facts.Grant, b.facts.Holder = 1, 1, a.spec.Self
		b.publish()
		wantErr(b, <-early, "has not reached epoch 1")
		b.must(errOf(a.delivered.awaitEpoch(canceled(), 1)))
	})
}

func TestAPromotionFailsIfItsTenureOrItsMountHasEnded(t *testing.T) {
	simulate(t, func(b *testbed) {
		a := b.a.open()
		a.grant()
		a.mu.Lock()
		a.facts.Epoch, a.facts.Holder = 2, b.b.spec.Self // the stream has not received this yet
		a.mu.Unlock()
		wantErr(b, errOf(a.lead()), "epoch 2 was granted in the meantime")
		wantEqual(b, "the gate", a.gate(), errGate)
		wantEqual(b, "opening the mounts", a.makeWritable(), errGate)

		a.open().grant()
		b.must(a.abortMount(0))
		wantErr(b, errOf(a.lead()), "was aborted")
	})
}

func TestAFencedServerFailsWaitingAndNewWrites(t *testing.T) {
	simulate(t, func(b *testbed) {
		a, _ := b.pair()
		b.partition()
		done := a.startWrite("f", "x")
		b.wantBlocked(done)
		marked := a.startOrder(OrderBookmark, "mark", nil)
		b.wantBlocked(marked)
		wantErr(b, a.Drain(canceled()), "canceled")
		a.Fence("a move")
		wantEqual(b, "the gate", a.gate(), errGate)
		wantEqual(b, "the waiting write", b.await(done), error(syscall.EIO))
		wantErr(b, b.await(marked), "input/output error")
		wantEqual(b, "role", a.Status().Role, "fenced")
	})
}

func TestADrainHoldsWritesUntilTheMoveIsAborted(t *testing.T) {
	simulate(t, func(b *testbed) {
		a := b.active()
		b.must(a.Drain(b.Context()))
		done := a.startWrite("f", "x")
		b.wantBlocked(done)
		a.Undrain()
		b.must(b.await(done))
	})
}

func TestAStickyActiveContinuesAlone(t *testing.T) {
	simulate(t, func(b *testbed) {
		b.facts.Sticky, b.facts.Alone = true, 1
		a, _ := b.pair()
		b.partition()
		done := a.startWrite("f", "x")
		b.wantBlocked(done)
		a.GoAlone()
		b.must(b.await(done))
		wantEqual(b, "alone", a.Status().Alone, true)
	})
}

func TestAStandbyWithANewerEpochDeposesTheActive(t *testing.T) {
	simulate(t, func(b *testbed) {
		a, standby := b.pair()
		f := granted(5)
		f.Holder, f.Peers = standby.spec.Self, b.facts.Peers
		standby.SetFacts(f)
		done := a.startWrite("f", "x")
		b.until("the epoch is reported", func() bool { return len(a.sent.of(kindHigher)) > 0 })
		wantEqual(b, "epoch", a.sent.of(kindHigher)[0].Epoch, 5)
		a.stream.SetFacts(f)
		wantEqual(b, "the write", b.await(done), error(syscall.EIO))
		wantEqual(b, "reports", len(a.sent.of(kindDeposed)), 1)
		wantEqual(b, "the gate", a.gate(), errGate)
	})
}

func TestAFailedJournalIsReportedAndRestartsOnlyAStandby(t *testing.T) {
	simulate(t, func(b *testbed) {
		a, standby := b.pair()
		for _, n := range []*testNode{standby, a} {
			n.fs.fail("^write .*/journal/")
			a.startOrder(OrderBookmark, "mark", nil)
			b.until("the failure is reported", func() bool { return n.sent.text(kindFailed) != "" })
			wantEqual(b, n.spec.Name+" exits", n.sent.closed.Load(), n == standby)
			wantText(b, n.Status().Own.Failed, errInjected.Error())
		}
	})
}

func TestAFailedSyncIsReturnedToTheCaller(t *testing.T) {
	simulate(t, func(b *testbed) {
		a := b.active()
		a.fs.fail("^fsync .*/journal/")
		err := a.order(OrderBookmark, "mark", nil)
		wantInjected(b, err)
		wantEqual(b, "the lease is blamed", errors.Is(err, errGate), false)
		wantInjected(b, errOf(a.logOf(0).Submit(replication.BookmarkOf("next", 1))))
	})
}

func TestTheDiskTimeoutOfTheSpecApplies(t *testing.T) {
	simulate(t, func(b *testbed) {
		b.facts.DiskHung = 300 * time.Millisecond
		a := b.active()
		b.must(a.disk.during(func() error {
			pass(400 * time.Millisecond)
			wantText(b, a.sent.text(kindFailed), "has not responded for 300 ms")
			pass(diskHung)
			wantText(b, a.Status().Failed, "has not responded")
			return nil
		}))
		wantText(b, a.Status().Failed, "")
		wantReported(b, "^fsync", func() error { return watchedDisk{disk.OS{}, &a.disk}.SyncDir(b.dir) })
	})
}

func TestInvalidOrdersAreRefused(t *testing.T) {
	simulate(t, func(b *testbed) {
		a := b.a.open()
		for _, what := range []string{OrderHandTo, OrderPlanRewind, OrderBookmark, OrderGrow, OrderVerify, "divergent-diff"} {
			wantErr(b, a.order(what, true, nil), "cannot unmarshal")
		}
		for _, c := range []struct {
			what string
			args any
			want string
		}{
			{"shrink", nil, `does not support the volume operation "shrink"`},
			{OrderHandTo, 9, "not connected"},
			{OrderPlanRewind, nil, "recorder is not running"},
			{OrderBookmark, "a b/c", "bookmark"},
			{OrderBookmark, "mark", "lease"},
			{OrderGrow, 1, "has no image"},
			{OrderVerify, nil, "cannot verify volume db/data"},
			{"divergent-discard", divergentOrder{Set: "missing"}, "missing"},
			{"divergent-restore", divergentOrder{To: "here"}, "not an absolute path"},
			{"divergent-restore", divergentOrder{To: a.path("mnt-data/f")}, "inside the volume"},
		} {
			wantErr(b, a.order(c.what, c.args, nil), c.want)
		}
		wantErr(b, errOf(a.Order(b.Context(), Order{What: OrderVerify, Volume: "other"})), `has no volume "other"`)
	})
}
