package ui

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
)

// headline draws the first line of a status. A healthy cluster has none, and an ordinary alarm is shown only at the end,
// unless it displaces an incident. The details and the action are left to the sections below it.
func headline(w io.Writer, s *api.Status, h api.Headline, o Options) {
	if h.Cause == api.CauseNone || h.Cause == api.CauseAlarm && h.Level != api.LevelCrit && len(s.Incidents) == 0 {
		return
	}
	st := map[string]style{api.LevelCrit: red, api.LevelUnknown: red, api.LevelWarn: amber}[h.Level]
	fmt.Fprintln(w, o.paint(st, clean(h.Line()))) // never wrapped, so that head -1 shows all of it
	fmt.Fprintln(w)
}

const indent = "      "

// problemsOnStatus draws the active incidents, then the alarms, and then the incidents that have ended. It reports
// whether any of them needs attention.
func problemsOnStatus(w io.Writer, s *api.Status, l layout, o Options) bool {
	limit := l.incidents
	open := slices.DeleteFunc(slices.Clone(s.Incidents), func(in api.Incident) bool {
		return in.AckedBy != "" || !in.Active() && in.Affected == 0 && len(in.Alarms) == 0
	})
	for len(s.Services) <= neverFolded && limit < len(open) && open[limit].Active() { // the active ones are sorted first
		limit++
	}
	draw := func(active bool) {
		for i := range open[:min(limit, len(open))] {
			if open[i].Active() == active {
				fmt.Fprintln(w)
				incidentOnStatus(w, s, &open[i], o)
			}
		}
	}
	if !l.grouped && len(open) > 0 && !open[0].Active() { // an ended incident must not displace every active alarm
		l.alarms = max(l.alarms, 1)
	}
	draw(true)
	alarms := alarmsOnStatus(w, s, l, o)
	draw(false)
	if len(open) > limit {
		wrap(w, o, "", count(int64(len(open)-limit), "more incident")+" to acknowledge (see hanode incident list)")
	}
	return alarms || len(open) > 0
}

// incidentOnStatus draws an incident, and in full only those of its alarms that say what to do.
func incidentOnStatus(w io.Writer, s *api.Status, in *api.Incident, o Options) {
	when := "since " + o.clock(in.Began.Time, toSecond)
	if !in.Active() {
		when = o.clock(in.Began.Time, toSecond) + " to " + o.clock(in.Ended.Time, toSecond)
	}
	fmt.Fprintf(w, "%s  %s\n", o.paint(bold, "INCIDENT "+clean(in.ID)), when)
	wrap(w, o, indent, in.Title+" "+in.Summary+" "+in.Lost)
	shown, folded := keyAlarms(s, in)
	if len(folded) > 0 {
		wrap(w, o, indent+"includes:    ", incident.AlarmCounts(folded))
	}
	if len(shown) == 0 && len(in.Actions) > 0 {
		wrap(w, o, indent+"do:          ", in.Actions[0])
	}
	fmt.Fprintln(w, indent+"details:     hanode incident show "+clean(in.ID))
	fmt.Fprintln(w, indent+"acknowledge: hanode incident ack "+clean(in.ID))
	for _, a := range shown {
		alarm(w, a, o)
	}
}

// keyAlarms picks the alarm about the cause of an incident and one for each urgent consequence. It counts the rest.
func keyAlarms(s *api.Status, in *api.Incident) (shown []api.Alarm, folded []api.IncidentAlarm) {
	for _, kind := range in.Alarms {
		i := slices.IndexFunc(s.Alarms, func(a api.Alarm) bool { return a.Incident == in.ID && a.Code == kind.Code })
		if i < 0 { // of an alarm that several nodes raise, the status keeps one, and its node may have grouped it differently
			i = slices.IndexFunc(s.Alarms, func(a api.Alarm) bool { return a.Object == in.Object && a.Code == kind.Code })
		}
		if i >= 0 && incident.IsKeyAlarm(in, kind) && len(shown) < examples {
			shown = append(shown, s.Alarms[i])
			kind.Count--
		}
		if kind.Count > 0 {
			folded = append(folded, kind)
		}
	}
	return shown, folded
}

func incidentState(in *api.Incident) cell {
	switch {
	case in.Active() && in.AckedBy != "":
		return c("active, acked")
	case in.Active():
		return cell{"active", severityStyle(in.Severity)}
	case in.AckedBy != "":
		return c("ended, acked")
	}
	return c("ended")
}

// Incidents draws a list of incidents.
func Incidents(w io.Writer, all []api.Incident, o Options) {
	if len(all) == 0 {
		fmt.Fprintln(w, "no incidents")
		next(w, o, []string{"hanode status"})
		return
	}
	var rows [][]cell
	for i := range all {
		in := &all[i]
		outage := "-"
		if in.Affected > 0 {
			outage = incident.LongestOutage(in)
		}
		rows = append(rows, []cell{c(clean(in.ID)), incidentState(in), c(fmt.Sprint(in.Affected)), c(outage), c(clean(in.Title))})
	}
	table(w, o, []column{{"INCIDENT", 0}, {"STATE", 0}, {"SERVICES", 0}, {"OUTAGE", 0}, {"CAUSE", 0}}, rows)
	fmt.Fprintln(w)
	next(w, o, []string{"hanode incident show " + all[0].ID})
}

// Incident draws one incident. Unless all is set, it lists only the services that were hit hardest.
func Incident(w io.Writer, in *api.Incident, all bool, o Options) {
	state := incidentState(in)
	fmt.Fprintf(w, "%s  %s  %s\n\n", o.paint(bold, clean(in.ID)), strings.ToUpper(clean(in.Severity)), o.paint(state.style, state.text))
	wrap(w, o, "", in.Title+" "+in.Summary+" "+in.Lost)
	fmt.Fprintln(w)
	const layout = "2006-01-02 15:04:05 MST"
	wrap(w, o, label("began"), o.in(in.Began.Time).Format(layout))
	if !in.Active() {
		wrap(w, o, label("ended"), o.in(in.Ended.Time).Format(layout))
	}
	if in.AckedBy != "" {
		wrap(w, o, label("acked"), o.in(in.AckedAt.Time).Format(layout)+" by "+in.AckedBy)
	}
	if len(in.Alarms) > 0 {
		wrap(w, o, label("alarms"), incident.AlarmCounts(in.Alarms))
	}
	head := label("do")
	for _, action := range in.Actions {
		wrap(w, o, head, action)
		head = label("")
	}
	incidentServices(w, in, all, o)
	if len(in.Timeline) > 0 {
		fmt.Fprintf(w, "\n%s\n", o.paint(bold, "Timeline"))
	}
	for _, e := range in.Timeline {
		wrap(w, o, "  "+o.clock(e.At.Time, toMilli)+"  ", e.Text)
	}
	fmt.Fprintln(w)
	commands := []string{"hanode incident export " + in.ID}
	if in.AckedBy == "" {
		commands = slices.Insert(commands, 0, "hanode incident ack "+in.ID)
	}
	next(w, o, commands)
}

// maxLossInTable is the longest statement of a loss that the narrow last column repeats from the summary.
const maxLossInTable = 30

func incidentServices(w io.Writer, in *api.Incident, all bool, o Options) {
	shown := in.Services
	if !all {
		shown = shown[:min(len(shown), fewServices/2)]
	}
	if len(shown) == 0 {
		return
	}
	var rows [][]cell
	for _, v := range shown {
		clients := c(incident.ClientsText(v.Clients))
		if v.Clients == api.ClientsDown {
			clients.style = red
		}
		lost := incident.LostText(v)
		if runes(lost) > maxLossInTable && strings.Contains(in.Lost, strings.TrimSuffix(lost, ".")) {
			lost = "see above"
		}
		rows = append(rows, []cell{c(clean(v.Name)), c(orDash(v.From)), c(orDash(v.To)), c(incident.Outage(v)), clients, c(orDash(v.Decision)), c(orDash(lost))})
	}
	fmt.Fprintln(w)
	table(w, o, []column{{"SERVICE", 0}, {"FROM", 0}, {"TO", 0}, {"OUTAGE", 0}, {"CLIENTS", 0}, {"DECISION", 0}, {"DATA LOST", 0}}, rows)
	if more := len(in.Services) - len(shown); more > 0 {
		fmt.Fprintf(w, "and %d more (use --all to list them)\n", more)
	}
	if v := shown[0]; v.Note != "" {
		fmt.Fprintln(w)
		hang(w, o, clean(v.Name)+": ", 2, v.Note)
	}
}
