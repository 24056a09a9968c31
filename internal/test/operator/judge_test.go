package operator

import (
	"encoding/json"
	"testing"
	"time"
)

func second(n int) time.Time { return time.Unix(int64(1000+n), 0) }

// serve adds a run that acknowledges one write each second, from the first second to the last.
func serve(j *judge, node, run string, first, last int, found ...string) {
	for at := first; at <= last; at++ {
		j.add(ack{Run: run, Node: node, N: at - first + 1, Began: second(at), At: second(at).Add(time.Millisecond), Found: found})
	}
}

func TestJudge(t *testing.T) {
	all := []string{"x.1", "x.2", "x.3", "x.4"}
	for _, c := range []struct {
		name  string
		node  string
		start int
		found []string
		loss  *statedLoss
		gone  []string
		want  string
	}{
		{name: "failover without loss", node: "b", start: 10, found: all},
		{name: "loss without a statement", node: "b", start: 10, found: all[:3], want: writeLost},
		{name: "a fault destroyed the write", node: "b", start: 10, found: all[:3], gone: all[3:]},
		{name: "a fault destroyed only some", node: "b", start: 10, found: all[:2], gone: all[3:], want: writeLost},
		{name: "unknown loss", node: "b", start: 10, loss: &statedLoss{from: second(8)}},
		{name: "the statement has expired", node: "b", start: 10, loss: &statedLoss{from: second(6), until: second(8)}, want: writeLost},
		{name: "the statement came later", node: "b", start: 10, loss: &statedLoss{from: second(12)}, want: writeLost},
		{name: "the stated age covers it", node: "c", start: 10, found: all[:2], loss: &statedLoss{from: second(8), after: second(3)}},
		{name: "the stated age is too small", node: "c", start: 10, found: all[:1], gone: all, loss: &statedLoss{from: second(8), after: second(3)}, want: writeLost},
		{name: "the stated count is too small", node: "b", start: 10, found: all[:2], loss: &statedLoss{from: second(8), operations: 1}, want: writeLost},
		{name: "within max_loss", node: "c", start: 10, found: all[:3], loss: &statedLoss{maxLoss: time.Second}},
		{name: "beyond max_loss", node: "c", start: 10, found: all[:1], loss: &statedLoss{maxLoss: time.Second}, want: writeLost},
		{name: "max_loss does not cover a local failover", node: "b", start: 10, found: all[:3], loss: &statedLoss{maxLoss: time.Minute}, want: writeLost},
		{name: "a gap in the writes", node: "b", start: 10, found: all[1:], loss: &statedLoss{}, want: inconsistent},
		{name: "two nodes at once", node: "b", start: 3, found: all, want: splitBrain},
	} {
		j := newJudge(func(node string) string { return map[string]string{"c": "lyon"}[node] })
		serve(j, "a", "x", 1, 4)
		serve(j, c.node, "y", c.start, c.start+1, c.found...)
		if c.loss != nil {
			j.losses = append(j.losses, c.loss)
		}
		for _, name := range c.gone {
			j.gone[name] = true
		}
		var got violation
		if v := j.verdict(); v != nil {
			got = *v
		}
		if got.kind != c.want {
			t.Errorf("%s: got %+v, want %q", c.name, got, c.want)
		}
	}
}

func TestAnAnnouncedFailoverIsReadFromEveryVersion(t *testing.T) {
	for answer, want := range map[string]string{
		`{"standby": "b", "outlook": "failover", "if_active_fails": "any text"}`: "b",
		`{"standby": "b", "outlook": "manual", "if_active_fails": "any text"}`:   "",
		`{"standby": "b", "if_active_fails": "b takes over by itself"}`:          "b",
		`{"standby": "b", "if_active_fails": "b, by your order"}`:                "",
	} {
		var sv serviceStatus
		if err := json.Unmarshal([]byte(answer), &sv); err != nil {
			t.Fatal(err)
		}
		if node, announced := sv.failoverTarget(); announced != (want != "") || announced && node != want {
			t.Errorf("%s: got %q, %v, want %q", answer, node, announced, want)
		}
	}
}

func TestATornBulkFileIsNoticed(t *testing.T) {
	dir := t.TempDir()
	if err := writeSynced(dir+"/"+bulkFile, append(bulkOf(5)[:bulkBytes/2], bulkOf(4)[:bulkBytes/2]...)); err != nil {
		t.Fatal(err)
	}
	for generation, damaged := range map[uint64]bool{3: true, 4: false, 5: true} {
		if damage := must(checkBulk(dir, generation)); (damage != "") != damaged {
			t.Errorf("after a write of generation %d: damage %q", generation, damage)
		}
	}
}

func TestTheJudgeKnowsWhatARewindDiscards(t *testing.T) {
	all := []string{"x.1", "x.2", "x.3", "x.4"}
	rewound := func(found ...string) *judge {
		j := newJudge(func(string) string { return "" })
		serve(j, "a", "x", 1, 4)
		at := second(2).Add(500 * time.Millisecond)
		j.expectRewind(restorePoint{run: j.current(), from: at, until: at}, second(8))
		if owed := j.owed(); len(owed) != 2 {
			t.Errorf("during the rewind, %d writes are owed", len(owed))
		}
		if !j.isRewound(set{"x.1": true, "x.2": true}) || j.isRewound(set{"x.1": true, "x.2": true, "x.3": true}) {
			t.Error("a lagging replica is not told apart from a rewound one")
		}
		serve(j, "a", "y", 10, 11, found...)
		j.endRewinds(second(12))
		return j
	}
	for n, accepted := range []bool{false, false, true, false, true} { // only the restore point, or the previous state
		if v := rewound(all[:n]...).verdict(); (v == nil) != accepted {
			t.Errorf("a start with %d writes: %+v", n, v)
		}
	}

	j := rewound(all[:2]...)
	if kept := missingFrom(set{"x.1": true, "x.2": true}, j.kept()); len(kept) != 2 || kept[0].Run != "y" {
		t.Errorf("after the rewind, these writes must be kept in addition to its restore point: %+v", kept)
	}
	serve(j, "b", "z", 20, 21, all[:2]...)
	if v := j.verdict(); v == nil || v.kind != writeLost {
		t.Errorf("one rewind excused a second loss: %+v", v)
	}

	j = rewound(all[:2]...)
	j.expectRewind(restorePoint{run: j.runs[0], from: second(10), until: second(10)}, second(15))
	if len(j.owed()) != 2 || len(j.present()) != 4 {
		t.Errorf("during the undo, %d of %d present writes are owed", len(j.owed()), len(j.present()))
	}
	serve(j, "a", "z", 20, 21, all...)
	j.endRewinds(second(22))
	if v := j.verdict(); v != nil || len(j.owed()) != 6 {
		t.Errorf("after the rewind was undone: %+v, and %d writes are owed", v, len(j.owed()))
	}
}
