package plan

import (
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
)

// threeNodes is the scene with a node c in the place of the witness. Each service is given as its nodes, of which the first is active.
func threeNodes(load int, lists ...string) (*View, []*Service) {
	v, _ := scene(w)
	v.Members[2].Name, v.Members[2].Role = "c", cluster.RoleNode
	var all []*Service
	for i, list := range lists {
		_, s := scene(w)
		s.Name = string(rune('x' + i))
		s.Spec.Name, s.Spec.Nodes, s.Spec.Load = s.Name, strings.Fields(list), load
		active := v.byName(s.Spec.Nodes[0]).No
		s.Lock.Holder, s.Lock.Eligible = lock.Holder{Node: active, Inc: 1}, cluster.SetOf(a, b, w)
		s.Reports = map[cluster.MemberNo]Report{a: {Ready: true}, b: {Ready: true}, w: {Ready: true}}
		s.Reports[active] = Report{Epoch: 4, Serving: true, Ready: true}
		v.Others = append(v.Others, Neighbour{Name: s.Name, Spec: s.Spec, Active: active, Facts: s})
		all = append(all, s)
	}
	return v, all
}

func TestTheOutlookPlacesAllServicesOfANode(t *testing.T) {
	for _, tt := range []struct {
		name   string
		load   int
		lists  []string
		change func(x, y *Service)
		want   []cluster.MemberNo
	}{
		{"without loads, the list decides", 0, []string{"a b c", "a b c"}, nil, []cluster.MemberNo{b, b}},
		{"loads are spread", 10, []string{"a b c", "a b c"}, nil, []cluster.MemberNo{b, w}},
		{"only one fits", 60, []string{"a b", "a b"}, nil, []cluster.MemberNo{b, 0}},
		{"the higher priority comes first", 60, []string{"a b", "a b"}, func(_, y *Service) { y.Spec.Priority = 1 }, []cluster.MemberNo{0, b}},
		{"a paused service leaves the capacity free", 60, []string{"a b", "a b"}, func(x, _ *Service) { x.Paused = true }, []cluster.MemberNo{0, b}},
		{"a service follows the one that it requires", 0, []string{"a b c", "a c b"}, func(x, _ *Service) { x.Spec.Requires = []string{"y"} }, []cluster.MemberNo{w, w}},
	} {
		v, all := threeNodes(tt.load, tt.lists...)
		if tt.change != nil {
			tt.change(all[0], all[1])
		}
		for i, s := range all {
			if o := v.Outlook(s); o.Standby != tt.want[i] {
				t.Errorf("%s: %s has the outlook %+v, want member %d", tt.name, s.Name, o, tt.want[i])
			}
		}
	}
}

func TestASwitchoverIsProposedOnlyIfItHelps(t *testing.T) {
	for lists, want := range map[[2]string]string{
		{"c a", "b c"}: "c could take y if x moved. To move it, run hanode switchover x --to a",
		{"c b", "b c"}: "", // x could only go to the node whose failure is in question
		{"a c", "b c"}: "", // y has a standby
	} {
		if v, all := threeNodes(60, lists[:]...); v.Proposal(all[1]) != want {
			t.Errorf("%v: got %q, want %q", lists, v.Proposal(all[1]), want)
		}
	}
}

func TestNoSwitchoverIsProposedThatADependentCannotFollow(t *testing.T) {
	for eligible, want := range map[cluster.MemberSet]bool{cluster.SetOf(a, w): true, cluster.SetOf(b, w): false} {
		v, all := threeNodes(60, "c a", "b c", "c a b")
		all[2].Spec.Load, all[2].Spec.Requires, all[2].Lock.Eligible = 0, []string{"x"}, eligible
		if got := v.Proposal(all[1]); strings.Contains(got, "switchover x --to a") != want {
			t.Errorf("the dependent may run on %v: got %q", eligible, got)
		}
	}
}

func TestTheOutlookWithThreeNodes(t *testing.T) {
	v, all := threeNodes(0, "a b c")
	s := all[0]
	s.Lock.Data = true
	if o := v.Outlook(s); o.Fate != FateFailover || o.Standby != b || o.Protected || !slices.Equal(o.Reasons, []string{"standby-behind"}) {
		t.Errorf("while c catches up: %+v", o)
	}
	v, all = threeNodes(0, "a b")
	v.silent(w)
	if o := v.Outlook(all[0]); o.Fate != FateDown || !slices.Equal(o.Reasons, []string{"no-spare-vote"}) {
		t.Errorf("while c is down: %+v", o)
	}
}
