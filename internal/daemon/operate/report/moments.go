package report

import (
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
)

// momentKind returns the kind of a step as the API names it.
func momentKind(s state.Step) string {
	switch s.Kind {
	case "":
		return api.LegacyMomentKind(s.What)
	case state.StepOther:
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
