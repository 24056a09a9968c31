package stream

import (
	"os"
	"slices"
	"testing"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/loss"
)

func (n *node) mustWrite(id replication.FileID, data string) {
	n.t.Helper()
	if err := n.write(1, id, 0, data); err != nil {
		n.t.Fatal(err)
	}
}

// snapshotSite saves the disk of a stopped node together with the log, and returns the restore.
func (n *node) snapshotSite() (restore func()) {
	dir, files, svc := n.t.TempDir(), n.tree.copy(), n.g.svc
	if err := os.CopyFS(dir, os.DirFS(n.dir)); err != nil {
		n.t.Fatal(err)
	}
	facts := slices.Clone(n.g.facts)
	return func() {
		n.g.mu.Lock()
		defer n.g.mu.Unlock()
		n.dir, n.tree.Files, n.g.svc, n.g.facts = dir, files, svc, facts
	}
}

func TestTheWritesOfARepeatedTurnAreSavedAsADivergentSet(t *testing.T) {
	for name, resync := range map[string]bool{"turn received in a record": false, "turn received with a resync": true} {
		t.Run(name, func(t *testing.T) {
			g := newGroup(t, 2)
			a, b := g.nodes[0], g.nodes[1]
			g.hold = true // b follows, but a does not wait for it, as with a replica at another site
			g.lead(1)
			a.mustWrite(7, "common")
			g.sameTrees(1, 2)

			// The last record of the turn is the same both times, so its checksum reveals nothing.
			var fork uint64
			serve := func(data string) {
				a.start()
				fork = a.s.Last() // the cut may have added a record
				g.lead(1)
				a.mustWrite(8, data)
				a.mustWrite(9, "last")
			}
			g.cutBetween(1, 2, true)
			a.stop()
			b.stop()
			restore := a.snapshotSite()
			serve("before the restore")
			b.dirty = resync
			b.start()
			g.cutBetween(1, 2, false)
			g.dial(2, 1)
			g.sameTrees(1, 2)
			eventually(t, "b has the whole turn", func() bool { return !b.s.Status().Inconsistent && b.s.Last() == a.s.Last() })

			g.cutBetween(1, 2, true)
			a.stop()
			restore()
			serve("after the restore")
			restored, other := a.s.Describe(), b.s.Describe()
			if restored.Position != other.Position {
				t.Fatalf("the turn was not repeated: a is at %v, b at %v", restored.Position, other.Position)
			}
			if n, known := loss.Missing(&restored, &other); n != 2 || !known {
				t.Errorf("the loss rule says that b is missing %d writes of a (known: %v), want 2", n, known)
			}

			a.stop()
			g.forceTo(2)
			a.start()
			if active, remote := b.s.hello(1, false), a.s.hello(2, false); whyApart(&active, &remote) == "" {
				t.Error("a would not be held if it were at another site")
			}
			g.cutBetween(1, 2, false)
			g.dial(1, 2)
			eventually(t, "a follows b", func() bool { return !a.s.Status().Inconsistent && a.j.Last().Epoch > restored.Position.Epoch })
			a.mu.Lock()
			aside := slices.Clone(a.aside)
			a.mu.Unlock()
			if want := [][2]uint64{{fork + 1, restored.Position.Seq}}; !slices.Equal(aside, want) {
				t.Fatalf("divergent sets: %v, want %v", aside, want)
			}
			g.sameTrees(1, 2)
		})
	}
}

func TestReplicasAgreeOnTurnIdentifiersAfterADegradeAndAFailover(t *testing.T) {
	g := newGroup(t, 2)
	a, b := g.nodes[0], g.nodes[1]
	g.lead(1)
	g.awaitInSync(1, 2)
	g.cutBetween(1, 2, true)
	g.degrade(2)
	a.mustWrite(7, "without b")
	g.cutBetween(1, 2, false)
	g.dial(2, 1)
	g.awaitInSync(1, 2)
	a.mustWrite(8, "with b")
	agree := func(turns int) {
		t.Helper()
		g.sameTrees(1, 2)
		var h, other replication.History
		eventually(t, "both replicas are at the same position", func() bool {
			x, y := a.s.Describe(), b.s.Describe()
			h, other = x.History, y.History
			return x.Position == y.Position && x.Consistent && y.Consistent
		})
		if !slices.Equal(h, other) || len(h) < turns || slices.ContainsFunc(h, func(turn replication.Turn) bool { return turn.ID == 0 }) {
			t.Fatalf("histories %v and %v, want the same %d or more turns, each with an identifier", h, other, turns)
		}
	}
	agree(2)

	a.stop()
	g.lead(2)
	a.start()
	g.dial(1, 2)
	b.mustWrite(9, "after the failover")
	agree(3)
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.aside) > 0 {
		t.Errorf("the old active has saved divergent sets although it has not diverged: %v", a.aside)
	}
}
