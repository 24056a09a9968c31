package stream

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/replication"
)

func TestAReplicaWithAnotherRecordAtTheSamePositionIsHeld(t *testing.T) {
	g := newGroup(t, 2)
	a, b := g.nodes[0], g.nodes[1]
	g.lead(1)
	g.awaitInSync(1, 2)
	if err := a.write(1, 7, 0, "original"); err != nil {
		t.Fatal(err)
	}
	g.cutBetween(1, 2, true)
	g.degrade(2)

	// b gets another last record, as a site does that serves again after the restore of a snapshot.
	last := b.j.Last()
	r, err := b.j.Read(last.Seq)
	if err != nil {
		t.Fatal(err)
	}
	record, err := r.Next(nil)
	r.Close()
	var op replication.Op
	if _, bad := replication.Parse(record, &op); err != nil || bad != nil {
		t.Fatal(err, bad)
	}
	op.Data = []byte("repeated")
	if record, err = replication.AppendRecord(nil, last, &op); err != nil {
		t.Fatal(err)
	}
	eventually(t, "b has applied its journal", func() bool { return b.s.Status().Applied == last.Seq })
	if err := b.j.Cut(last.Seq - 1); err != nil {
		t.Fatal(err)
	}
	if err := b.j.Append(last, record); err != nil {
		t.Fatal(err)
	}

	g.cutBetween(1, 2, false)
	g.dial(1, 2)
	eventually(t, "b is held", func() bool { return strings.Contains(b.s.Status().Apart, "at the same positions") })
	if b.j.Last() != last {
		t.Errorf("the held replica has advanced from %v to %v", last, b.j.Last())
	}
}
