package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
)

// activeActive is a cluster with the service app on all nodes, and a service for the users of each.
func activeActive(t *testing.T, members, leader string) standIn {
	nodes := slices.DeleteFunc(strings.Fields(members), func(name string) bool { return name[0] == 'w' })
	list := func(first int) string {
		return `nodes = ["` + strings.Join(slices.Concat(nodes[first:], nodes[:first]), `", "`) + `"]`
	}
	text := serviceBlock("app", list(0)+"\nrun = \"everywhere\"\non_partition = \"stop\"")
	for i, node := range nodes {
		text += serviceBlock("users-"+node, list(i)+"\nrequires = [\"app\"]\nfailback = \"automatic\"\nfailback_after = \"3s\"")
	}
	return newStandIn(t, members, leader, text).after(5 * time.Second)
}

func (s standIn) after(d time.Duration) standIn {
	s.runFor(d)
	return s
}

// placement lists the nodes on which app may run, and then the node that serves each group of users.
func (s standIn) placement() string {
	var runs, users []string
	for _, h := range s.w.hosts {
		if v := s.newest().ServiceByName("app"); h.up && v.Lock.Eligible.Has(no(h.i)) && h.core.Barred(v.No) == "" {
			runs = append(runs, h.name)
		}
	}
	for _, v := range s.newest().Services[1:] {
		if s.serving(v.No) {
			users = append(users, s.track(v.No).host.name)
		} else {
			users = append(users, "-")
		}
	}
	return fmt.Sprintf("%s / %s", strings.Join(runs, " "), strings.Join(users, " "))
}

func TestAPartitionKeepsOneSideAndMovesTheUsersOfTheOther(t *testing.T) {
	for _, c := range []struct{ members, events, want string }{
		{"a b w", "cut a b 3s", "a / a a"},
		{"a b w", "cut a b 500ms heal 3s", "a b / a b"},
		{"a b w", "cut a b 3s heal 10s", "a b / a b"},
		{"a b w", "cut a w 15s", "a b / a b"},
		{"a b w", "w dies 15s", "a b / a b"},
		{"a b w", "isolate a 7s", "b / b b"},
		{"a b w", "isolate a 7s heal 10s", "a b / a b"},
		{"a b w", "a dies 3s a returns 10s", "a b / a b"},
		{"a b w", "isolate a isolate b 7s", " / - -"},
		{"a b w", "isolate a isolate b 7s heal 15s", "a b / a b"},
		{"a b w", "cut a b 3s a dies 10s", " / - -"}, // b is missing the writes of a
		{"a b w", "isolate b 7s a dies heal 10s", " / - -"},
		{"a b w", "cut a b 3s all die heal 1s b and w return 15s", " / - -"},
		{"a b c", "isolate a 7s", "b c / b b c"},
	} {
		for _, leader := range []string{c.members[:1], c.members[4:]} {
			if got := activeActive(t, c.members, leader).suffer(c.events).placement(); got != c.want {
				t.Errorf("%s, leader %s, %s: got %q, want %q", c.members, leader, c.events, got, c.want)
			}
		}
	}
}

func (s standIn) reports(host int, report decide.Health) standIn {
	report.Service = s.newest().ServiceByName("app").No
	s.w.hosts[host].step(report)
	return s
}

func TestAPartitionKeepsTheHealthySide(t *testing.T) {
	if got := activeActive(t, "a b w", "w").reports(0, decide.Health{Unhealthy: true}).suffer("2s cut a b 3s").placement(); got != "b / b b" {
		t.Error(got)
	}
}

func TestAnOperatorReadmitsTheNodesOfALostSide(t *testing.T) {
	s := activeActive(t, "a b w", "w").suffer("cut a b 3s a dies 3s").command(&state.Command{Desired: &state.Desired{Service: "app", Want: "clear"}})
	if got := s.after(3 * time.Second).placement(); got != "b / b b" {
		t.Error(got)
	}
}

func TestUsersReturnOnlyAfterTheApplicationHasBeenHealthyForAWhile(t *testing.T) {
	s := activeActive(t, "a b w", "w").reports(1, decide.Health{}).after(5 * time.Second)
	if got := s.reports(1, decide.Health{Ready: true}).after(2 * time.Second).placement(); got != "a b / a a" {
		t.Errorf("after 2 s: %s", got)
	}
	if got := s.after(3 * time.Second).placement(); got != "a b / a b" {
		t.Errorf("after 5 s: %s", got)
	}
}

func TestRestartsOfTheApplicationDoNotHoldItsAddresses(t *testing.T) {
	s := activeActive(t, "a b w", "w")
	spec := *s.newest().Compiled()
	spec.MaxFailovers, spec.Services = 3, slices.Clone(spec.Services)
	for i := 1; i < len(spec.Services); i++ {
		spec.Services[i].Processes = nil
	}
	compiled, err := spec.Encode()
	if err != nil {
		t.Fatal(err)
	}
	s = s.command(&state.Command{SpecApply: &state.SpecApply{Base: s.newest().Spec.N, Compiled: compiled}}).after(5 * time.Second)
	for restart := range 5 {
		if got := s.reports(1, decide.Health{}).after(3 * time.Second).placement(); got != "a b / a a" {
			t.Fatalf("during restart %d on b: %s", restart+1, got)
		}
		s.reports(1, decide.Health{Ready: true}).after(10 * time.Second)
	}
}
