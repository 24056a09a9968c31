package terminal

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	tea "charm.land/bubbletea/v2"

	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

// How many of the latest events and decisions the console lists.
const (
	maxEvents    = 2000
	maxDecisions = 200
)

// logPage lists the events of a service or of the cluster, newest first. In mode 1 it omits those of severity info.
func logPage(service string) *page {
	fetch := func(ctx context.Context, b api.Backend, _ any) (any, error) {
		var events []api.Event
		err := api.OpEvents.Call(ctx, b, api.EventQuery{Limit: maxEvents, Service: service}, func(e api.Event) error {
			events = append(events, e)
			return nil
		})
		return events[max(0, len(events)-maxEvents):], err
	}
	p := &page{title: "Log", command: "events -f", source: source{every: often, fetch: fetch}, draw: func(f *frame, p *page) content {
		c := content{details: 3, empty: "There are no events.", columns: []column{{title: "TIME"}, {title: "LEVEL"}, {title: "OBJECT", least: 10, cut: f.cutHost()}, {title: "EVENT", least: 44}}}
		for _, e := range slices.Backward(p.value.([]api.Event)) {
			if p.mode == 1 && e.Severity == "info" {
				continue
			}
			object, text := ui.EventWords(&e)
			c.rows = append(c.rows, row{id: fmt.Sprint(e.Seq, e.At.UnixNano(), e.Text), cells: []ui.Word{word(f.Clock(e.At.Time)), ui.Severity(e.Severity), word(object), word(text)}, hidden: e.Decision + " " + e.Kind,
				detail: func() []string { return f.wrap(plain, text+" "+e.Decision) },
				options: func() (o options) {
					if e.Decision != "" {
						o.keys = []binding{f.link("enter", "explain", func() *page { return f.explainPage(e.Decision) })}
					}
					return o
				}})
		}
		c.keys = []binding{
			{"f", "follow", func() tea.Cmd {
				p.cursor = ""
				return nil
			}},
			{"v", [...]string{"warnings only", "all events"}[p.mode], func() tea.Cmd {
				p.mode, p.cursor = 1-p.mode, ""
				return nil
			}},
			f.link("d", "decisions", func() *page { return decisionsPage(service) }),
		}
		return c
	}}
	if service != "" {
		p.title, p.command = "Log of "+service, "events -f --service "+service
	}
	return p
}

func decisionsPage(service string) *page {
	return &page{title: "Decisions", source: reading(api.OpDecisions, maxDecisions, seldom), draw: func(f *frame, p *page) content {
		c := content{details: 3, empty: "There are no recent decisions.", columns: []column{{title: "ID"}, {title: "TIME"}, {title: "DECISION", least: 20}}}
		for _, d := range slices.Backward(p.value.([]api.Decision)) {
			if service == "" || d.Service == service {
				c.rows = append(c.rows, row{id: d.ID, cells: []ui.Word{word(d.ID), word(f.Clock(d.At.Time)), word(ui.DecisionTitle(&d))}, hidden: d.Sentence,
					detail: func() []string { return f.wrap(plain, d.Sentence) },
					options: func() options {
						return options{keys: []binding{f.link("enter", "explain", func() *page { return f.explainPage(d.ID) })}}
					}})
			}
		}
		return c
	}}
}

// explained is an explanation with the decisions about the same service before and after it.
type explained struct {
	*api.Explanation
	older, newer string
	saved        bool // it comes from the state that the daemon left on disk
}

// explainPage explains a service, a decision or an alarm.
func (f *frame) explainPage(target string) *page {
	dir := f.m.StateDir
	fetch := func(ctx context.Context, b api.Backend, _ any) (any, error) {
		x, err := api.OpExplain.Get(ctx, b, target)
		if unreachable(err) && dir != "" {
			if x, savedErr := api.ExplainLast(dir, target); savedErr == nil {
				return &explained{Explanation: x, saved: true}, nil
			}
		}
		if err != nil {
			return nil, err
		}
		out := &explained{Explanation: x}
		if x.Decision != nil {
			all, _ := api.OpDecisions.Get(ctx, b, maxDecisions) // without them, only the two keys are missing
			all = slices.DeleteFunc(all, func(d api.Decision) bool { return d.Service != x.Decision.Service })
			i := slices.IndexFunc(all, func(d api.Decision) bool { return d.ID == x.Decision.ID })
			if i > 0 {
				out.older = all[i-1].ID
			}
			if i >= 0 && i+1 < len(all) {
				out.newer = all[i+1].ID
			}
		}
		return out, nil
	}
	return &page{title: "Explain " + target, command: "explain " + target, offline: true, source: source{every: seldom, fetch: fetch}, draw: func(f *frame, p *page) content {
		x := p.value.(*explained)
		c := content{text: f.render(func(w io.Writer, o ui.Options) { ui.Explain(w, x.Explanation, o) })}
		if x.saved {
			c.above = f.wrap(plain, "This explanation comes from the last known state.")
		}
		if d := x.Decision; d != nil {
			at := slices.IndexFunc(c.text, func(line string) bool { return strings.HasPrefix(line, ui.TimeLineTitle(d)) })
			c.text = slices.Insert(c.text, max(at, 0), f.phases(d)...)
		}
		for _, to := range []struct{ key, label, id string }{{"[", "older", x.older}, {"]", "newer", x.newer}} {
			if to.id != "" {
				c.keys = append(c.keys, binding{to.key, to.label, func() tea.Cmd {
					f.m.stack[len(f.m.stack)-1] = f.explainPage(to.id)
					return nil
				}})
			}
		}
		return c
	}}
}

// phases draws the waits of a move as bars on one time axis. It omits those below 2% of the whole.
func (p pen) phases(d *api.Decision) (lines []string) {
	const axis = 24
	var total, before api.Millis
	for _, m := range d.TimeLine {
		total = max(total, m.OffsetMs)
	}
	for _, m := range d.TimeLine {
		if took := m.OffsetMs - before; took > 0 && took >= total/50 {
			start := min(int(before*axis/total), axis-1)
			bar := strings.Repeat(" ", start) + strings.Repeat("#", max(1, int(m.OffsetMs*axis/total)-start))
			lines = append(lines, cutEnd(fmt.Sprintf("%8s |%s| %s", ui.Span(ui.OneUnit(took.D())), pad(bar, axis), ui.Clean(m.What)), p.Width))
		}
		before = max(before, m.OffsetMs)
	}
	if lines == nil {
		return nil
	}
	return slices.Concat([]string{"Time until each step"}, lines, []string{""})
}

func availabilityPage() *page {
	return &page{title: "Availability", command: "availability", source: reading(api.OpAvailability, api.AvailabilityQuery{}, seldom), draw: func(f *frame, p *page) content {
		a := p.value.(*api.Availability)
		c := content{details: 2, empty: "The cluster has no services.", above: []string{fmt.Sprintf("Last %d days, most downtime first", api.AvailabilityDays)}, columns: []column{
			{title: "SERVICE", least: 14, cut: cutMiddle}, {title: "AVAILABILITY"}, {title: "DOWNTIME"}, {title: "OUTAGES"}, {title: "LONGEST"}, {title: "UNKNOWN"}}}
		services := slices.Clone(a.Services)
		slices.SortStableFunc(services, func(a, b api.ServiceAvailability) int { return cmp.Compare(b.DownMs, a.DownMs) })
		for _, v := range services {
			cells := []ui.Word{word(v.Service), word(ui.Percent(v.Uptime)), spanOrDash(v.DownMs), word(fmt.Sprint(v.Outages)), spanOrDash(v.LongestMs), spanOrDash(v.UnknownMs)}
			if _, known := v.Ratio(); !known {
				cells[3] = word("")
			}
			c.rows = append(c.rows, row{id: v.Service, cells: cells,
				detail: func() []string {
					if v.Since.IsZero() {
						return f.wrap(plain, v.Service+" has no history.")
					}
					return f.wrap(plain, v.Service+" has been recorded since "+f.Clock(v.Since.Time)+".")
				},
				options: func() options {
					return options{keys: []binding{f.link("enter", "days and outages", func() *page { return uptimePage(v.Service) })}}
				}})
		}
		return c
	}}
}

func spanOrDash(ms api.Millis) ui.Word {
	if ms <= 0 {
		return word("")
	}
	return word(ui.Span(ui.OneUnit(ms.D())))
}

func uptimePage(service string) *page {
	return textPage("Availability of "+service, "availability "+service, api.OpAvailability, api.AvailabilityQuery{Service: service, Daily: true}, ui.Availability)
}
