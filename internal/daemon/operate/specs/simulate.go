package specs

import (
	"cmp"
	"context"
	"encoding/json"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// SimulationInput returns the replicated state and this node's view of the cluster, both taken at the same instant.
func (b *Handlers) SimulationInput(_ context.Context, r api.SimulationRequest) (*api.SimulationInput, error) {
	out := &api.SimulationInput{Node: b.Self, RTTMs: map[string]api.Millis{}, StartMs: map[string]api.Millis{}, VerifyFailures: b.Verifier.BlockingFailures()}
	var err error
	if r.Text != "" {
		in := b.inForce()
		next, _, problems := in.parseOrdered(cmp.Or(r.File, "spec.hcl"), in.withAway(&api.ApplyRequest{Text: r.Text}))
		if len(problems) > 0 {
			return nil, invalid(problems)
		}
		if out.Spec, err = next.Encode(); err != nil {
			return nil, err
		}
	}
	c, summary, err := b.Member.Summarize()
	if err != nil {
		return nil, api.Errorf(api.CodeFailed, "%v", err)
	}
	out.At = api.At(c.Wall())
	st := *c.State()
	for i := range st.Services {
		if d := b.Moves.Last(c.State(), &st.Services[i]); d != nil && d.OutageMs > 0 && d.ReadyMs >= d.OutageMs {
			out.StartMs[st.Services[i].Name] = api.Ms(time.Duration(d.ReadyMs-d.OutageMs) * time.Millisecond)
		}
	}
	st.Decisions, st.Events, st.Specs, st.Spec.Source, st.Operators = nil, nil, nil, nil, nil
	for _, d := range c.State().Decisions { // failbacks, the start order and the choice of a standby depend on them
		d.Seen, d.Steps, d.WhyNot = nil, nil, nil
		st.Decisions = append(st.Decisions, d)
	}
	for _, l := range b.Mesh.Links() {
		if m := st.MemberByID(l.Peer); m != nil && l.Up && l.RTT > 0 {
			if best, ok := out.RTTMs[m.Name]; !ok || l.RTT < best.D() {
				out.RTTMs[m.Name] = api.Ms(l.RTT)
			}
		}
	}
	out.State = st.Redacted().Snapshot()
	out.Summary, err = json.Marshal(summary)
	return out, err
}
