package upkeep

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
)

// AckIncident acknowledges an incident on all nodes, with one entry in the log.
func (b *Handlers) AckIncident(ctx context.Context, r api.IncidentAckRequest, _ api.Progress) (*api.Outcome, error) {
	in, err := b.toAcknowledge(ctx, r.ID)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	r.Base = 0 // services move during an incident, and that must not get in the way
	return b.Commits.CommitOne(ctx, r.Order, "ack", "acknowledge incident "+in.ID, fmt.Sprintf("%s acknowledged incident %s", r.Who, in.ID), "incident "+in.ID+" is acknowledged",
		&state.Command{AckAlarm: &state.AlarmAck{Code: incident.AckCode, Object: incident.AckObject(in, now), Who: r.Who, At: now.UnixMilli()}})
}

// toAcknowledge finds an incident. Without an ID, the status must show exactly one that is not acknowledged.
func (b *Handlers) toAcknowledge(ctx context.Context, id string) (*api.Incident, error) {
	if id != "" {
		return b.Reporter.Incident(ctx, id)
	}
	st, err := b.Reporter.Status(ctx, api.StatusQuery{})
	if err != nil {
		return nil, err
	}
	switch open := slices.DeleteFunc(st.Incidents, func(in api.Incident) bool { return in.AckedBy != "" }); len(open) {
	case 0:
		return nil, &api.Error{Code: api.CodeNotFound, What: "no incident needs to be acknowledged", Do: "hanode incident list"}
	case 1:
		return &open[0], nil
	default:
		return nil, &api.Error{Code: api.CodeUsage, What: fmt.Sprintf("%d incidents are not acknowledged", len(open)), Do: "specify the ID of one; see hanode incident list"}
	}
}
