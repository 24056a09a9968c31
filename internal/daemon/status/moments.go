package status

import (
	"cmp"
	"slices"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
)

// momentKind returns the kind of a step as the API names it.
func momentKind(s state.Step) string {
	switch s.Kind {
	case "":
		return api.LegacyMomentKind(s.What)
	case state.StepOther, state.StepMissingPage:
		return ""
	}
	return string(s.Kind)
}

// MomentKind is momentKind for other packages.
func MomentKind(s state.Step) string { return momentKind(s) }

// gaveUp reports whether a decision is a move that the active node itself began.
func gaveUp(d *state.Decision) bool {
	if d.Cause() == "" {
		return api.LegacyGaveUp(d.Sentence)
	}
	return d.Cause() == state.CauseGaveUp
}

// timeline returns the steps of a decision in the order in which they happened.
//
// Each member measures its own steps, and the leader may learn of the commit after the new active node has acted on it. That
// node acts only on a committed grant, so its first action is an upper bound for the grant and for the steps that led to it.
func timeline(d *state.Decision) []state.Step {
	steps := slices.Clone(d.Steps)
	slices.SortStableFunc(steps, func(a, b state.Step) int { return cmp.Compare(a.Us, b.Us) })
	first := slices.IndexFunc(steps, func(s state.Step) bool {
		return s.Who == d.To && slices.Contains([]string{api.MomentData, api.MomentAddress, api.MomentTold, api.MomentReady}, momentKind(s))
	})
	grant := slices.IndexFunc(steps, func(s state.Step) bool { return momentKind(s) == api.MomentGrant })
	if first < 0 || grant < first {
		return steps
	}
	out, later := slices.Clone(steps[:first]), []state.Step{}
	for _, s := range steps[first : grant+1] {
		if !slices.Contains([]string{api.MomentShut, api.MomentPromise, api.MomentQuorum, api.MomentGrant}, momentKind(s)) {
			later = append(later, s)
			continue
		}
		s.Us = steps[first].Us
		out = append(out, s)
	}
	return slices.Concat(out, later, steps[grant+1:])
}
