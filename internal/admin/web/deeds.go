package web

import (
	"context"
	"io"
	"slices"
	"strings"

	"github.com/hanode/hanode/internal/admin/action"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

// result is the response to an action, or to the request for its plan.
type result struct {
	*api.Outcome
	Pieces     []ui.Piece // of an action on a volume, which has its own text
	Unverified bool       // a volume could not be compared
	Differs    bool       // a verified replica differs from the active node

	Incomplete bool // of a bulk action: some services were left out
}

// Tone is green only if the action is complete and, after a move, the service has reported that it is ready.
func (r *result) Tone() string {
	switch {
	case r.Differs:
		return "bad"
	case r.Unverified || r.Incomplete || r.To != "" && r.ReadyMs < 0:
		return "warn"
	}
	return "good"
}

func runAction(ctx context.Context, a action.Action, c action.Call) (*result, error) {
	r, err := a.Run(ctx, c)
	if err != nil {
		return nil, err
	}
	out := &result{Outcome: r.Outcome, Differs: r.Differs(), Unverified: r.Unverified()}
	if r.Volume != nil {
		out.Pieces = pieces(func(w io.Writer, o ui.Options) { ui.Volume(w, r.Volume, o) })
	}
	return out, nil
}

func pieces(draw func(io.Writer, ui.Options)) []ui.Piece {
	return ui.On(ui.Options{ShowZone: true}, draw).Pieces
}

func words(parts ...string) string {
	return strings.Join(slices.DeleteFunc(parts, func(p string) bool { return p == "" }), " ")
}
