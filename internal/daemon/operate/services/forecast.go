package services

import (
	"cmp"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/forecast"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/moves"
	"github.com/hanode/hanode/internal/daemon/status"
)

// History collects what forecasts are made from. It comes from the replicated log, so every node has the same.
func (b *Handlers) History() *forecast.History {
	h := &forecast.History{Moves: map[string][]forecast.Move{}, Failures: map[string][]int64{}}
	applied := map[int64]uint64{}
	s := b.Cluster.Snapshot().State()
	versions := append(slices.Clone(s.Specs), s.Spec)
	for i := len(s.Decisions) - 1; i >= 0; i-- {
		if d := &s.Decisions[i]; d.Kind == "apply" {
			applied[d.At] = d.ID
		} else {
			addDecision(h, d)
		}
	}
	for i := range s.Services { // the log keeps a limited number of decisions
		if sv := &s.Services[i]; s.Decision(sv.LastMove) == nil {
			if d := b.Moves.Last(s, sv); d != nil {
				addDecision(h, d)
			}
		}
	}
	for _, e := range s.Events {
		if e.Kind == "process-restarted" {
			h.Failures[e.Object] = append(h.Failures[e.Object], e.At)
		}
	}
	for _, v := range slices.Backward(versions) {
		spec, err := cluster.DecodeSpec(v.Compiled)
		if err != nil {
			break // there is no spec yet
		}
		h.Specs = append(h.Specs, forecast.Spec{Spec: spec, Version: v.N, At: v.At, Decision: applied[v.At]})
	}
	return h
}

// addDecision adds a decision that is older than those which h has.
func addDecision(h *forecast.History, d *state.Decision) {
	m := forecast.Move{ID: d.ID, At: d.At, Kind: d.Kind, Automatic: d.OrderedBy == "policy",
		Announced: time.Duration(d.OutageMs) * time.Millisecond, Ready: time.Duration(d.ReadyMs) * time.Millisecond}
	switch d.Kind {
	case "site-switchover", "site-failback": // see sites.noteOutage
		m.BetweenSites, m.Announced, m.Ready = true, 0, m.Announced
	case "start", "switchover", "failback", "drain", "failover", "return", "restart", "force":
		if d.EpochTo > d.EpochFrom {
			break
		}
		if d.Kind != "restart" {
			return // a command, or a move that was aborted
		}
		fallthrough
	case "down", "stop":
		h.Failures[d.Service] = append(h.Failures[d.Service], d.At)
		return
	default:
		return
	}
	for _, step := range d.Steps {
		switch at := time.Duration(step.Us) * time.Microsecond; status.MomentKind(step) {
		case api.MomentShut:
			m.Stopped = cmp.Or(m.Stopped, at)
		case api.MomentGrant:
			m.Granted = cmp.Or(m.Granted, at)
		}
	}
	h.Moves[d.Service] = append(h.Moves[d.Service], m)
}

// AddOutage adds a forecast to a plan. It returns the expected outage, or api.NotKnown.
func AddOutage(p *api.Plan, service string, f forecast.Forecast) api.Millis {
	out := api.Forecast{Service: service, Basis: api.ForecastUnknown, OutageMs: api.NotKnown, Text: f.Text}
	switch f.Basis {
	case forecast.Measured:
		out.Basis, out.OutageMs, out.Decision = api.ForecastMeasured, api.Ms(f.Outage), api.DecisionID(f.Decision)
	case forecast.Partial:
		out.Basis, out.AtLeastMs, out.Decision = api.ForecastPartial, api.Ms(f.Outage), api.DecisionID(f.Decision)
	}
	p.AddForecast(out)
	return out.OutageMs
}

// AddStopRisk completes the risk of a plan that stops or restarts the processes of a service.
func AddStopRisk(p *api.Plan, spec *cluster.ServiceSpec) {
	for _, why := range moves.RestartLoss(spec) {
		if p.Risk.None() {
			p.Risk = api.Risk{Unknown: true, Verdict: api.RiskUnknown, Text: "unknown, because " + why}
		} else {
			p.Warnings = append(p.Warnings, why)
		}
	}
}

// AddRestarts adds to the plan of a spec change the running services that it restarts or stops.
func (b *Handlers) AddRestarts(p *api.Plan, now, next *cluster.Spec) {
	if now == nil {
		return
	}
	var h *forecast.History
	var restarted []string
	for i := range now.Services {
		old := &now.Services[i]
		changed := next.Service(old.Name)
		if slices.Contains(p.Unchanged, old.Name) || changed != nil && service.EffectOf(old, changed, true) == service.TakesOver {
			continue
		}
		if t := b.Cluster.Snapshot().Tenant(old.Name); t.Stopped || t.Holder == nil && !t.Everywhere {
			continue
		}
		AddStopRisk(p, old)
		if changed == nil {
			p.OutageMs = api.NotKnown // it is removed
			continue
		}
		if h == nil {
			h = b.History()
		}
		AddOutage(p, old.Name, forecast.OfChange(h, changed))
		restarted = append(restarted, old.Name)
	}
	if len(restarted) > 0 {
		p.Warnings = append(p.Warnings, "applying this spec immediately restarts "+commit.ServiceList(restarted))
	}
}
