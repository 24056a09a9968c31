package apitest

import (
	"context"
	"slices"

	"github.com/hanode/hanode/internal/api"
)

// Incidents lists those of the status, which a test sets with Do.
func (f *Fake) Incidents(ctx context.Context, q api.IncidentQuery) ([]api.Incident, error) {
	if err := f.ask(ctx); err != nil {
		return nil, err
	}
	defer f.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(f.state.Incidents), func(in api.Incident) bool {
		return q.ID != "" && !in.HasID(q.ID) || q.Service != "" && !slices.ContainsFunc(in.Services, func(v api.IncidentService) bool { return v.Name == q.Service })
	}), nil
}

func (f *Fake) Incident(ctx context.Context, id string) (*api.Incident, error) {
	all, err := f.Incidents(ctx, api.IncidentQuery{ID: id})
	if err != nil {
		return nil, err
	}
	if len(all) == 0 {
		return nil, notFound("there is no incident "+id, "hanode incident list")
	}
	return &all[0], nil
}

func (f *Fake) AckIncident(ctx context.Context, r api.IncidentAckRequest, p api.Progress) (*api.Outcome, error) {
	in, err := f.Incident(ctx, r.ID)
	if err != nil {
		return nil, err
	}
	return f.simple(ctx, "acknowledgment of incident "+in.ID, r.Order, p, func() string {
		f.state.Incidents = slices.Clone(f.state.Incidents)
		for i := range f.state.Incidents {
			if x := &f.state.Incidents[i]; x.ID == in.ID {
				x.AckedBy, x.AckedAt = r.Who, api.At(f.now)
			}
		}
		for i := range f.state.Alarms {
			if a := &f.state.Alarms[i]; a.Incident == in.ID {
				a.AckedBy = r.Who
			}
		}
		return "incident " + in.ID + " is acknowledged"
	})
}
