package stream

import (
	"context"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
)

// forceTo promotes a node that is not in sync, as hanode force does.
func (g *group) forceTo(no cluster.MemberNo) {
	g.t.Helper()
	g.mu.Lock()
	r := g.svc.Force(&g.grp, lock.ForceGrant{Grant: lock.Grant{Epoch: g.svc.Epoch, To: lock.Holder{Node: no, Inc: 1}, TTL: time.Second}, Off: true})
	g.grant = g.svc.Epoch
	g.snapshot()
	g.mu.Unlock()
	g.spread()
	ctx, cancel := context.WithTimeout(g.t.Context(), tier.Hang)
	defer cancel()
	if _, err := g.nodes[no-1].s.Lead(ctx, g.grant); r != lock.Accepted || err != nil {
		g.t.Fatalf("node %d is not forced: %v, %v", no, r, err)
	}
}

// writeAlone has node 1 write a file that node 2 lacks. With overflow it then writes until its journal has dropped that record.
func writeAlone(t *testing.T, overflow bool) (g *group, a, b *node) {
	g = newGroup(t, 2)
	a, b = g.nodes[0], g.nodes[1]
	g.lead(1)
	g.awaitInSync(1, 2)
	g.cutBetween(1, 2, true)
	g.degrade(2)
	if err := a.write(1, 7, 0, "precious"); err != nil {
		t.Fatal(err)
	}
	precious := a.s.Last()
	eventually(t, "the journal drops the record", func() bool {
		if !overflow || a.j.First() > precious {
			return true
		}
		if err := a.write(1, 8, 0, strings.Repeat("x", 256<<10)); err != nil {
			t.Fatal(err)
		}
		return false
	})
	return g, a, b
}

func TestAnOldActiveIsHeldWhenItsTailDoesNotFitIntoADivergentSet(t *testing.T) {
	g, a, b := writeAlone(t, true)
	a.stop()
	g.forceTo(2)
	a.start()
	eventually(t, "the old active has applied its journal", func() bool { st := a.s.Status(); return st.Applied == st.Position.Seq && a.j.First() > 3 })
	before := a.tree.copy()
	g.cutBetween(1, 2, false)
	eventually(t, "both nodes say why", func() bool {
		why, seen := a.s.Status().Apart, b.s.Status().Replicas
		return strings.Contains(why, "operations that the active node does not have") && len(seen) == 1 && seen[0].Why == why
	})
	if a.s.Status().Inconsistent || !reflect.DeepEqual(a.tree.copy(), before) || before[7] != "precious" {
		t.Fatal("the held replica was changed")
	}

	last := a.j.Last()
	a.stop()
	st, err := journal.LoadState(disk.OS{}, a.dir, "c")
	if st.Discard = &last; err != nil || journal.StoreState(disk.OS{}, a.dir, st) != nil {
		t.Fatal("the release is not stored", err)
	}
	g.cutBetween(1, 2, true)
	a.start()
	if !a.s.Describe().Released {
		t.Error("the released replica still counts as evidence")
	}
	g.cutBetween(1, 2, false)
	g.dial(2, 1) // the active would wait some seconds
	g.awaitInSync(1, 2)
	g.sameTrees(1, 2)
}

func TestAReplicaThatReceivedAdoptedFilesIsHeldIfItsSourceDidNot(t *testing.T) {
	g := newGroup(t, 3)
	a, b := g.nodes[0], g.nodes[1]
	g.lead(1)
	g.awaitInSync(1, 2, 3)
	g.cutBetween(1, 3, true)
	name := a.s.cfg.Volumes[0].Name
	a.stop()
	st, err := journal.LoadState(disk.OS{}, a.dir, "c")
	st.Volumes, st.Changes = []journal.Volume{{Name: name}}, journal.VolumeChanges{{Epoch: st.Epoch, Adopted: []string{name}, New: []string{name}}}
	if err != nil || journal.StoreState(disk.OS{}, a.dir, st) != nil {
		t.Fatal("the adoption is not stored", err)
	}
	a.tree.Files[7] = "adopted"
	a.start()
	g.lead(1)
	g.awaitInSync(1, 2)
	g.sameTrees(1, 2)
	a.stop()
	g.forceTo(3)
	eventually(t, "node 2 is held or overwritten", func() bool { return b.s.Status().Apart != "" || len(b.tree.copy()) == 0 })
	if why := b.s.Status().Apart; !strings.Contains(why, "with which volume "+name+" was added") {
		t.Errorf("node 2 has the files %v, and the reason for its hold is %q", b.tree.copy(), why)
	}
}

func TestAnOldActiveWhoseTailFitsFollowsAutomatically(t *testing.T) {
	g, a, _ := writeAlone(t, false)
	a.stop()
	g.forceTo(2)
	a.start()
	g.cutBetween(1, 2, false)
	g.awaitInSync(1, 2)
	g.sameTrees(1, 2)
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.aside) != 1 {
		t.Errorf("divergent sets: %v", a.aside)
	}
}

func TestAStandbyThatIsOnlyFarBehindFollowsAutomatically(t *testing.T) {
	g, _, _ := writeAlone(t, true)
	g.cutBetween(1, 2, false)
	g.awaitInSync(1, 2)
	g.sameTrees(1, 2)
}

func TestATailIsNotSavedInPartWhenTheJournalHasShrunkSinceTheHello(t *testing.T) {
	_, a, b := writeAlone(t, true)
	if err := a.s.copy.saveTail(b.s.Last() + 1); err == nil || len(a.aside) > 0 {
		t.Errorf("a partial set was made: %v, %v", a.aside, err)
	}
}

func TestAHeldReplicaHasNoKnownLagAndAsksForNoRelay(t *testing.T) {
	n := newGroup(t, 1).nodes[0]
	n.s.mu.Lock()
	defer n.s.mu.Unlock()
	s := n.s.copy
	s.reach.At = 5
	for _, why := range []string{"", "it is unrelated"} {
		var h hello
		s.holdLocked(why)
		if s.offerLocked(&h, Host, true); h.Detours != (why == "") || (s.reach.At != 0) != (why == "") {
			t.Errorf("held %q: asks for a relay: %v; complete up to %v", why, h.Detours, s.reach.At)
		}
	}
}
