package ui

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

func TestAPlanOfManyServicesCountsItsForecasts(t *testing.T) {
	p := &api.Plan{Order: "drain of a"}
	for i := range 199 {
		p.AddForecast(api.Forecast{Service: fmt.Sprint("s", i), Basis: api.ForecastUnknown, OutageMs: api.NotKnown, Text: "unknown"})
	}
	p.AddForecast(api.Forecast{Service: "db", Basis: api.ForecastMeasured, OutageMs: api.Ms(4600 * time.Millisecond), Text: "about 4.6 s"})
	var b strings.Builder
	Plan(&b, p, "", Options{})
	got := strings.Join(strings.Fields(b.String()), " ")
	if !strings.Contains(got, "measured for 1, partly measured for 0 and unknown for 199") || !strings.Contains(got, "for db, about 4.6 s.") ||
		strings.Count(got, "Outage:") != 1+maxForecasts || p.OutageMs != api.NotKnown {
		t.Errorf("outage %v:\n%s", p.OutageMs, &b)
	}
}
