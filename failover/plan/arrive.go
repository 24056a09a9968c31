package plan

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
)

// Related reports whether the placement of any service depends on other services, or on the capacity of a node.
func Related(spec *cluster.Spec) bool {
	return spec != nil && slices.ContainsFunc(spec.Services, func(s cluster.ServiceSpec) bool {
		return len(s.Requires)+len(s.Apart)+len(s.After) > 0 || s.Load > 0 || s.Readers != nil
	})
}

// CapacityOf returns the capacity of a node.
func CapacityOf(spec *cluster.Spec, node string) int {
	if n, ok := spec.Nodes[node]; ok {
		return n.Capacity
	}
	return fullCapacity
}

// Host is a node of a site to which services may move.
type Host struct {
	Name     string
	Capacity int
	Running  []*cluster.ServiceSpec
}

// Arrival is where a service would start at another site, or why it would not.
type Arrival struct{ Node, WhyNot string }

// Arrive returns what the leader of a site would decide if services moved there together. The node list of each service must have
// the hosts that could start it, best first. Services without such a host are omitted from the result.
// Services with automatic site failover are placed first, because they arrive before an operator moves the others.
func Arrive(hosts []Host, services []*cluster.ServiceSpec) map[string]Arrival {
	v := viewOf(hosts[:min(len(hosts), cluster.MaxMembers)])
	var waiting []int
	for _, s := range withCommonNodes(services) {
		if len(s.Nodes) > 0 && v.neighbour(s.Name) == nil {
			waiting = append(waiting, len(v.Others))
			facts := &Service{Name: s.Name, Spec: s, Lock: &lock.Service{Eligible: v.Group.Voters()}}
			v.Others = append(v.Others, Neighbour{Name: s.Name, Spec: s, Facts: facts})
		}
	}
	for _, s := range services {
		for _, name := range s.Requires {
			if v.neighbour(name) == nil { // it exists, but runs on none of the hosts
				v.Others = append(v.Others, Neighbour{Name: name, Spec: &cluster.ServiceSpec{Name: name}})
			}
		}
	}
	out := map[string]Arrival{}
	v.admit(slices.DeleteFunc(slices.Clone(waiting), func(i int) bool { return v.Others[i].Spec.SiteFailover != "automatic" }), out)
	v.admit(slices.DeleteFunc(waiting, func(i int) bool { return v.Others[i].Active != 0 }), out)
	return out
}

// Settled returns a copy of a service that no arriving service can displace.
func Settled(s *cluster.ServiceSpec) *cluster.ServiceSpec {
	own := *s
	own.Priority = math.MaxInt32
	return &own
}

// admit places some of v.Others, and adds the results to out.
func (v *View) admit(waiting []int, out map[string]Arrival) {
	v.placeAll(slices.Clone(waiting))
	for _, i := range waiting {
		n := &v.Others[i]
		if m := v.Member(n.Active); m == nil {
			out[n.Name] = Arrival{WhyNot: strings.Join(v.Decide(n.Facts).WhyNot, "; ")}
		} else if why := v.clash(n.Facts, m); why != "" { // a service with a higher priority was placed later
			out[n.Name] = Arrival{WhyNot: why}
		} else {
			out[n.Name] = Arrival{Node: m.Name}
		}
	}
	for _, i := range waiting {
		if n := &v.Others[i]; out[n.Name].Node != "" {
			n.Spec = Settled(n.Spec)
		}
	}
}

// viewOf returns the view of a cluster in which all hosts are reachable.
func viewOf(hosts []Host) *View {
	g := &lock.Group{Admitted: []lock.Admission{{}}, Sets: []lock.VoterSet{{C: 1}}}
	v := &View{Timing: cluster.Timing{Kick: time.Second}, Group: g, Capacity: map[cluster.MemberNo]int{}}
	index := map[string]int{}
	for i, h := range hosts {
		no := cluster.MemberNo(i + 1)
		g.Admitted, g.Sets[0].Set = append(g.Admitted, lock.Admission{Inc: 1}), g.Sets[0].Set.With(no)
		v.Members, v.Capacity[no] = append(v.Members, Member{No: no, Name: h.Name, Inc: 1}), h.Capacity
		for _, s := range h.Running {
			if _, known := index[s.Name]; !known {
				index[s.Name] = len(v.Others)
				v.Others = append(v.Others, Neighbour{Name: s.Name, Spec: s, Reports: map[cluster.MemberNo]Report{}})
			}
			if n := &v.Others[index[s.Name]]; s.Run == "everywhere" {
				n.Reports[no] = Report{Ready: true}
			} else {
				n.Active = no
			}
		}
	}
	return v
}

// withCommonNodes returns copies of the services, in which a required service keeps only the nodes to which its dependents can
// follow it, if there are any.
func withCommonNodes(services []*cluster.ServiceSpec) (out []*cluster.ServiceSpec) {
	byName := map[string]*cluster.ServiceSpec{}
	for _, s := range services {
		own := *s
		out, byName[s.Name] = append(out, &own), &own
	}
	for changed := true; changed; {
		changed = false
		for _, s := range out {
			for _, name := range s.Requires {
				required := byName[name]
				if required == nil {
					continue
				}
				common := slices.DeleteFunc(slices.Clone(required.Nodes), func(n string) bool { return !slices.Contains(s.Nodes, n) })
				if len(common) > 0 && len(common) < len(required.Nodes) {
					required.Nodes, changed = common, true
				}
			}
		}
	}
	return out
}
