package state

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
)

// invited is a cluster at the newest level, with the hash of a token for a guest at lyon.
func invited(t *testing.T) (*State, []byte) {
	s := levelled(t)
	h := []byte("guest")
	must(t, s, &Command{TokenCreate: &Token{Hash: h, Role: cluster.RoleGuest, Site: "lyon", Until: 100}})
	return s, h
}

func TestAGuestIsNoMember(t *testing.T) {
	s, h := invited(t)
	before := s.Clone()
	o := must(t, s, &Command{At: 50, GuestSet: &GuestSet{TokenHash: h, Guest: Guest{ID: id(9), Name: "c", Serial: "1"}}})
	must(t, s, &Command{GuestSet: &GuestSet{Guest: Guest{ID: id(9), Inc: 1, Version: "2", Level: FeatureLevel}}})
	g := s.GuestByID(id(9))
	if g == nil || g.No != cluster.MaxMembers || o.Member != g.No || g.Site != "lyon" || g.Inc != 1 || g.Serial != "1" {
		t.Fatalf("%+v", g)
	}
	if len(s.Members) != len(before.Members) || s.Group.Voters() != before.Group.Voters() || s.MemberByName("c") != nil || s.Member(g.No) != nil || s.Group.Admission(g.No).Inc != 0 {
		t.Error("something that goes through the members meets the guest")
	}
	s.compiled.Services[0].Nodes = append(s.compiled.Services[0].Nodes, "c")
	s.refreshEligible()
	if s.Services[0].Lock.Eligible.Has(g.No) {
		t.Error("a guest may be granted a service")
	}
	if o := apply(t, s, &Command{InSync: &InSync{Service: 1, InSync: lock.InSync{Node: lock.Holder{Node: g.No, Inc: 1}}}}); o.Err() == nil {
		t.Error("a guest is in sync")
	}
	if back, err := Restore(s.Snapshot()); err != nil || len(back.Guests) != 1 || back.LastGuest != 1 {
		t.Errorf("the snapshot has lost the guest: %v", err)
	}
}

func TestAGuestNeedsATokenForOneAndANameOfItsOwn(t *testing.T) {
	s, h := invited(t)
	must(t, s, &Command{TokenCreate: &Token{Hash: []byte("node"), Role: cluster.RoleNode, Until: 100}})
	add := func(hash []byte, at int64, n byte, name string) string {
		return apply(t, s, &Command{At: at, GuestSet: &GuestSet{TokenHash: hash, Guest: Guest{ID: id(n), Name: name}}}).Text
	}
	for want, got := range map[string]string{
		"does not recognize":            add([]byte("node"), 50, 9, "c"),
		"has expired":                   add(h, 101, 9, "c"),
		"a is already in use":           add(h, 50, 9, "a"),
		"has already been used to join": add(h, 50, 1, "c"),
		"is not a remote node of the":   apply(t, s, &Command{GuestSet: &GuestSet{Guest: Guest{ID: id(9), Inc: 1}}}).Text,
	} {
		if !strings.Contains(got, want) {
			t.Errorf("want %q, got %q", want, got)
		}
	}
	if got := add(h, 50, 9, "c"); got != "" {
		t.Fatal(got)
	}
	if got := add(h, 50, 10, "d"); !strings.Contains(got, "has already been used") {
		t.Errorf("the same token again: %q", got)
	}
	if o := apply(t, s, &Command{At: 50, MemberAdd: &MemberAdd{TokenHash: h, Member: Member{ID: id(11), Name: "x", Role: cluster.RoleNode}}}); o.Err() == nil {
		t.Error("a node joined with a guest's token")
	}
	must(t, s, &Command{GuestSet: &GuestSet{Guest: Guest{ID: id(9), Inc: 5}}})
	if o := apply(t, s, &Command{GuestSet: &GuestSet{Guest: Guest{ID: id(9), Inc: 4}}}); o.Result != lock.Conflict {
		t.Errorf("an older run: %+v", o)
	}
	must(t, s, &Command{Who: "ann", GuestSet: &GuestSet{Guest: Guest{ID: id(9)}, Remove: true}})
	must(t, s, &Command{TokenCreate: &Token{Hash: []byte("again"), Role: cluster.RoleGuest, Site: "lyon", Until: 100}})
	if o := must(t, s, &Command{At: 50, GuestSet: &GuestSet{TokenHash: []byte("again"), Guest: Guest{ID: id(12), Name: "c"}}}); o.Member != cluster.MaxMembers-1 {
		t.Errorf("the number %d was given twice", o.Member)
	}
}

func TestGuestsWaitForTheLevelThatKnowsThem(t *testing.T) {
	s := group(t)
	if o := apply(t, s, &Command{GuestSet: &GuestSet{Guest: Guest{ID: id(9)}}}); o.Result != lock.Conflict || !strings.Contains(o.Text, "hanode upgrade finish") {
		t.Errorf("a member of the first version would halt at it: %+v", o)
	}
	if FromWitness(&Command{GuestSet: &GuestSet{}}, "w") == nil {
		t.Error("a witness may let guests in")
	}
}
