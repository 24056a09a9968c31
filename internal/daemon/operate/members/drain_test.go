package members

import (
	"context"
	"fmt"
	"testing"

	"github.com/hanode/hanode/failover/forecast"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/moves"
)

func TestADrainReportsCounts(t *testing.T) {
	var names []string
	for i := range 150 {
		names = append(names, fmt.Sprint("s", i))
	}
	for want, got := range map[string]string{
		"50 of 200 services have left a; waiting for 150 services (s0, s1, s2 and 147 more)": drainProgress("a", names, 200),
		"198 of 200 services have left a; waiting for s0, s1":                                drainProgress("a", names[:2], 200),
		"s0 is still active on a":                    drainProgress("a", names[:1], 1),
		"waiting for a to report that it is drained": drainProgress("a", nil, 200),
	} {
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestADrainWithoutMeasurementsForecastsNothing(t *testing.T) {
	p := drainPlan(api.MemberRequest{Name: "a"}, []leaver{{service: "db", to: "b"}, {service: "web", to: "b"}}, &forecast.History{})
	if p.OutageMs != api.NotKnown || len(p.Forecasts) != 2 || p.Forecasts[0].Basis != api.ForecastUnknown || p.Steps[0].TookMs != api.NotKnown {
		t.Errorf("%+v", p)
	}
}

func (r *rig) Begin(context.Context, api.Order, moves.Change) *moves.Change { return nil }
