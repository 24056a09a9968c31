package server

import (
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
	"github.com/hanode/hanode/replication/loss"
	"github.com/hanode/hanode/replication/resync"
	"github.com/hanode/hanode/replication/tree"
)

func (n *testNode) force() {
	n.bed.facts.Forced = n.bed.facts.Epoch + 1
	n.promote()
}

// adopt gives a stopped node a volume with the file "inbox".
func (n *testNode) adopt(name string, number uint8) {
	from := n.path("mnt-" + name)
	n.bed.must(os.MkdirAll(from, 0o755))
	n.bed.must(os.WriteFile(from+"/inbox", []byte("adopted"), 0o600))
	n.bed.must(errOf(tree.Adopt(tree.Adoption{From: from, Backing: n.path(name), Header: func(dir string) error {
		n.bed.must(journal.StoreState(disk.OS{}, dir, journal.State{Cluster: "c", Clean: true, Whole: true, Boot: n.spec.Boot}))
		return journal.WriteHeader(disk.OS{}, dir, journal.Header{Cluster: "c", Service: "db", Volume: name, Number: number})
	}})))
}

func (n *testNode) awaitHeld(because string) {
	n.bed.Helper()
	n.bed.until("the replica is held because "+because, func() bool { return strings.Contains(n.stream.Status().Apart, because) })
}

// discard does what "volume resync --discard" does.
func (n *testNode) discard() {
	last := n.journal.Last()
	n.stopDaemon()
	n.editState(func(st *journal.State) { st.Discard = &last })
	n.open()
}

func (n *testNode) onlySet() *resync.Summary {
	n.bed.Helper()
	n.bed.until("a set is saved", func() bool { return len(n.Status().Aside) == 1 })
	sets, err := resync.Summaries(n.asideDir())
	n.bed.must(err)
	wantEqual(n.bed, "the reported label", n.Status().Aside[0].Excludes, sets[0].Excludes)
	return sets[0]
}

// leaveTail leaves a stopped, with a write to the file "orders" that b does not have.
func (b *testbed) leaveTail() {
	b.a.write("orders", "first")
	b.settle()
	b.b.kill()
	id, _, err := b.a.trees[0].Lookup(replication.RootID, "orders")
	b.must(err)
	b.a.crashWith(replication.Op{Kind: replication.Write, Volume: 1, ID: id, Data: []byte("later")})
}

func TestAdoptedFilesAreOverwrittenOnlyAfterADiscard(t *testing.T) {
	simulate(t, func(b *testbed) {
		b.b.adopt("data", 1)
		b.b.open()
		b.active()
		b.b.awaitHeld("left here as volume data")
		b.b.open().awaitHeld("left here as volume data")
		b.b.wantContent("data/tree/inbox", "adopted")
		b.b.discard()
		b.settle()
		wantEqual(b, "the file exists", exists(b.b.path("data/tree/inbox")), false)
		wantEqual(b, "the discard still applies", b.b.stored().Discard != nil, false)
	})
}

func TestAdoptedFilesCountUntilAnotherReplicaHasThem(t *testing.T) {
	simulate(t, func(b *testbed) {
		b.pair()
		removalOfA := func() loss.Answer {
			inv := loss.Inventory{Service: "db", Replicas: []loss.Replica{b.a.open().stream.Describe(), b.b.stream.Describe()}}
			inv.Replicas[0].Node, inv.Replicas[1].Node = "a", "b"
			return loss.Assess(inv, loss.Action{Kind: loss.Remove, Nodes: []string{"a"}})
		}
		b.a.adopt("logs", 2)
		b.a.spec.Adopted = []string{"logs"}
		b.a.setVolumes("data", "logs")
		b.b.setVolumes("data", "logs")
		b.b.open()
		wantText(b, removalOfA().Sentence, "adopted on a as volume logs")
		b.a.promote()
		b.settle()
		wantEqual(b, "verdict", removalOfA().Verdict, loss.Nothing)
	})
}

func TestTheLatestFilesOfAReturningVolumeAreNotOverwritten(t *testing.T) {
	simulate(t, func(b *testbed) {
		b.a.adopt("logs", 2)
		b.pair()
		b.a.kill()
		b.a.spec.Latest = []string{"logs"}
		b.a.setVolumes("data", "logs")
		b.b.setVolumes("data", "logs")
		b.b.open().promote()
		b.a.open().awaitHeld("volume logs")
	})
}

func TestAResyncWhileAVolumeIsRemovedKeepsTheEvidenceOfItsFiles(t *testing.T) {
	for _, course := range []string{"only on a", "unfinished resync", "replicated"} {
		replicated := course == "replicated"
		simulate(t, func(b *testbed) {
			b.pair()
			b.a.adopt("logs", 2)
			b.a.spec.Adopted = []string{"logs"}
			b.b.kill()
			b.setVolumesOnBoth("data", "logs")
			b.a.open().promote()
			if b.a.spec.Adopted = nil; replicated {
				b.b.open()
				b.settle()
			}
			b.a.kill()
			b.b.open().force()
			b.b.crashWith(createOp(2, "later"))
			b.setVolumesOnBoth("data")
			b.b.open().promote()
			b.a.open()
			b.settle()
			b.a.editState(func(st *journal.State) { st.Inconsistent = course == "unfinished resync" })
			b.setVolumesOnBoth("data", "logs")
			b.b.open().promote()
			if b.a.open(); !replicated {
				b.a.awaitHeld("volume logs")
				b.a.discard()
			}
			b.settle()
			wantEqual(b, "recorded volumes", len(b.a.stored().Unique), 0)
		})
	}
}

func TestAForcedReplicaKeepsItsWritesInAVolumeThatWasRemovedElsewhere(t *testing.T) {
	simulate(t, func(b *testbed) {
		b.setVolumesOnBoth("data", "logs")
		b.pair()
		b.b.kill()
		b.a.crashWith(createOp(2, "only-on-a"))
		b.b.open().force()
		b.b.crashWith(createOp(2, "only-on-b"))
		b.setVolumesOnBoth("data")
		b.a.open().force()
		b.b.open()
		b.settle()
		b.a.kill()
		b.setVolumesOnBoth("data", "logs")
		b.b.open().force()
		b.a.open().awaitHeld("volume logs")
	})
}

func TestADivergentSetIsJudgedByWhatWasPromisedWhenItWasWritten(t *testing.T) {
	for name, c := range map[string]struct {
		mode     string
		takeOver func(*testNode)
		want     replication.Guarantee
	}{
		"failover":          {"sync", func(n *testNode) { n.open().promote() }, replication.AllAcknowledged},
		"earlier fsync":     {"sync-on-fsync", func(n *testNode) { n.open().promote() }, replication.AllSynced},
		"earlier async":     {"async", func(n *testNode) { n.open().promote() }, replication.NoGuarantee},
		"force":             {"sync", func(n *testNode) { n.open().force() }, replication.NoGuarantee},
		"force and restart": {"sync", func(n *testNode) { n.open().force(); n.write("f", "x"); n.open().promote() }, replication.NoGuarantee},
		"power loss":        {"sync", func(n *testNode) { n.spec.Boot = "second"; n.open().promote() }, replication.AllSynced},
		"recreated": {"sync", func(n *testNode) {
			n.spec.Recreated = true
			n.open().spec.Recreated = false
			n.open().promote()
		}, replication.NoGuarantee},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(b *testbed) {
				b.a.setVolumes("data", "logs")
				b.b.setVolumes("data", "logs")
				b.a.spec.Volumes[0].Mode = c.mode
				b.pair()
				b.leaveTail()
				c.takeOver(b.b)
				b.a.spec.Volumes[0].Mode = "sync"
				b.a.open().start.Volumes[0].Layout = "image"
				set := b.a.onlySet()
				wantEqual(b, "label", set.Excludes, c.want)
				wantEqual(b, "the image was saved", set.Kept > 0, c.want == replication.NoGuarantee)
			})
		})
	}
}

func TestFilesThatMayBeSyncedAreNeverLeftOutOfASet(t *testing.T) {
	defer func(limit int64, room func(int64) int64) { setLimit, setRoom = limit, room }(setLimit, setRoom)
	for _, discard := range []bool{false, true} {
		simulate(t, func(b *testbed) {
			setLimit, setRoom = 1, func(int64) int64 { return 1 }
			b.pair()
			b.leaveTail()
			b.b.open().force()
			b.a.open().awaitHeld("do not fit into a divergent set")
			b.a.wantContent("data/tree/orders", "later")
			if discard {
				b.a.discard()
			} else {
				setRoom = func(free int64) int64 { return free }
				pass(2 * time.Minute)
			}
			wantEqual(b, "the file was saved", b.a.onlySet().Kept > 0, !discard)
			b.settle()
		})
	}
}

// restoreOlder replaces the backing directory of a, the last active node, with a copy that is missing a write.
func (b *testbed) restoreOlder() {
	b.a.spec.Receipt = b.a.path("receipt")
	b.pair()
	b.a.write("orders", "first")
	b.a.kill()
	b.must(exec.Command("cp", "-a", b.a.path("data"), b.a.path("backup")).Run())
	b.a.open().promote()
	b.a.write("orders", "later")
	b.settle()
	b.a.kill()
	b.must(os.RemoveAll(b.a.path("data")))
	b.must(os.Rename(b.a.path("backup"), b.a.path("data")))
	wantText(b, b.a.open().ready.Distrusted, "older than the data that this node had stored")
}

func TestARestoredReplicaIsRepairedInsteadOfPromoted(t *testing.T) {
	simulate(t, func(b *testbed) {
		b.restoreOlder()
		b.a.open().grant()
		wantErr(b, errOf(b.a.lead()), "is not promoted automatically")
		b.b.promote()
		b.settle()
		b.a.wantContent("data/tree/orders", "later")
		wantEqual(b, "distrusted", b.a.open().ready.Distrusted, "")
	})
}

func TestARestoredReplicaCanBeForced(t *testing.T) {
	simulate(t, func(b *testbed) {
		b.restoreOlder()
		b.a.force()
		b.b.awaitHeld("only intact copy")
		b.b.discard()
		wantEqual(b, "label", b.b.onlySet().Excludes, replication.NoGuarantee)
		b.a.open().promote()
	})
}

func TestADamagedReceiptIsIgnored(t *testing.T) {
	path, want := t.TempDir()+"/receipt", loss.Receipt{Lineage: 2, Accepted: cluster.Position{Epoch: 1 << 60, Gen: 1 << 60, Seq: 1 << 60}}
	noErr(t, writeReceipt(path, want))
	wantEqual(t, "intact", readReceipt(path), want)
	text, err := os.ReadFile(path)
	noErr(t, err)
	for _, damaged := range []string{"", string(text[:100]), strings.Replace(string(text), ":2", ":3", 1)} {
		noErr(t, os.WriteFile(path, []byte(damaged), 0o600))
		wantEqual(t, "damaged", readReceipt(path), loss.Receipt{})
	}
}

func TestAClosedReplicaIsDescribedLikeAnOpenOne(t *testing.T) {
	simulate(t, func(b *testbed) {
		inspect := func() (loss.Replica, error) { return Inspect("c", "db", "first", b.a.spec.Volumes) }
		b.active().write("orders", "first")
		want := b.a.open().stream.Describe()
		wantErr(b, errOf(inspect()), unix.EWOULDBLOCK.Error())
		b.a.kill()
		got, err := inspect()
		b.must(err)
		wantEqual(b, "replica", got, want)
	})
}

func TestADistrustedReplicaWithWritesOfItsOwnIsHeld(t *testing.T) {
	for _, script := range []string{"rm -r journal/*", "cd .. && mv data old && cp -rp old data", "touch tree/notes"} {
		simulateProtected(t, func(b *testbed) {
			b.b.kill()
			b.a.spec.Receipt = b.a.path("receipt")
			b.a.open().promote()
			b.a.write("only", "here")
			pass(time.Minute)
			b.a.stopDaemon()
			b.must(b.a.job(script))
			b.a.open()
			b.b.open().force()
			b.a.awaitHeld("may have writes")
			b.a.wantContent("data/tree/only", "here")
			b.a.discard()
			b.settle()
			wantEqual(b, "reached", b.a.stored().Reached.Seq, 0)
		})
	}
}

func (b *testbed) setVolumesOnBoth(volumes ...string) {
	b.a.setVolumes(volumes...)
	b.b.setVolumes(volumes...)
}
