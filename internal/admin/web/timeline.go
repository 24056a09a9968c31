package web

import (
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/internal/admin/action"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

// timeline draws the restore points of a service, with one lane for each node. Coordinates are percentages of its width.
type timeline struct {
	From, Until int64 // seconds since 1970
	Windows     []timelineWindow
	Ticks       []string
	Lanes       []timelineLane
	Cursor      string // the selected point; "": none, or outside the window
	window      string
}

type timelineWindow struct {
	Name, Href string
	Chosen     bool
}

type timelineLane struct {
	*api.Archive
	Status  ui.Word
	Summary string
	Spans   []timelineSpan
	Marks   []timelineSpan
}

// timelineSpan is a range, a gap or, without a width, a bookmark.
type timelineSpan struct{ Class, X, Width, Title, When string }

var timelineWindows = []struct {
	name   string
	length time.Duration
}{{"5m", 5 * time.Minute}, {"1h", time.Hour}, {"6h", 6 * time.Hour}, {"24h", 24 * time.Hour}, {"all", 0}}

// timelineOf draws the archives up to now, for the window that the request names.
func (v *view) timelineOf(archives []api.Archive, now time.Time, selected *selectedPoint) *timeline {
	t := &timeline{From: now.Unix() - 60, Until: now.Unix(), window: "all"}
	for _, a := range archives {
		for _, r := range a.Ranges {
			t.From, t.Until = min(t.From, r.From.Unix()), max(t.Until, r.Until.Unix())
		}
	}
	for _, w := range timelineWindows {
		if w.name == v.request.URL.Query().Get("window") && w.length > 0 {
			t.From, t.window = t.Until-int64(w.length.Seconds()), w.name
		}
	}
	for _, w := range timelineWindows {
		t.Windows = append(t.Windows, timelineWindow{w.name, v.With("window", w.name), w.name == t.window})
	}
	layout := time.TimeOnly
	if t.Until-t.From > 12*3600 {
		layout = "Jan 2 15:04"
	}
	for i := range int64(3) {
		t.Ticks = append(t.Ticks, time.Unix(t.From+(t.Until-t.From)*i/2, 0).In(v.opts.Zone).Format(layout))
	}
	for i := range archives {
		t.Lanes = append(t.Lanes, t.lane(v, &archives[i]))
	}
	if selected != nil && !selected.at.IsZero() {
		if s, ok := t.span("", selected.at, selected.at, ""); ok {
			t.Cursor = s.X
		}
	}
	return t
}

func (t *timeline) lane(v *view, a *api.Archive) timelineLane {
	l := timelineLane{Archive: a, Status: ui.Word{Text: a.State, Tone: "warn"}}
	l.Summary = fmt.Sprintf("Restore points on %s: %s, %s and %s. The tables below list them.", a.Node,
		api.Counted(int64(len(a.Ranges)), "range"), api.Counted(int64(len(a.Gaps)), "gap"), api.Counted(int64(len(a.Bookmarks)), "bookmark"))
	switch a.State {
	case api.ArchiveRecording:
		l.Status.Tone = "good"
	case api.ArchiveUnknown:
		l.Summary = "The restore points on " + a.Node + " are unknown."
	}
	add := func(class string, from, until api.Time, what string) {
		if s, ok := t.span(class, from.Time, until.Add(time.Second), fmt.Sprintf("%s to %s: %s", v.Clock(from), v.Clock(until), what)); ok {
			l.Spans = append(l.Spans, s)
		}
	}
	for _, r := range a.Ranges {
		if !r.Diverged {
			add("kept", r.From, r.Until, "every second can be restored")
		}
	}
	for _, g := range a.Gaps {
		add("missing", g.From, g.Until, "gap. "+g.Why)
	}
	for _, r := range a.Ranges {
		if r.Diverged {
			add("diverged", r.From, r.Until, "writes that a failover discarded")
		}
	}
	for _, b := range a.Bookmarks {
		if s, ok := t.span("bookmark", b.Time.Time, b.Time.Time, b.Bookmark+" at "+v.Clock(b.Time)); ok {
			s.When = b.Bookmark
			l.Marks = append(l.Marks, s)
		}
	}
	return l
}

// span clips a period to the window. Short ones get a minimum width, so that a gap of a second is visible in a day.
func (t *timeline) span(class string, from, until time.Time, title string) (timelineSpan, bool) {
	if until.Unix() < t.From || from.Unix() > t.Until {
		return timelineSpan{}, false
	}
	percent := func(at time.Time) float64 {
		return 100 * float64(min(max(at.Unix(), t.From), t.Until)-t.From) / float64(t.Until-t.From)
	}
	const narrowest = 0.4
	x := min(percent(from), 100-narrowest)
	return timelineSpan{Class: class, X: fmt.Sprintf("%.2f%%", x), Width: fmt.Sprintf("%.2f%%", max(percent(until)-x, narrowest)), Title: ui.Clean(title)}, true
}

// selectedPoint is the restore point that the visitor has chosen. It only informs: the plan of an action resolves it again.
type selectedPoint struct {
	When    string // as the commands take it
	Title   string
	Field   string   // for the input
	Nodes   []string // that have it
	Unknown []string // whose archive could not be read
	at      time.Time
	local   []string // those of Nodes that are at this site
	exact   bool     // it exists only on local[0]
}

// fieldTime is how browsers write a point in time with seconds.
const fieldTime = action.FormTime + ":05"

// selectPoint reads a time, a bookmark, or the last position of a diverged range on a node.
func (v *view) selectPoint(archives []api.Archive, when, node string) *selectedPoint {
	if when == "" {
		return nil
	}
	p := &selectedPoint{When: when, Title: fmt.Sprintf("%.80s", when)}
	for _, layout := range []string{time.RFC3339, fieldTime, action.FormTime} {
		if at, err := time.ParseInLocation(layout, when, v.opts.Zone); err == nil {
			p.at, p.When, p.Title = at.Truncate(time.Second), at.In(v.opts.Zone).Format(time.RFC3339), ""
		}
	}
	isTime := !p.at.IsZero()
	for _, a := range archives {
		bookmark := -1 // a name that was used twice refers to its latest bookmark
		for i, b := range a.Bookmarks {
			if b.Bookmark == when {
				bookmark = i
			}
		}
		diverged := slices.IndexFunc(a.Ranges, func(r api.RestoreRange) bool { return r.Diverged && r.Last == when && a.Node == node })
		switch {
		case a.State == api.ArchiveUnknown:
			p.Unknown = append(p.Unknown, a.Node)
			continue
		case bookmark >= 0:
			p.at, p.Title = a.Bookmarks[bookmark].Time.Time, "Bookmark "+when+", "
		case diverged >= 0:
			p.at, p.Title, p.exact = a.Ranges[diverged].Until.Time, "Diverged position "+when+", ", true
		case !isTime || !slices.ContainsFunc(a.Ranges, func(r api.RestoreRange) bool {
			return !r.Diverged && !p.at.Before(r.From.Time) && !p.at.After(r.Until.Time)
		}):
			continue
		}
		if p.Nodes = append(p.Nodes, a.Node); a.Site == "" {
			p.local = append(p.local, a.Node)
		}
	}
	if !p.at.IsZero() {
		at := p.at.In(v.opts.Zone)
		p.Title, p.Field = p.Title+at.Format(time.DateTime+" MST"), at.Format(fieldTime)
	}
	return p
}
