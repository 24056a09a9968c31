package plan

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
)

// randomCluster has up to three services on three nodes, with random policies, relations and damage.
func randomCluster(seed uint64) (*View, []*Service) {
	r := rand.New(rand.NewPCG(seed, 0))
	rarely := func() bool { return r.IntN(7) == 0 }
	lists := make([]string, 1+r.IntN(3))
	for i := range lists {
		lists[i] = []string{"a b", "a b c", "a c b", "b a c"}[r.IntN(4)]
	}
	v, all := threeNodes(0, lists...)
	v.Member(w).Drained = rarely()
	for i, s := range all {
		s.Spec.Load, s.Spec.Priority, s.Moves = 30*r.IntN(3), r.IntN(2), r.IntN(7)/2
		s.Paused, s.Approved, s.Lock.Data, s.Lock.Sticky, s.Lock.Held = rarely(), rarely(), rarely(), rarely(), rarely()
		if rarely() {
			s.Spec.Failover = "manual"
		}
		if r.IntN(3) == 0 {
			s.Spec.Processes = []cluster.ProcessSpec{{Standby: "hot", Promote: []string{"promote"}}}
		}
		for _, n := range s.Lock.Eligible.Without(s.Lock.Holder.Node).List() {
			switch {
			case rarely():
				delete(s.Reports, n)
			case rarely():
				s.Reports[n] = Report{Unhealthy: !rarely()}
			case KeepsOwnState(s.Spec) && rarely():
				s.Reports[n] = Report{Unhealthy: true, WasReady: true}
			}
		}
		switch first := all[0].Name; {
		case i == 0:
		case rarely():
			s.Spec.Requires = []string{first}
		case rarely():
			s.Spec.Apart = []string{first}
		case rarely():
			s.Siblings = []Sibling{{Name: first, First: true, Ready: true}}
		}
	}
	return v, all
}

// failA lets a fail, and carries out the verdicts as the leader does. It shares no code with the forecast except Decide.
func failA(v *View, all []*Service) {
	v.silent(a)
	all = slices.Clone(all)
	slices.SortStableFunc(all, func(x, y *Service) int { return y.Spec.Priority - x.Spec.Priority })
	for _, s := range all {
		if delete(s.Reports, a); s.Lock.Holder.Node == a {
			v.neighbour(s.Name).Active = 0
		}
	}
	for range all {
		for _, s := range all {
			for i, o := range s.Siblings {
				s.Siblings[i].Ready = v.neighbour(o.Name).Active != 0
			}
			if d := v.Decide(s); d.Move {
				v.Expect(s.Name, d.To.Node)
			}
		}
		for _, s := range all {
			if n := v.neighbour(s.Name); n.Coming != 0 {
				s.Lock.Holder, n.Active, n.Coming = lock.Holder{Node: n.Coming, Inc: 1}, n.Coming, 0
			}
		}
	}
}

func TestTheForecastIsWhatTheLeaderThenDecides(t *testing.T) {
	seen := map[Fate]int{}
	for seed := range uint64(20_000) {
		before, services := randomCluster(seed)
		after, moved := randomCluster(seed)
		failA(after, moved)
		for i, s := range services {
			if s.Lock.Holder.Node != a {
				continue
			}
			o, got, want := before.Outlook(s), moved[i].Lock.Holder.Node, a
			if seen[o.Fate]++; o.Fate == FateFailover || o.Fate == FateUnknown {
				want = o.Next
			}
			if got != want || o.Protected && o.Fate != FateFailover || got != a && !strings.Contains(o.Text, " "+after.name(got)) {
				t.Fatalf("seed %d: %s has the outlook %+v, but is then on %s", seed, s.Name, o, after.name(got))
			}
			if got != a && len(s.Spec.Processes) > 0 && !s.Reports[got].Ready && !s.Reports[got].WasReady && !s.Approved {
				t.Fatalf("seed %d: a stale standby of %s was promoted", seed, s.Name)
			}
			if o.Fate == FateManual {
				moved[i].Approved, moved[i].Siblings = true, nil
				if d := after.Decide(moved[i]); d.To.Node != o.Next {
					t.Fatalf("seed %d: %s has the outlook %+v, but after a confirmation %s", seed, s.Name, o, d.Sentence)
				}
			}
		}
	}
	for _, fate := range []Fate{FateFailover, FateUnknown, FateManual, FateHeld, FateDown} {
		if seen[fate] < 100 {
			t.Errorf("%s occurred only %d times", fate, seen[fate])
		}
	}
}

func TestAFailedServiceMovesToAStandbyWhoseCheckFailedAfterIt(t *testing.T) {
	for _, wasReady := range []bool{false, true} {
		v, s := scene(a)
		s.Spec.Processes = []cluster.ProcessSpec{{Standby: "hot"}}
		s.Spec.Checks = []cluster.CheckSpec{{From: []string{"standby"}}}
		s.Reports[a], s.Reports[b] = Report{Epoch: 4, Serving: true, Unhealthy: true}, Report{Unhealthy: true, WasReady: wasReady}
		to, _, _ := v.Leave(s, Active{GaveUp: "exit status 1"})
		if target, _ := v.Switchover(s, "b"); target != to || (to != nil) != wasReady {
			t.Errorf("ready before: %v; it leaves for %v, and may release to %v", wasReady, to, target)
		}
	}
}

func TestArrivingServicesArePlacedTogether(t *testing.T) {
	type spec = cluster.ServiceSpec
	onlyD := []string{"d"}
	for name, c := range map[string]struct {
		change func(x, y, onD *spec)
		want   string
	}{
		"load":             {func(x, y, _ *spec) { x.Load, y.Load = 60, 60 }, "c,d"},
		"a local service":  {func(x, y, z *spec) { x.Load, y.Load, z.Load = 60, 60, 60 }, "c,"},
		"priority":         {func(x, y, z *spec) { x.Load, y.Load, z.Load, y.Priority = 60, 60, 60, 1 }, ",c"},
		"apart":            {func(x, _, z *spec) { x.Apart, z.Apart = []string{"y"}, []string{"y"} }, "c,"},
		"requires":         {func(_, y, _ *spec) { y.Requires, y.Nodes = []string{"x"}, onlyD }, "d,d"},
		"runs everywhere":  {func(x, _, z *spec) { x.Requires, z.Run = []string{"z"}, "everywhere" }, "d,c"},
		"required is down": {func(x, _, _ *spec) { x.Requires = []string{"proxy"} }, ",c"},
	} {
		x, y, z := &spec{Name: "x", Nodes: []string{"c", "d"}}, &spec{Name: "y", Nodes: []string{"c", "d"}}, &spec{Name: "z"}
		c.change(x, y, z)
		got := Arrive([]Host{{Name: "c", Capacity: 100}, {Name: "d", Capacity: 100, Running: []*spec{z}}}, []*spec{x, y})
		if got["x"].Node+","+got["y"].Node != c.want || got["x"] == (Arrival{}) || got["y"] == (Arrival{}) {
			t.Errorf("%s: %+v, want %s", name, got, c.want)
		}
	}
}

func TestTheRuleForStaleStandbysBlocksNoOtherFailover(t *testing.T) {
	for name, change := range map[string]func(*Service){
		"stale":            func(*Service) {},
		"cold standby":     func(s *Service) { s.Spec.Processes[0].Standby = "" },
		"check of the VIP": func(s *Service) { s.Spec.VIPs = []cluster.VIPSpec{{Prefix: netip.MustParsePrefix("192.0.2.1/24")}} },
		"older version":    func(s *Service) { s.Untracked = cluster.SetOf(b) },
	} {
		v, s := scene(a)
		s.Spec.Processes = []cluster.ProcessSpec{{Standby: "hot"}}
		s.Spec.Checks = []cluster.CheckSpec{{From: []string{"standby"}, Target: "192.0.2.1:80"}}
		s.Reports[b] = Report{Unhealthy: true}
		change(s)
		v.silent(a)
		if d := v.Decide(s); d.Move == (name == "stale") {
			t.Errorf("%s: %s", name, d.Sentence)
		}
	}
}
