package verification

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/verify"
)

// moveTime bounds the collection before a move. It usually takes a few milliseconds, and the service keeps running meanwhile.
func moveTime(sp *cluster.Spec, services []string) time.Duration {
	limit := 2 * time.Second
	for _, name := range services {
		if sv := sp.Service(name); sv != nil {
			for _, c := range sv.Verifies {
				if c.BeforeMove {
					limit = max(limit, c.Timeout+time.Second)
				}
			}
		}
	}
	return limit
}

// VerifyTargets runs the blocking checks on the targets of planned moves. A target that cannot be
// verified causes a warning, and no refusal, unless data depends on it: see checkReplication.
func (v *Verifier) VerifyTargets(ctx context.Context, what string, moves []inventory.Move) (warnings []string, _ error) {
	f := &verify.Facts{Now: time.Now(), Spec: v.spec()}
	moves = slices.DeleteFunc(slices.Clone(moves), func(m inventory.Move) bool { return f.Spec.Service(m.Service) == nil })
	var services []cluster.ServiceSpec
	var names []string
	for _, m := range moves {
		services, names = append(services, *f.Spec.Service(m.Service)), append(names, m.Service)
	}
	sources := slices.DeleteFunc(v.sources(services, false), func(s source) bool {
		return !slices.ContainsFunc(moves, func(m inventory.Move) bool { return m.From == s.name || m.To == s.name })
	})
	asking, cancel := context.WithTimeout(ctx, moveTime(f.Spec, names)+time.Second)
	defer cancel()
	f.Nodes = v.askAll(asking, sources, true)
	var err error
	if f.Status, err = v.Reporter.Status(ctx, api.StatusQuery{Local: true}); err != nil {
		return nil, err
	}
	warnings = failedStarts(v.Cluster.Snapshot().State(), moves)
	var blocking []api.VerifyFinding
	for _, m := range moves {
		f.Service = m.Service
		for _, found := range verify.BeforeMove(f, m.To) {
			if note := noteOn(f, found); found.BlocksMove {
				blocking = append(blocking, found)
			} else if note != "" && !slices.Contains(warnings, note) {
				warnings = append(warnings, note)
			}
		}
	}
	if len(blocking) > 0 {
		return nil, refusal(what, blocking)
	}
	err = v.checkReplication(ctx, what, f, moves) // last, so that its result is as recent as possible
	return warnings, cmp.Or(ctx.Err(), err)
}

// failedStarts warns of each service that would move, or follow because of requires, to a node where its last start failed.
func failedStarts(st *state.State, moves []inventory.Move) (warnings []string) {
	moves = slices.Clone(moves)
	for i := 0; i < len(moves); i++ {
		m := moves[i]
		for j := range st.Compiled().Services {
			spec := &st.Compiled().Services[j]
			if spec.Name == m.Service {
				if d := st.FailedStart(spec, m.To); d != nil {
					warnings = append(warnings, fmt.Sprintf("the last start of %s on %s failed (see hanode explain %s)", m.Service, m.To, api.DecisionID(d.ID)))
				}
			}
			if !slices.Contains(spec.Requires, m.Service) || slices.ContainsFunc(moves, func(o inventory.Move) bool { return o.Service == spec.Name }) {
				continue
			}
			if s := st.ServiceByName(spec.Name); s != nil && !s.Stopped {
				moves = append(moves, inventory.Move{Service: s.Name, To: m.To})
			}
		}
	}
	return warnings
}

// noteOn returns the warning for a finding that does not block a move, or "" if it is not worth one.
func noteOn(f *verify.Facts, found api.VerifyFinding) string {
	for _, n := range f.Nodes {
		if d := n.Services[found.Service]; n.Name == found.Member && d != nil && (n.Why != "" || d.Why != "") {
			return fmt.Sprintf("the checks of %s were skipped: %s", found.Member, found.Text)
		}
	}
	switch {
	case found.State != api.VerifySkipped:
		return fmt.Sprintf("%s: %s (check %s)", found.Subject(), found.Text, found.Check)
	case verify.IsUserCheck(found.Check):
		return fmt.Sprintf("check %s was skipped on %s: %s", found.Check, found.Member, found.Text)
	}
	return ""
}

func refusal(what string, blocking []api.VerifyFinding) error {
	var why []string
	for _, f := range blocking[:min(len(blocking), 3)] {
		why = append(why, fmt.Sprintf("%s would fail on %s: %s (check %s)", f.Service, f.Member, f.Text, f.Check))
	}
	if more := len(blocking) - len(why); more > 0 {
		why = append(why, fmt.Sprintf("hanode verify lists %d more", more))
	}
	return api.Refusal(what+" refused", strings.Join(why, "; "), blocking[0].Remedy+". To move anyway, add --skip-verify")
}

// VerifyMoves refuses planned moves whose target could not run the service, unless the command overrides this.
// It reports the warnings as progress, and returns them for a plan.
func (v *Verifier) VerifyMoves(ctx context.Context, o api.Order, what string, p api.Progress, moves ...inventory.Move) ([]string, error) {
	if o.SkipVerify || len(moves) == 0 {
		return nil, nil
	}
	warnings, err := v.VerifyTargets(ctx, what, moves)
	if !o.Plan {
		for _, w := range warnings {
			commit.TellStep(p, "warning: %s", w)
		}
	}
	return warnings, err
}
