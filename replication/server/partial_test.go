package server

import (
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
)

// backUp copies a backing directory of a stopped node, and returns the function that restores it.
func (n *testNode) backUp(volume string) (restore func()) {
	n.bed.must(exec.Command("cp", "-a", n.path(volume), n.path("backup")).Run())
	return func() {
		n.bed.must(os.RemoveAll(n.path(volume)))
		n.bed.must(os.Rename(n.path("backup"), n.path(volume)))
	}
}

func (n *testNode) writeLogs(content string) {
	n.mounts[0], n.mounts[1] = n.mounts[1], n.mounts[0]
	done := n.startWrite("wal", content)
	n.mounts[0], n.mounts[1] = n.mounts[1], n.mounts[0]
	n.bed.must(n.bed.await(done))
}

func (n *testNode) stopSynced() {
	n.bed.must(n.works.Close(n.h.ctx))
	n.kill()
}

func (b *testbed) pairWithLogs() {
	b.a.spec.Receipt = b.a.path("receipt")
	b.a.setVolumes("data", "logs")
	b.b.setVolumes("data", "logs")
	b.pair()
	b.a.writeLogs("first")
	b.settle()
}

// wantKept requires that the content stays in the replica of a, or that a set has files.
func (b *testbed) wantKept(path, content string) {
	b.Helper()
	b.until("a is held or in sync", func() bool { return b.a.stream.Status().Apart != "" || b.facts.InSync == cluster.SetOf(1, 2) })
	got, _ := os.ReadFile(b.a.path(path))
	if sets := b.a.Status().Aside; string(got) != content && (len(sets) == 0 || sets[0].Bytes == 0) {
		b.Errorf("%s contains %q, and the sets are %+v", path, got, sets)
	}
}

func TestARestoreOfOnlyTheSecondVolumeIsRepaired(t *testing.T) {
	simulate(t, func(b *testbed) {
		b.pairWithLogs()
		b.a.stopSynced()
		restore := b.a.backUp("logs")
		b.a.open().promote()
		b.a.writeLogs("later")
		b.settle()
		b.a.stopSynced()
		restore()
		wantText(b, b.a.open().ready.Distrusted, "logs is older than the other volumes")
		b.b.promote()
		b.settle()
		b.a.wantContent("logs/tree/wal", "later")
		wantEqual(b, "distrusted", b.a.open().ready.Distrusted, "")
	})
}

func TestARestoreOfOnlyTheFirstVolumeKeepsTheSecond(t *testing.T) {
	for _, step := range []string{"replay", "follow"} {
		t.Run(step, func(t *testing.T) {
			simulate(t, func(b *testbed) {
				b.pairWithLogs()
				b.b.kill()
				if step == "follow" {
					b.a.stopSynced()
				}
				b.a.kill()
				restore := b.a.backUp("data")
				b.a.open().promote()
				b.a.writeLogs("later")
				b.a.stopSynced()
				restore()
				wantText(b, b.a.open().ready.Distrusted, "older")
				b.a.wantContent("logs/tree/wal", "later")
				if step == "follow" {
					b.b.open().force()
					b.wantKept("logs/tree/wal", "later")
				}
			})
		})
	}
}

func TestAReplicaWithoutItsStateKeepsItsOwnWrites(t *testing.T) {
	simulate(t, func(b *testbed) {
		b.pairWithLogs()
		b.b.kill()
		b.a.open().promote()
		b.a.write("orders", "later")
		b.a.stopSynced()
		b.must(os.Remove(b.a.path("data/state")))
		b.b.open().force()
		b.a.open()
		b.wantKept("data/tree/orders", "later")
	})
}

func TestADamagedReplicaKeepsAReturningVolume(t *testing.T) {
	simulate(t, func(b *testbed) {
		b.pair()
		b.a.kill()
		b.a.adopt("logs", 2)
		b.a.spec.Latest = []string{"logs"}
		b.must(b.a.spec.lost(0))
		b.a.setVolumes("data", "logs")
		b.b.setVolumes("data", "logs")
		b.b.open().promote()
		b.a.open()
		b.wantKept("logs/tree/inbox", "adopted")
	})
}

func TestARestoreWithoutAMatchingReceiptProvesNothing(t *testing.T) {
	for _, cause := range []string{"missing", "replaced"} {
		t.Run(cause, func(t *testing.T) {
			simulate(t, func(b *testbed) {
				b.a.spec.Receipt = b.a.path("receipt")
				b.a.open()
				b.b.open().promote()
				b.b.write("orders", "first")
				b.settle()
				for range 2 {
					b.must(b.a.distrust("resync"))
					b.a.open()
					b.b.open().promote()
					b.settle()
				}
				b.a.stopSynced()
				restore := b.a.backUp("data")
				if cause == "replaced" {
					b.must(os.RemoveAll(b.a.path("data")))
				}
				b.a.open()
				b.b.open().promote()
				b.settle()
				b.b.write("orders", "later")
				b.settle()
				b.b.stopSynced()
				b.a.stopSynced()
				restore()
				if cause == "missing" {
					b.must(os.Remove(b.a.spec.Receipt))
				}
				if b.a.open(); cause == "replaced" {
					wantText(b, b.a.ready.Distrusted, "older")
					return
				}
				b.a.promote()
				b.b.open().start.Volumes[0].Layout = "image"
				if set := b.b.onlySet(); set.Excludes != replication.NoGuarantee {
					b.Errorf("the label is %d, and %d bytes were kept", set.Excludes, set.Kept)
				}
			})
		})
	}
}

func TestAReturningVolumeKeepsTheFilesOfADivergentSet(t *testing.T) {
	simulate(t, func(b *testbed) {
		b.pairWithLogs()
		b.b.kill()
		b.a.open().promote()
		b.a.writeLogs("later")
		b.a.stopSynced()
		b.b.open().force()
		for _, names := range [][]string{{"data"}, {"data", "logs"}} {
			b.a.kill()
			b.a.setVolumes(names...)
			b.b.setVolumes(names...)
			b.b.open().promote()
			b.a.open()
			b.wantKept("logs/tree/wal", "later")
		}
	})
}

func TestAnIsolatedStandbyClaimsNoRestorePoints(t *testing.T) {
	simulate(t, func(b *testbed) {
		b.pair()
		b.partition()
		pass(5 * time.Second)
		if age, known := b.b.replicaAge(new(b.b.stream.Progress())); known && age < 5*time.Second {
			b.Errorf("the replica claims an age of %v", age)
		}
	})
}

func TestAReplicaThatMissedTheRemovalOfAVolumeKeepsItsLastCopy(t *testing.T) {
	for _, lost := range []bool{false, true} {
		simulate(t, func(b *testbed) {
			b.pairWithLogs()
			b.b.stopSynced()
			b.a.setVolumes("data")
			if b.a.open().promote(); lost {
				b.must(os.RemoveAll(b.a.path("logs")))
			}
			b.a.setVolumes("data", "logs")
			b.a.open().promote()
			if b.b.open(); lost {
				b.b.awaitHeld("earlier volume logs")
				b.b.wantContent("logs/tree/wal", "first")
				b.b.discard()
			}
			b.settle()
			wantEqual(b, "the history", b.b.stored().History, b.a.stored().History)
			b.a.writeLogs("later")
			b.b.kill()
			b.a.open().promote()
			b.b.open()
			b.settle()
		})
	}
}
