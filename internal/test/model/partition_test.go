package model

import (
	"fmt"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/plan"
)

// This file explores rules P1 to P3 over the real plan.Sides and state.Side. Any leader may see any network and any health, may base its choice on any
// earlier side, and its proposal may be committed at any later time.

// sidesOf calls f with everything that a leader can see of n nodes.
func sidesOf(n int, f func(plan.Sides)) {
	var nodes []cluster.MemberNo
	for i := range n {
		nodes = append(nodes, cluster.MemberNo(i+1))
	}
	for links := range 1 << (n * (n - 1) / 2) {
		linked := func(a, b cluster.MemberNo) bool {
			low, high := int(min(a, b))-1, int(max(a, b))-1
			return a == b || links&(1<<(high*(high-1)/2+low)) != 0
		}
		for reachable := range cluster.MemberSet(1 << n) {
			for healthy := range cluster.MemberSet(1 << n) {
				if healthy&^reachable == 0 {
					f(plan.Sides{Nodes: nodes, Reachable: reachable << 1, Healthy: healthy << 1, Linked: linked})
				}
			}
		}
	}
}

// sideRules are the rules under test, which a planted mistake replaces.
type sideRules struct {
	choose func(*plan.Sides) cluster.MemberSet
	change func(*state.Side, cluster.MemberSet, state.Partition) bool
}

// exploreSides returns the first violation within a number of changes.
func exploreSides(rules sideRules, n, changes int) (violation error) {
	all := cluster.MemberSet(1<<n-1) << 1
	var explore func(history []state.Side)
	explore = func(history []state.Side) {
		now, next := history[len(history)-1], map[state.Side]bool{}
		for _, base := range history {
			sidesOf(n, func(view plan.Sides) {
				view.Excluded = base.Excluded
				after := now
				if violation == nil && rules.change(&after, all, state.Partition{Rev: base.Rev, Excluded: rules.choose(&view)}) {
					violation, next[after] = checkSideChange(&view, all&^now.Excluded, all&^after.Excluded), true
				}
			})
		}
		for side := range next {
			if violation == nil && len(history) < changes {
				explore(append(history[:len(history):len(history)], side))
			}
		}
	}
	explore([]state.Side{{}})
	return violation
}

func checkSideChange(view *plan.Sides, before, after cluster.MemberSet) error {
	if before&after == 0 {
		return fmt.Errorf("the side %v has no node of the side %v", after.List(), before.List())
	}
	if before&^after != 0 && before&after&view.Healthy == 0 {
		return fmt.Errorf("%v was kept without a healthy node", after.List())
	}
	for _, n := range (after &^ before).List() {
		source := false
		for _, m := range (before & view.Reachable).List() {
			source = source || view.Linked(n, m)
		}
		if !source {
			return fmt.Errorf("node %d was readmitted without reaching the side %v", n, before.List())
		}
	}
	return nil
}

func TestPartitionNeverLeavesTheKeptSideBehind(t *testing.T) {
	real := sideRules{(*plan.Sides).Choose, (*state.Side).Change}
	if err := exploreSides(real, 3, 4); err != nil {
		t.Fatal(err)
	}
	for name, planted := range map[string]sideRules{
		"the revision is ignored": {real.choose, func(s *state.Side, nodes cluster.MemberSet, p state.Partition) bool {
			p.Rev = s.Rev
			return s.Change(nodes, p)
		}},
		"health is ignored": {func(s *plan.Sides) cluster.MemberSet {
			blind := *s
			blind.Healthy = s.Reachable
			return blind.Choose()
		}, real.change},
		"every reachable node is readmitted": {func(s *plan.Sides) cluster.MemberSet {
			if s.Excluded&s.Reachable != 0 {
				return s.Excluded &^ s.Reachable
			}
			return s.Choose()
		}, real.change},
	} {
		if exploreSides(planted, 3, 4) == nil {
			t.Errorf("the model does not notice that %s", name)
		}
	}
}

// On a network that no longer changes, the choice comes to rest, and the nodes that run then all reach each other.
func TestPartitionSettlesOnOneConnectedSide(t *testing.T) {
	const all = cluster.MemberSet(0b11110)
	sidesOf(4, func(view plan.Sides) {
		for excluded := cluster.MemberSet(0); excluded < all; excluded += 2 {
			side := state.Side{Excluded: excluded}
			for view.Excluded = excluded; view.Choose() != side.Excluded; view.Excluded = side.Excluded {
				if !side.Change(all, state.Partition{Rev: side.Rev, Excluded: view.Choose()}) || side.Rev > 3 {
					t.Fatalf("change %d is refused, or is one too many: %+v", side.Rev, view)
				}
			}
			kept := all &^ side.Excluded
			for _, a := range kept.List() {
				for _, b := range kept.List() {
					if kept&view.Healthy != 0 && !(view.Reachable.Has(a) && view.Linked(a, b)) {
						t.Fatalf("%d and %d are both kept: %+v", a, b, view)
					}
				}
			}
		}
	})
}
