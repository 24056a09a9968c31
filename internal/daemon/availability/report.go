package availability

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/hanode/hanode/failover/uptime"
	"github.com/hanode/hanode/internal/api"
)

// Availability adds up the history of this node.
func (h *History) Availability(_ context.Context, q api.AvailabilityQuery) (*api.Availability, error) {
	days := cmp.Or(q.Days, api.AvailabilityDays)
	if days < 1 || days > api.AvailabilityDays {
		return nil, api.Errorf(api.CodeUsage, "invalid number of days %d: use a number from 1 to %d", days, api.AvailabilityDays)
	}
	names := h.serviceNames()
	if q.Service != "" {
		if !slices.Contains(names, q.Service) {
			return nil, api.NoService(q.Service)
		}
		names = []string{q.Service}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	until := h.tracker.Settled(time.Now().UnixMilli())
	from := (until/uptime.Day + 1 - int64(days)) * uptime.Day
	out := &api.Availability{Node: h.Self, From: api.Stamp(from), Until: api.Stamp(until)}
	for _, name := range names {
		out.Services = append(out.Services, summarize(name, h.tracker.Timeline(name), from, until, q))
	}
	return out, nil
}

// DownSince returns when the current outage of a service began. It is zero if the service is not known to be down.
func (h *History) DownSince(service string) time.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	return api.Stamp(h.tracker.DownSince(service, time.Now().UnixMilli())).Time
}

// ServedAgain returns when an outage of a service ended, or the zero time if no recovery is recorded.
func (h *History) ServedAgain(service string, after time.Time) time.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	return api.Stamp(h.tracker.ServedAgain(service, after.UnixMilli())).Time
}

// Downtime returns for how long a service was down between two times, or 0 if that is unknown.
func (h *History) Downtime(service string, from, until time.Time) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	return millis(h.tracker.Downtime(service, from.UnixMilli(), until.UnixMilli())).D()
}

// serviceNames lists the services of the cluster in alphabetical order. A daemon that was started without a quorum
// may not know the cluster's state, and lists the services of its history.
func (h *History) serviceNames() []string {
	var names []string
	c := h.Cluster.Snapshot()
	for i := range c.State().Services {
		names = append(names, c.State().Services[i].Name)
	}
	if len(names) == 0 && !c.Joined() {
		h.mu.Lock()
		names = h.tracker.Services()
		h.mu.Unlock()
	}
	slices.Sort(names)
	return names
}

func summarize(service string, t uptime.Timeline, from, until int64, q api.AvailabilityQuery) api.ServiceAvailability {
	out := api.ServiceAvailability{Service: service}
	if len(t) > 0 && t[0].From < until {
		since := max(from, t[0].From)
		sum := t.Sum(since, until)
		out.Since, out.Uptime, out.Outages, out.LongestMs = api.Stamp(since), divide(sum, until-since), int(sum.Outages), millis(sum.Longest)
	}
	if ratio, known := out.Ratio(); known {
		out.Percent = new(100 * ratio)
	}
	for day := from; q.Daily && day <= until; day += uptime.Day {
		end := min(day+uptime.Day, until)
		out.Days = append(out.Days, api.DayAvailability{Date: time.UnixMilli(day).UTC().Format(time.DateOnly), Uptime: divide(t.Sum(day, end), end-day)})
	}
	if q.Service == "" {
		return out
	}
	for _, p := range slices.Backward(t.Since(from)) {
		if p.State == uptime.Down && p.From < until && len(out.Latest) < api.MaxDowntimes {
			out.Latest = append(out.Latest, api.Downtime{From: api.Stamp(p.From), DurationMs: millis(p.Until - p.From), Ongoing: p.Until > until && p == t[len(t)-1]})
		}
	}
	return out
}

// divide counts the rest of a period as unknown.
func divide(t uptime.Totals, length int64) api.Uptime {
	return api.Uptime{UpMs: millis(t.Up), DownMs: millis(t.Down), StoppedMs: millis(t.Stopped), UnknownMs: millis(length - t.Up - t.Down - t.Stopped)}
}

func millis(ms int64) api.Millis { return api.Ms(time.Duration(ms) * time.Millisecond) }
