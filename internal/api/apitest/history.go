package apitest

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// Availability gives every service 30 days of history, with an outage 2 days ago, a stop 9 days ago and a gap 20 days ago.
func (f *Fake) Availability(ctx context.Context, q api.AvailabilityQuery) (*api.Availability, error) {
	if err := f.ask(ctx); err != nil {
		return nil, err
	}
	defer f.mu.Unlock()
	if q.Service != "" && f.state.Service(q.Service) == nil {
		return nil, api.Errorf(api.CodeNotFound, "there is no service %s", q.Service)
	}
	const day, outage = 24 * time.Hour, 252 * time.Second
	days, today := min(cmp.Or(q.Days, api.AvailabilityDays), api.AvailabilityDays), f.now.Truncate(day)
	out := &api.Availability{Node: f.state.Node, From: api.At(today.AddDate(0, 0, 1-days)), Until: api.At(f.now)}
	var all api.ServiceAvailability
	for ago := days - 1; ago >= 0; ago-- {
		start := today.AddDate(0, 0, -ago)
		d, length := api.DayAvailability{Date: start.Format(time.DateOnly)}, api.Ms(min(day, f.now.Sub(start)))
		switch {
		case ago >= 30:
			d.UnknownMs = length
		case ago == 20:
			d.UnknownMs = api.Ms(3 * time.Hour)
		case ago == 9:
			d.StoppedMs = api.Ms(time.Hour)
		case ago == 2:
			d.DownMs, all.Outages, all.LongestMs = api.Ms(outage), 1, api.Ms(outage)
			if q.Service != "" {
				all.Latest = []api.Downtime{{From: api.At(start.Add(3 * time.Hour)), DurationMs: d.DownMs}}
			}
		}
		if d.UpMs = length - d.UnknownMs - d.StoppedMs - d.DownMs; ago < 30 {
			all.Since = cmp.Or(all.Since, api.At(start))
			all.Uptime = api.Uptime{UpMs: all.UpMs + d.UpMs, DownMs: all.DownMs + d.DownMs, StoppedMs: all.StoppedMs + d.StoppedMs, UnknownMs: all.UnknownMs + d.UnknownMs}
		}
		if q.Daily {
			all.Days = append(all.Days, d)
		}
	}
	ratio, _ := all.Ratio()
	all.Percent = new(100 * ratio)
	for _, s := range f.state.Services {
		if all.Service = s.Name; q.Service == "" || q.Service == s.Name {
			out.Services = append(out.Services, all)
		}
	}
	slices.SortFunc(out.Services, func(a, b api.ServiceAvailability) int { return cmp.Compare(a.Service, b.Service) })
	return out, nil
}

// Output returns the same few lines for every service, without those of an unreachable node.
func (f *Fake) Output(ctx context.Context, q api.OutputQuery) (*api.Output, error) {
	if err := f.ask(ctx); err != nil {
		return nil, err
	}
	defer f.mu.Unlock()
	s := f.state.Service(q.Service)
	if s == nil {
		return nil, api.Errorf(api.CodeNotFound, "there is no service %s", q.Service)
	}
	out := &api.Output{Service: s.Name, Cursor: map[string]int64{}}
	for i, node := range s.Nodes {
		if q.Node != "" && q.Node != node {
			continue
		}
		out.Nodes = append(out.Nodes, node)
		if m := f.state.Member(node); m == nil || m.State == api.MemberSilent || m.State == api.MemberDown {
			out.Missing = append(out.Missing, api.MissingOutput{Node: node, Why: node + " is unreachable"})
			continue
		}
		for j, text := range []string{"starting on " + node, "\x1b[31mwarning\x1b[0m: <b>cache</b> is cold", "ready to accept connections"} {
			at := f.now.Add(time.Duration(3*i+j-60) * time.Second)
			if out.Cursor[node] = at.UnixMicro(); at.UnixMicro() > q.After[node] && (q.Process == "" || q.Process == "main") {
				out.Lines = append(out.Lines, api.OutputLine{At: api.At(at), Node: node, Process: "main", Text: text})
			}
		}
	}
	return out, nil
}
