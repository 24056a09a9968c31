package ui

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/hanode/hanode/internal/api"
)

// From fewServices on a person looks for the sick one: it comes first, and nothing but its row is told of one that is well. Beyond manyWell those are counted.
const (
	fewServices = 20
	manyWell    = 40
)

// well says whether there is nothing that a person has to do or to know about a service.
func well(v *api.Service) bool {
	sick := func(c api.Check) bool { return c.State != "ok" && c.State != "unknown" }
	return v.State == api.StateActive && v.Protection == api.Protected && v.Operator == nil && v.PausedUntil.IsZero() && len(v.Avoids) == 0 && v.SwitchoverAt == nil && v.Note == "" && !slices.ContainsFunc(v.Checks, sick) &&
		!recoveryNeedsAttention(v)
}

// foremost is the status of many services as a person reads it, and what is left out of it.
func foremost(s *api.Status) (shown *api.Status, rest []api.Service) {
	if len(s.Services) <= fewServices || s.Source == api.SourceLastKnown {
		return s, nil
	}
	var sick, healthy []api.Service
	for _, v := range s.Services {
		if well(&v) {
			v.LastMove = nil
			healthy = append(healthy, v)
		} else {
			sick = append(sick, v)
		}
	}
	out := *s
	if len(healthy) > manyWell {
		out.Services = sick
		return &out, healthy
	}
	out.Services = append(sick, healthy...)
	return &out, nil
}

// counted tells of services that are well by their number on each node.
func counted(w io.Writer, o Options, rest []api.Service, sick int) {
	on := map[string]int{}
	var nodes []string
	for i := range rest {
		where := orDash(rest[i].Active)
		if rest[i].Run == "everywhere" {
			where = "every node"
		}
		if on[where]++; on[where] == 1 {
			nodes = append(nodes, where)
		}
	}
	slices.Sort(nodes)
	for i, n := range nodes {
		nodes[i] = fmt.Sprintf("%d on %s", on[n], n)
	}
	which := "services are"
	if sick > 0 {
		which = "other services are"
	}
	wrap(w, o, "", fmt.Sprintf("%d %s active and protected: %s", len(rest), which, strings.Join(nodes, ", ")))
	fmt.Fprintln(w, "Use hanode status NAME for one service, or hanode status --json for all.")
}

// examples is how many services or alarms are shown of a large group that has the same problem.
const examples = 3

// alike is a group of services with the same problem, of which only the first ones are shown.
type alike struct {
	first *api.Service
	more  int
}

// foldAlike leaves out most services of each large group with the same problem, as after the loss of a node.
func foldAlike(s *api.Status) (shown *api.Status, groups []*alike) {
	if len(s.Services) <= fewServices || s.Source == api.SourceLastKnown {
		return s, nil
	}
	size := map[string]int{}
	for i := range s.Services {
		size[problemOf(&s.Services[i])]++
	}
	out, byProblem := *s, map[string]*alike{}
	out.Services = nil
	for i := range s.Services {
		v := &s.Services[i]
		if p := problemOf(v); p != "" && size[p] > fewServices {
			g := byProblem[p]
			if g == nil {
				g = &alike{first: v, more: -examples}
				byProblem[p], groups = g, append(groups, g)
			}
			if g.more++; g.more > 0 {
				continue
			}
		}
		out.Services = append(out.Services, *v)
	}
	return &out, groups
}

// problemOf is equal for services with the same problem. It is empty for a healthy one, and for one with details that must not be hidden.
func problemOf(v *api.Service) string {
	if well(v) || v.Operator != nil || v.Remedy != nil || v.SwitchoverAt != nil || len(v.Avoids) > 0 ||
		slices.ContainsFunc(v.Jobs, func(j api.Job) bool { return j.Failing || j.Overdue }) ||
		slices.ContainsFunc(v.Checks, func(c api.Check) bool { return c.State != "ok" && c.State != "unknown" }) ||
		slices.ContainsFunc(v.Volumes, func(x api.Volume) bool { return len(x.SetAside) > 0 }) {
		return ""
	}
	return fmt.Sprintf("%q %q", []string{v.State, v.Protection, v.Active, v.Standby, v.StandbyState, v.IfActiveFails, v.Note}, []string(v.ProtectionReasons))
}

func countedAlike(w io.Writer, o Options, groups []*alike) {
	for _, g := range groups {
		state := g.first.State
		if g.first.Active != "" {
			state += " on " + g.first.Active
		}
		fmt.Fprintln(w)
		wrap(w, o, "", fmt.Sprintf("%d more services have the same status as %s: %s, %s. To list all services, run hanode status --json.", g.more, g.first.Name, state, g.first.Protection))
	}
}
