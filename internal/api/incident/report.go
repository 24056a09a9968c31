package incident

import (
	"cmp"
	"fmt"
	"strings"
	"time"
	"unicode"

	"github.com/hanode/hanode/internal/api"
)

// Markdown renders the report of an incident. All times are in UTC.
func Markdown(cluster string, in *api.Incident) string {
	var b strings.Builder
	row := func(cells ...string) {
		for _, cell := range cells {
			b.WriteString("| " + literal(cmp.Or(cell, "-")) + " ")
		}
		b.WriteString("|\n")
	}
	table := func(heads ...string) {
		row(heads...)
		b.WriteString(strings.Repeat("| --- ", len(heads)) + "|\n")
	}
	fmt.Fprintf(&b, "# Incident %s: %s\n\n%s\n\n", literal(in.ID), literal(strings.TrimSuffix(in.Title, ".")), literal(sentences(in.Summary, in.Lost)))
	table("Item", "Value")
	row("Cluster", cluster)
	row("Severity", in.Severity)
	row("Began", stamp(in.Began))
	if in.Active() {
		row("Ended", "not yet")
	} else {
		row("Ended", stamp(in.Ended))
	}
	row("Services affected", fmt.Sprint(in.Affected))
	if in.AckedBy != "" {
		row("Acknowledged", "by "+in.AckedBy+" at "+stamp(in.AckedAt))
	} else {
		row("Acknowledged", "no")
	}
	if len(in.Alarms) > 0 {
		row("Active alarms", AlarmCounts(in.Alarms))
	}
	row("Recorded by", strings.Join(in.RecordedBy, ", "))
	if len(in.Actions) > 0 {
		b.WriteString("\n## What to do\n\n")
		for _, action := range in.Actions {
			b.WriteString("* " + literal(action) + "\n")
		}
	}
	if len(in.Services) > 0 {
		b.WriteString("\n## Services\n\n")
		table("Service", "From", "To", "Outage", "Clients", "Data lost", "Decision", "Details")
		for _, v := range in.Services {
			row(v.Name, v.From, v.To, Outage(v), ClientsText(v.Clients), LostText(v), v.Decision, v.Note)
		}
	}
	if len(in.Timeline) > 0 {
		b.WriteString("\n## Timeline\n\n")
		table("Time", "Event")
		for _, e := range in.Timeline {
			row(stamp(e.At), e.Text)
		}
	}
	return b.String()
}

// ClientsText is the word that screens show for a service's clients.
func ClientsText(c api.Clients) string {
	switch c {
	case api.ClientsUnknown:
		return "unknown"
	case api.ClientsNone:
		return "stopped"
	}
	return string(c)
}

// LostText says what a service lost. It is empty if the service was not moved, and no restart put its data at risk.
func LostText(v api.IncidentService) string {
	if v.To == "" {
		return v.Lost
	}
	return cmp.Or(v.Lost, "unknown")
}

// AlarmCounts lists alarm codes as in "node-silent, failed-over (200)".
func AlarmCounts(alarms []api.IncidentAlarm) string {
	all := make([]string, len(alarms))
	for i, a := range alarms {
		if all[i] = a.Code; a.Count > 1 {
			all[i] = fmt.Sprintf("%s (%d)", a.Code, a.Count)
		}
	}
	return strings.Join(all, ", ")
}

func stamp(t api.Time) string { return t.UTC().Format(time.DateTime + ".000 MST") }

// literal makes text safe for one line of Markdown. It may contain the output of a service.
func literal(text string) string {
	var b strings.Builder
	for _, r := range text {
		switch {
		case !unicode.IsPrint(r):
			r = ' '
		case strings.ContainsRune("\\`*_[]<>|&#~$", r):
			b.WriteByte('\\')
		}
		b.WriteRune(r)
	}
	return b.String()
}
