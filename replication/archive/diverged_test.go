package archive

import (
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/delta"
)

// A power failure takes the end of the replica's journal, which the archive has on disk. The recorder starts before it is known
// whether those writes survive on another node.
func TestPointsBeyondALostJournalDivergeOnlyIfTheStreamForks(t *testing.T) {
	for _, survive := range []bool{false, true} {
		w, id := withFile(t)
		w.overwrite(id, 2)
		kept := len(w.ops)
		w.overwrite(id, 2)
		w.turn()
		lost := w.overwrite(id, 3) + 1
		if !survive { // the archive and the replica end in the same turn
			kept = len(w.ops) - 3
		}
		ops, history := slices.Clone(w.ops), w.history
		restart := func() {
			w.a.mirror.db.Close()
			w.cfg.Boot += "+"
			w.open()
			w.must(w.follow())
		}
		w.cut(len(ops) - kept)
		restart()
		restart()

		w.tick(time.Second)
		if survive {
			for _, op := range ops[kept:] {
				w.history = history.Cut(uint64(len(w.ops) + 1))
				w.record(op)
			}
		} else {
			w.turn()
		}
		w.overwrite(id, 5)
		restart()
		if survive {
			w.wantPoint(delta.At(lost))
		} else if f, err := w.a.timeline().Resolve(delta.At(lost)); err == nil {
			t.Errorf("a time selects %v, which was lost", f.Pos)
		}
		if marked := slices.ContainsFunc(w.a.points, func(p delta.Point) bool { return p.Diverged }); marked == survive || len(w.a.st.Leads) > 0 {
			t.Errorf("the writes survive: %v; points are marked: %v; undecided: %v", survive, marked, w.a.st.Leads)
		}
	}
}

// The recorder's host keeps running, and the replica is promoted before the recorder has seen that it was in doubt.
func TestTheArchiveGetsWritesWhoseRecordsWereLost(t *testing.T) {
	w, id := withFile(t)
	_, err := w.tree.Apply(&replication.Op{Kind: replication.Write, ID: id, Data: []byte("lost"), Time: w.ops[len(w.ops)-1].Time})
	w.must(err)
	w.turn()
	w.unclean, w.session = w.pos().Seq, nil
	w.must(w.follow())
	w.wantPoint(delta.At(w.overwrite(w.create(root, "other", unix.S_IFREG|0o644), 3) + 1))
}
