package loss

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/replication"
)

func TestVolumesStartOnlyFromTheNewestFiles(t *testing.T) {
	first := replication.History{{Epoch: 1, First: 1}}
	second := first.Append(replication.Turn{Epoch: 2, First: 6})
	at := func(h replication.History, seq uint64, change ...func(*Stored)) Stored {
		s := Stored{Replica: Replica{Filled: []string{"data"}, Reachable: true, HasData: true, Consistent: true, Origin: "o", History: h, Position: h.Last(seq)}}
		for _, f := range change {
			f(&s)
		}
		return s
	}
	none := Stored{Replica: Replica{Reachable: true}, Missing: []string{"data"}}
	for name, c := range map[string]struct {
		a, b Stored
		want string
	}{
		"new":                {none, none, "nothing"},
		"equal":              {at(first, 5), at(first, 5), "nothing"},
		"only a new turn":    {at(first, 5), at(second, 6), "nothing"},
		"an abandoned end":   {at(second, 7), at(first, 9), "nothing"},
		"newer":              {at(first, 9), at(second, 7), "newer by 1 operation"},
		"in a new turn":      {at(first, 5), at(second, 9, func(s *Stored) { s.NoHistory = true }), "b has newer writes"},
		"changed, and alone": {at(first, 5, func(s *Stored) { s.Distrusted = "changed" }), none, "without force, because changed"},
		"adopted again":      {at(nil, 0, func(s *Stored) { s.HasData, s.Unserved = false, s.Filled }), at(nil, 0, func(s *Stored) { s.HasData = false }), "has other files on b"},
		"empty":              {none, at(first, 5), "volume data is empty there"},
		"unrelated":          {at(second, 7), at(first, 5, func(s *Stored) { s.Origin = "other" }), "b has files that a never received"},
		"adopted":            {at(first, 5), at(first, 5, func(s *Stored) { s.Adopted = []Adoption{{"logs", 1}} }), "b has files that a never received"},
		"in repair":          {at(first, 5, func(s *Stored) { s.Consistent = false }), at(first, 5), "incomplete or damaged"},
		"distrusted":         {at(first, 5, func(s *Stored) { s.Distrusted = "changed" }), at(first, 5), "without force, because changed"},
		"newer, in repair":   {at(first, 5), at(first, 9, func(s *Stored) { s.Consistent = false }), "incomplete replica on b"},
		"never served":       {at(first, 5), at(nil, 0, func(s *Stored) { s.HasData = false }), "b has files that a never received"},
		"unreadable":         {at(first, 5), Stored{}, "unknown"},
		"first unreadable":   {Stored{}, at(first, 5), "unknown"},
	} {
		c.a.Node, c.b.Node = "a", "b"
		if got := Start("db", []Stored{c.a, c.b}, "a"); !strings.Contains(got.Sentence, c.want) || got.Safe() != (c.want == "nothing") {
			t.Errorf("%s: %s", name, got.Sentence)
		}
	}
}

func TestAnIntactReplicaOutranksAnEqualDistrustedOne(t *testing.T) {
	h := replication.History{{Epoch: 1, First: 1}}
	changed := Replica{Node: "a", Reachable: true, HasData: true, Consistent: true, History: h, Position: h.Last(5), Distrusted: "changed"}
	for seq, want := range map[uint64]string{4: "a", 5: "b", 6: "b"} {
		intact := Replica{Node: "b", Reachable: true, HasData: true, Consistent: true, History: h, Position: h.Last(seq)}
		for _, all := range [][]Replica{{changed, intact}, {intact, changed}} {
			if got := (&Inventory{Replicas: all}).Newest().Node; got != want {
				t.Errorf("with b at %d, the newest replica is on %s", seq, got)
			}
		}
	}
}
