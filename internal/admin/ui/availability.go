package ui

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// Percent formats the availability of a period. It rounds down, so only a period without downtime is 100%.
// If part of the period is unknown, it gives the lower bound, which counts that part as downtime.
func Percent(u api.Uptime) string {
	ratio, known := u.Ratio()
	bound := ""
	switch {
	case !known:
		return "unknown"
	case u.UnknownMs.D() >= time.Second:
		bound, ratio = "≥", float64(u.UpMs)/float64(u.UpMs+u.DownMs+u.UnknownMs)
	case u.DownMs == 0:
		return "100%"
	}
	const roundingError = 1e-7
	return fmt.Sprintf("%s%.3f%%", bound, min(99.999, math.Floor(ratio*1e5+roundingError)/1e3))
}

// Availability shows one row for each service. If the answer has days or outages, it shows them too.
func Availability(w io.Writer, a *api.Availability, o Options) {
	if len(a.Services) == 0 {
		fmt.Fprintln(w, "no services")
		return
	}
	var first time.Time // the history may be shorter than the requested period
	for i := range a.Services {
		if since := a.Services[i].Since; !since.IsZero() && (first.IsZero() || since.Before(first)) {
			first = since.Time
		}
	}
	wrap(w, o, "", fmt.Sprintf("Availability since %s UTC, as recorded by %s", cmp.Or(first, a.From.Time).UTC().Format(time.DateOnly), a.Node))
	fmt.Fprintln(w)
	var rows [][]cell
	for i := range a.Services {
		s := &a.Services[i]
		row := []cell{c(clean(s.Service)), c(Percent(s.Uptime)), c("-"), c("-"), c("-"), c("-"), c("-"), c("-")}
		if !s.Since.IsZero() {
			copy(row[2:], []cell{c(timeOrDash(s.UpMs)), c(timeOrDash(s.DownMs)), c(timeOrDash(s.StoppedMs)), c(timeOrDash(s.UnknownMs)), c(fmt.Sprint(s.Outages)), c(timeOrDash(s.LongestMs))})
		}
		rows = append(rows, row)
	}
	table(w, o, []column{{"SERVICE", 8}, {"AVAILABLE", 9}, {"UP", 7}, {"DOWN", 7}, {"STOPPED", 7}, {"UNKNOWN", 7}, {"OUTAGES", 7}, {"LONGEST", 0}}, rows)
	fmt.Fprintln(w)
	wrap(w, o, "", "AVAILABLE is UP divided by UP plus DOWN. With ≥, UNKNOWN is counted as DOWN.")
	if len(a.Services) == 1 {
		availabilityBar(w, a.Services[0].Days, o)
		latestOutages(w, &a.Services[0], o)
	}
}

func timeOrDash(m api.Millis) string {
	if m <= 0 {
		return "-"
	}
	return span(OneUnit(m.D()))
}

// dayMark is the character of a day in the bar. A day is marked as up only if it is unknown for less than a minute.
func dayMark(d api.Uptime) cell {
	switch {
	case d.DownMs.D() >= time.Minute:
		return cell{"X", red}
	case d.DownMs > 0:
		return cell{"x", amber}
	case d.UpMs == 0 && d.StoppedMs == 0:
		return c(".")
	case d.UnknownMs.D() >= time.Minute:
		return c("?")
	case d.UpMs == 0:
		return c("-")
	}
	return cell{"=", green}
}

func availabilityBar(w io.Writer, days []api.DayAvailability, o Options) {
	if len(days) == 0 {
		return
	}
	fmt.Fprintln(w)
	const perLine = 30
	for i := 0; i < len(days); i += perLine {
		part := days[i:min(len(days), i+perLine)]
		var bar strings.Builder
		for _, d := range part {
			mark := dayMark(d.Uptime)
			bar.WriteString(o.paint(mark.style, mark.text))
		}
		fmt.Fprintf(w, "%s  %s  %s\n", clean(part[0].Date), bar.String(), clean(part[len(part)-1].Date))
	}
	fmt.Fprintln(w, "= up  x down < 1 min  X down  - stopped  ? partly unknown  . unknown")
}

func latestOutages(w io.Writer, s *api.ServiceAvailability, o Options) {
	const shown = 10
	if len(s.Latest) == 0 {
		return
	}
	var rows [][]cell
	for _, d := range s.Latest[:min(len(s.Latest), shown)] {
		length := c(span(d.DurationMs.D()))
		if d.Ongoing {
			length = cell{length.text + ", ongoing", red}
		}
		rows = append(rows, []cell{c(o.in(d.From.Time).Format(time.DateTime + " MST")), length})
	}
	fmt.Fprintln(w)
	table(w, o, []column{{"LATEST OUTAGES", 0}, {"DURATION", 0}}, rows)
}
