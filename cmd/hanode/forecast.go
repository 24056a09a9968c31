package main

import (
	"context"
	"errors"

	"github.com/hanode/hanode/internal/api"
)

// untilMoved makes a move succeed if --timeout ends it when the service has moved and is only starting.
// Released versions did not wait for the start, and scripts rely on their exit status. service is "" for all services.
func untilMoved(move request, service string) request {
	call := move.call
	move.call = func(ctx context.Context, o api.Order, p api.Progress) (*api.Outcome, error) {
		moved := false
		out, err := call(ctx, o, func(s api.Step) {
			if moved = (moved || s.State == api.StepMoved) && s.State != "failed"; p != nil {
				p(s)
			}
		})
		if err == nil || !moved || !errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return out, err
		}
		out = &api.Outcome{Service: service, OutageMs: api.NotKnown, ReadyMs: api.NotKnown,
			Text: service + " has moved and is still starting", Next: []string{"hanode wait " + service + " --for active"}}
		if service == "" {
			out.Text, out.Next = "all services have moved, and some are still starting", []string{"hanode status"}
		}
		return out, nil
	}
	return move
}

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
