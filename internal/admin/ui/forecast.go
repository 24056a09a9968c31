package ui

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/hanode/hanode/internal/api"
)

// maxForecasts is how many services a plan lists with their outage.
const maxForecasts = 5

// forecasts prints the expected outage of each service. Of many, it prints the counts and the longest.
func forecasts(w io.Writer, all []api.Forecast, o Options) {
	if len(all) > maxForecasts {
		all = slices.Clone(all)
		slices.SortStableFunc(all, func(a, b api.Forecast) int {
			return cmp.Compare(max(b.OutageMs, b.AtLeastMs), max(a.OutageMs, a.AtLeastMs))
		})
		n := map[string]int{}
		for _, f := range all {
			n[f.Basis]++
		}
		wrap(w, o, "Outage: ", fmt.Sprintf("%d services are interrupted. The outage is measured for %d, partly measured for %d and unknown for %d. The longest known outages follow; --json lists all.",
			len(all), n[api.ForecastMeasured], n[api.ForecastPartial], n[api.ForecastUnknown]))
		all = all[:maxForecasts]
	}
	for _, f := range all {
		wrap(w, o, "Outage: ", "for "+clean(f.Service)+", "+clean(f.Text)+".")
	}
}
