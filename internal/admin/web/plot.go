package web

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
)

// plotWords are the title of each measure, what it means, and why it may have no values.
var plotWords = map[measure][3]string{
	lagBytes:  {"Replication lag", "of the slowest replica", "No replica was connected in this period."},
	ackWait:   {"Write latency", "longest wait for an acknowledgment", "No writes were measured in this period."},
	leaseLeft: {"Lease", "time remaining on the active node", "No lease was measured in this period."},
	roundTrip: {"Round-trip time", "on the slowest working link", "No links were measured in this period."},
	siteAge:   {"Remote replication lag", "potential data loss if the site fails", "The lag was unknown in this period."},
}

// plot is one measure over time. Its lines are drawn in a box of columns by 100 that is stretched
// to the page; moves stand at a percentage of its width.
type plot struct {
	Title, About, Empty string
	Top, Half           string    // the values at its grid lines
	Times               [3]string // at the left, in the middle, at the right
	Lines               []plotLine
	Moves               []plotMove
	Rows                []plotRow // the same as a table, the oldest first
}

type plotLine struct {
	Name, Path, Worst string
	Style             int
}

type plotMove struct {
	X     float64
	Label string // "" where the next move leaves no room
	Title string
}

type plotRow struct {
	From   string
	Values []string
	Moves  []*api.Decision
}

const (
	plotRows   = 12
	lineStyles = 6  // that the style sheet tells apart
	labelRoom  = 24 // percent of the narrowest plot that the name of a move may take
)

// plotGroup is plots that share their time.
type plotGroup struct {
	Key     string // of the cluster
	Windows []windowLink
	Plots   []plot
}

type windowLink struct {
	Name, Href string
	Chosen     bool
}

// plots draws measures of a service, or of the cluster, for the window that the address asks for.
func (v *view) plots(service string, measures ...measure) *plotGroup {
	now := time.Now()
	window := v.feed.history.usualWindow(now)
	for i, w := range windows {
		if w.Name == v.request.URL.Query().Get("last") {
			window = i
		}
	}
	g := &plotGroup{Key: v.Key}
	for i, w := range windows {
		g.Windows = append(g.Windows, windowLink{w.Name, v.With("last", w.Name), i == window})
	}
	var moves []api.Decision
	for _, d := range v.decisions() {
		if isMove(&d) && (service == "" || d.Service == service) {
			d.At.Time = d.At.Add(v.clockAhead())
			moves = append(moves, d)
		}
	}
	for _, m := range measures {
		of := service
		if m == roundTrip {
			of = ""
		}
		g.Plots = append(g.Plots, drawPlot(m, v.feed.history.read(now, window, m, of), moves, now.In(v.opts.Zone), window))
	}
	return g
}

// clockAhead is by how much the console's clock is ahead of the cluster's.
func (v *view) clockAhead() time.Duration {
	if v.Sight.Status == nil {
		return 0
	}
	return time.Since(v.Sight.Status.At.Time) - v.Sight.Age
}

// drawPlot takes the moves with the newest first.
func drawPlot(m measure, lines map[string][]float32, moves []api.Decision, now time.Time, window int) plot {
	column := windows[window].column
	first := time.Unix(0, (columnOf(now, window)-columns+1)*int64(column)).In(now.Location())
	clock := func(i int) string { return first.Add(time.Duration(i) * column).Format(time.TimeOnly) }
	var highest float32
	for _, values := range lines {
		highest = max(highest, slices.Max(values))
	}
	top := m.roundUp(highest)
	p := plot{Title: plotWords[m][0], About: plotWords[m][1], Empty: plotWords[m][2], Top: m.text(top), Half: m.text(top / 2),
		Times: [3]string{clock(0) + first.Format(" MST"), clock(columns / 2), "now"}}
	const perRow = columns / plotRows
	for i := range plotRows {
		p.Rows = append(p.Rows, plotRow{From: clock(i * perRow)})
	}
	for n, name := range slices.Sorted(maps.Keys(lines)) {
		values := lines[name]
		p.Lines = append(p.Lines, plotLine{name, linePath(values, top, 1+int(calm/column)), m.text(m.worstOf(values)), n % lineStyles})
		for i := range p.Rows {
			p.Rows[i].Values = append(p.Rows[i].Values, m.text(m.worstOf(values[i*perRow:][:perRow])))
		}
	}
	free := 100.0 // labels end at their line, left of this
	for _, d := range moves {
		x := min(99.9, 100*float64(d.At.Sub(first))/float64(columns*column))
		if x < 0 {
			continue
		}
		mark := plotMove{X: round(x), Title: ui.DecisionTitle(&d)}
		if x <= free && x > labelRoom/2 {
			mark.Label, free = d.ID, x-labelRoom
		}
		p.Moves = append(p.Moves, mark)
		row := &p.Rows[int(x*plotRows/100)]
		row.Moves = append(row.Moves, &d)
	}
	return p
}

// linePath joins values that are at most reach columns apart. A longer gap stays a gap.
func linePath(values []float32, top float32, reach int) string {
	var b strings.Builder
	last := -columns
	for i, value := range values {
		if value == unmeasured {
			continue
		}
		form := "L%d %.0f"
		if i-last > reach {
			form = "M%d %.0fh0" // h0 draws a dot where nothing follows
		}
		fmt.Fprintf(&b, form, i+1, 100-100*value/top)
		last = i
	}
	return b.String()
}

func (m measure) worstOf(values []float32) float32 {
	worst := float32(unmeasured)
	for _, value := range values {
		worst = m.worse(worst, value)
	}
	return worst
}

// roundUp is a value at or above highest that is round, and whose half is.
func (m measure) roundUp(highest float32) float32 {
	if m == lagBytes {
		return float32(math.Exp2(math.Ceil(math.Log2(max(2048, float64(highest))))))
	}
	highest = max(highest, 0.2)
	step := 2 * math.Pow(10, math.Floor(math.Log10(float64(highest)/2)))
	return float32(math.Ceil(float64(highest)/step-1e-6) * step)
}

func (m measure) text(value float32) string {
	switch {
	case value == unmeasured:
		return "-"
	case m == lagBytes:
		return human.Bytes(int64(value))
	}
	return ui.Span(time.Duration(float64(value) * float64(time.Millisecond)))
}
