package server

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/replication/volume"
)

func TestWritesWaitNearTheEndOfTheLease(t *testing.T) {
	simulate(t, func(b *testbed) {
		a := b.active()
		a.renew(300 * time.Millisecond)
		done := a.startWrite("f", "x")
		b.wantBlocked(done)
		a.renew(time.Second)
		b.must(b.await(done))
		wantEqual(b, "suspended operations", a.Status().Suspended, 1)

		b.facts.HoldFrom = boottime()
		b.publish()
		done = inBackground(a.logOf(0).Sync)
		b.wantBlocked(done)
		a.renew(0)
		wantEqual(b, "a sync at the deadline", b.await(done), errGate)
	})
}

func TestASyncThatOutlastsTheLeaseFails(t *testing.T) {
	simulate(t, func(b *testbed) {
		a, _ := b.pair()
		a.write("f", "x")
		b.partition()
		done := inBackground(a.logOf(0).Sync)
		b.wantBlocked(done)
		a.renew(0)
		b.facts.Gen, b.facts.InSync = b.facts.Gen+1, cluster.SetOf(1)
		b.publish()
		wantEqual(b, "the sync", b.await(done), errGate)
	})
}

func TestTheGateOpensOnlyForTheEpochsOfItsTenure(t *testing.T) {
	simulate(t, func(b *testbed) {
		b.facts.Epoch = 5
		a := b.active()
		a.lease.Set(5, boottime().Add(time.Hour), page.Active)
		wantEqual(b, "an earlier epoch", a.gate(), errGate)

		b.facts.Epoch++
		a.renew(time.Hour)
		wantEqual(b, "an epoch that the log does not confirm", b.await(inBackground(a.gate)), errGate)
		done := a.startWrite("f", "x")
		b.wantBlocked(done)
		b.publish()
		b.must(b.await(done))
		wantErr(b, a.mounts[0].SetRole(volume.Active, 7), "is active in epoch 7")
	})
}
