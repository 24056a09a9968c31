package api

import (
	"context"
	"time"
)

// NotKnown is a duration that was not measured. In JSON it is -1.
const NotKnown = Millis(-time.Millisecond)

// Bases of a Forecast.
const (
	ForecastMeasured = "measured" // from the beginning of the stop until the service was ready
	ForecastPartial  = "partial"  // only a part was measured: see AtLeastMs
	ForecastUnknown  = "unknown"
)

// Forecast is the expected outage of one service, from its own measured stops and starts.
type Forecast struct {
	Service   string `json:"service"`
	Basis     string `json:"basis"`
	OutageMs  Millis `json:"outage_ms"`             // -1 unless the basis is "measured"
	AtLeastMs Millis `json:"at_least_ms,omitempty"` // the part that was measured, if the basis is "partial"
	Decision  string `json:"decision,omitempty"`    // the move that was measured
	Text      string `json:"text"`                  // "about 4.6 s, measured at the last switchover (D-19)"
}

// AddForecast adds an outage to a plan. The plan's OutageMs is the longest one, or unknown if any is.
func (p *Plan) AddForecast(f Forecast) {
	p.Forecasts = append(p.Forecasts, f)
	if p.OutageMs < 0 || f.OutageMs < 0 {
		p.OutageMs = NotKnown
	} else {
		p.OutageMs = max(p.OutageMs, f.OutageMs)
	}
}

// MarkUnknownTimes sets each expected duration that has no value to NotKnown, so that none reads as 0.
func (p *Plan) MarkUnknownTimes() {
	if p.ExpectedMs == 0 {
		p.ExpectedMs = NotKnown
	}
	for i := range p.Steps {
		if p.Steps[i].TookMs == 0 {
			p.Steps[i].TookMs = NotKnown
		}
	}
}

// StepMoved is the state of the step by which a move or a spec change reports that it is done, and that it now waits for the start.
const StepMoved = "starting"

// headerWait is set by a client that wants a move to wait until the service is ready. It is not a key of the request,
// because older daemons refuse unknown keys. The value "1" asks for WaitsUntilReady, and "2" also for WantsConfirmation.
const headerWait = "Hanode-Wait-Ready"

type noWaitKey struct{}

// WithoutWaitForReady makes a move, a drain or a spec change return as soon as it is in effect. It is then never rolled back.
func WithoutWaitForReady(ctx context.Context) context.Context {
	return context.WithValue(ctx, noWaitKey{}, true)
}

// WaitsUntilReady reports whether the caller of a move waits for the service to start. Released clients do not:
// they would report a completed move as a timeout.
func WaitsUntilReady(ctx context.Context) bool { return ctx.Value(noWaitKey{}) == nil }

type noConfirmKey struct{}

// WantsConfirmation reports whether a planned change should wait until clients are served, and be rolled back otherwise.
// Older clients do not ask for that, and their timeouts are too short for it.
func WantsConfirmation(ctx context.Context) bool {
	return WaitsUntilReady(ctx) && ctx.Value(noConfirmKey{}) == nil
}
