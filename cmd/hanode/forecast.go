package main

import (
	"context"

	"github.com/hanode/hanode/internal/api"
)

// drainForecasts asks the daemon for the expected outages of the services that are active on a node, and for the risk of moving them.
func drainForecasts(ctx context.Context, b api.Backend, node string) (_ func(service string) api.Forecast, risk api.Risk) {
	out, err := api.OpDrain.Call(ctx, b, api.MemberRequest{Order: api.Order{Plan: true}, Name: node, AllowDown: true}, func(api.Step) {})
	why := "the daemon on this node is too old to measure it"
	if err != nil {
		why = "the daemon gave no forecast: " + api.AsError(err).What
	} else if out.Plan != nil {
		risk = out.Plan.Risk
	}
	return func(service string) api.Forecast {
		if err == nil && out.Plan != nil {
			for _, f := range out.Plan.Forecasts {
				if f.Service == service {
					return f
				}
			}
		}
		return api.Forecast{Service: service, Basis: api.ForecastUnknown, OutageMs: api.NotKnown, Text: "unknown, because " + why}
	}, risk
}
