package ui

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/api"
)

var jobResultStyles = map[string]style{api.JobSucceeded: green, api.JobFailed: red, api.JobInterrupted: amber}

// JobReports lists runs of one kind of job.
func JobReports(w io.Writer, all *api.JobReports, kind string, o Options) {
	if len(all.Missing) > 0 {
		wrap(w, o, "", "The list may be incomplete: no response from "+clean(strings.Join(all.Missing, ", "))+".")
	}
	if len(all.Reports) == 0 {
		fmt.Fprintf(w, "no %s reports\n", kind)
		return
	}
	cols := []column{{strings.ToUpper(kind), 6}, {"ID", 20}, {"NODE", 4}, {"RESULT", 9}, {"TOOK", 6}, {"REASON", 0}}
	var rows [][]cell
	for i := range all.Reports {
		r := &all.Reports[i]
		rows = append(rows, []cell{c(clean(strings.TrimSuffix(r.Service+"/"+r.Name, "/"))), c(clean(r.ID)), c(clean(r.Node)), {clean(r.Result), jobResultStyles[r.Result]},
			c(jobDuration(r)), c(clean(r.Reason))})
	}
	table(w, o, cols, rows)
	show := map[string]string{api.JobDrill: "hanode drill show ", api.JobBackup: "hanode volume backups "}[kind]
	next(w, o, []string{show + clean(all.Reports[0].Service+" "+all.Reports[0].ID)})
}

func jobDuration(r *api.JobReport) string {
	if r.Ended.IsZero() {
		return "-"
	}
	return span(r.Ended.Sub(r.Started.Time))
}

// JobReport shows one run of a drill or backup.
func JobReport(w io.Writer, r *api.JobReport, o Options) {
	const withZone = time.DateTime + " MST"
	field := func(name, text string) {
		if text != "" {
			wrap(w, o, fmt.Sprintf("%-15s", name), clean(text))
		}
	}
	fmt.Fprintf(w, "%s of %s on %s: %s\n\n", clean(strings.TrimSpace(r.Kind+" "+r.Name)), clean(r.Service), clean(r.Node), o.paint(jobResultStyles[r.Result], clean(r.Result)))
	field("Reason", r.Reason)
	field("ID", r.ID)
	by := "on schedule"
	if r.By != "" {
		by = "by " + r.By
	}
	field("Started", o.in(r.Started.Time).Format(withZone)+", "+by)
	if !r.Ended.IsZero() {
		field("Duration", jobDuration(r))
	}
	if !r.Point.IsZero() {
		field("Restore point", o.in(r.Point.Time).Format(withZone)+" (position "+r.Position+")")
	}
	for _, volume := range slices.Sorted(maps.Keys(r.From)) {
		field("Volume", volume+" from "+r.From[volume])
	}
	if r.SetupMs > 0 {
		field("Sandbox setup", span(r.SetupMs.D()))
	}
	if r.ReadyMs > 0 {
		field("Healthy after", span(r.ReadyMs.D()))
	}
	for _, k := range r.Checks {
		field("Check", strings.TrimSuffix(k.Name+" "+k.State+": "+k.Output, ": "))
	}
	for _, text := range r.Untested {
		field("Not tested", text)
	}
	if len(r.Output) > 0 {
		fmt.Fprintln(w, "\nLast output:")
	}
	for _, line := range r.Output {
		fmt.Fprintln(w, "  "+clean(line))
	}
}
