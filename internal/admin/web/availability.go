package web

import (
	"context"
	"fmt"
	"time"

	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

// uptimeWait is how long the overview waits for the availability. A later update of the page fills the column in.
const uptimeWait = 50 * time.Millisecond

// uptimes returns the availability of each service, or nothing if the daemon has not reported it.
func (v *view) uptimes() map[string]api.Uptime {
	ctx, cancel := context.WithTimeout(v.request.Context(), uptimeWait)
	defer cancel()
	all, _ := ask(ctx, v.feed, "availability", seldom, func(ctx context.Context, b api.Backend) (map[string]api.Uptime, error) {
		a, err := api.OpAvailability.Get(ctx, b, api.AvailabilityQuery{})
		if err != nil {
			return nil, err
		}
		all := map[string]api.Uptime{}
		for _, sv := range a.Services {
			all[sv.Service] = sv.Uptime
		}
		return all, nil
	}) // the page of a service shows the error
	return all
}

// uptimeView is the availability of one service, with a bar for each day.
type uptimeView struct {
	api.ServiceAvailability
	Text   string // the percentage
	Bars   []dayBar
	Failed *api.Error
}

// dayBar divides the height of a day, 100, by the state of the service. What remains is gray: stopped or unknown.
type dayBar struct {
	X        int
	Up, Down int
	Title    string
}

// UpY is where the green part begins. It stands on the baseline, and the red part hangs from the top.
func (b dayBar) UpY() int { return 100 - b.Up }

// leastDown keeps the shortest outage visible.
const leastDown = 20

func barOf(x int, day api.DayAvailability) dayBar {
	b := dayBar{X: x, Title: day.Date + ": no data"}
	if day.UpMs+day.DownMs+day.StoppedMs == 0 {
		return b
	}
	share := func(m api.Millis) int { return int(100*float64(m.D())/float64(day.Total()) + 0.5) }
	b.Title = day.Date + ": " + ui.Percent(day.Uptime)
	for _, part := range []struct {
		name string
		ms   api.Millis
	}{{"down", day.DownMs}, {"stopped", day.StoppedMs}, {"unknown", day.UnknownMs}} {
		if part.ms > 0 {
			b.Title += fmt.Sprintf(", %s for %s", part.name, ui.Span(part.ms.D()))
		}
	}
	if day.DownMs > 0 {
		b.Down = max(leastDown, share(day.DownMs))
	}
	if day.UpMs > 0 {
		b.Up = min(max(4, share(day.UpMs)), 100-b.Down)
	}
	return b
}

func (v *view) uptimeOf(service string) *uptimeView {
	a, err := ask(v.request.Context(), v.feed, "availability of "+service, slowly, func(ctx context.Context, b api.Backend) (*api.Availability, error) {
		return api.OpAvailability.Get(ctx, b, api.AvailabilityQuery{Service: service, Daily: true})
	})
	if err != nil || len(a.Services) == 0 {
		return &uptimeView{Text: ui.Percent(api.Uptime{}), Failed: api.AsError(err)}
	}
	out := &uptimeView{ServiceAvailability: a.Services[0], Text: ui.Percent(a.Services[0].Uptime)}
	for i, day := range out.Days {
		out.Bars = append(out.Bars, barOf(10*i, day))
	}
	return out
}
