package ui

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
)

func worstFirst(alarms []api.Alarm) []api.Alarm {
	l := slices.Clone(alarms)
	n := countByCode(l)
	place := func(a api.Alarm) int { // in a long list, the likely cause comes first and its many effects last
		switch {
		case len(l) > fewServices && a.Code == "node-silent":
			return -1
		case n[a.Code] > fewServices:
			return 1
		}
		return 0
	}
	slices.SortStableFunc(l, func(a, b api.Alarm) int {
		return cmp.Or(cmp.Compare(rank(a.Severity), rank(b.Severity)), cmp.Compare(place(a), place(b)))
	})
	return l
}

func countByCode(alarms []api.Alarm) map[string]int {
	n := map[string]int{}
	for _, a := range alarms {
		n[a.Code]++
	}
	return n
}

func rank(severity string) int {
	return slices.Index([]string{"crit", "warn", "info"}, severity)
}

func severityStyle(s string) style {
	switch s {
	case "crit":
		return red
	case "warn":
		return amber
	}
	return plain
}

// alarmsOnStatus draws the unacknowledged alarms that are not part of an incident, and says whether there are any.
func alarmsOnStatus(w io.Writer, s *api.Status, l layout, o Options) bool {
	open := slices.DeleteFunc(worstFirst(incident.Standalone(s)), func(a api.Alarm) bool { return a.AckedBy != "" })
	if l.grouped { // there may be room for only one
		urgency := func(a api.Alarm) int {
			if a.Severity == "crit" || a.Code == "node-silent" || explainsDegraded(s, a) {
				return 0
			}
			return 1
		}
		slices.SortStableFunc(open, func(a, b api.Alarm) int { return urgency(a) - urgency(b) })
	}
	if len(open) > 0 {
		fmt.Fprintln(w)
	}
	var omitted []api.Alarm
	total, seen, drawn := countByCode(open), map[string]int{}, 0
	for _, a := range open {
		limit := l.alarms
		if a.Severity == "crit" || !l.grouped && explainsDegraded(s, a) {
			limit = l.critical
		}
		if seen[a.Code]++; drawn >= limit || total[a.Code] > fewServices && seen[a.Code] > examples {
			omitted = append(omitted, a)
			continue
		}
		alarm(w, a, o)
		drawn++
	}
	if len(omitted) > 0 {
		wrap(w, o, "", "Other alarms (see hanode alarm list): "+short(alarmCounts(omitted), o.width()))
	}
	if acked := len(slices.DeleteFunc(slices.Clone(s.Alarms), func(a api.Alarm) bool { return a.AckedBy == "" })); acked > 0 {
		fmt.Fprintf(w, "\n%s acknowledged (see hanode alarm list)\n", count(int64(acked), "alarm"))
	}
	return len(open) > 0
}

// reasonOfAlarm lists the alarms that degrade a service although their object is not that service.
var reasonOfAlarm = map[string]string{"verify-failed": api.ReasonVerifyFailed, "connection-failed": api.ReasonQuorumAtRisk, "cannot-vote": api.ReasonQuorumAtRisk}

// explainsDegraded reports whether an alarm is about a service that is not protected. It may be the only text that says why.
func explainsDegraded(s *api.Status, a api.Alarm) bool {
	if reason, ok := reasonOfAlarm[a.Code]; ok {
		return slices.ContainsFunc(s.Services, func(v api.Service) bool { return slices.Contains(v.ProtectionReasons, reason) })
	}
	name, _, _ := strings.Cut(a.Object, "/")
	v := s.Service(name)
	return v != nil && v.Protection != api.Protected && a.Severity == "warn" && a.Code != "failed-over"
}

func alarmCounts(alarms []api.Alarm) string {
	var kinds []api.IncidentAlarm
	total := countByCode(alarms)
	for _, a := range alarms {
		if total[a.Code] > 0 {
			kinds = append(kinds, api.IncidentAlarm{Code: a.Code, Count: total[a.Code]})
			delete(total, a.Code)
		}
	}
	return incident.AlarmCounts(kinds)
}

func alarm(w io.Writer, a api.Alarm, o Options) {
	head := fmt.Sprintf("%-4s", strings.ToUpper(clean(a.Severity)))
	hang(w, o, o.paint(severityStyle(a.Severity), head)+"  "+clean(a.Code)+"  ", 6, a.Text)
	for i, do := range strings.Split(a.Remedy, "; ") { // each on its own line: a command is better not broken
		switch {
		case do == "":
		case i == 0:
			wrap(w, o, "      do:  ", do)
		default:
			wrap(w, o, "           ", do)
		}
	}
}

// Alarms draws the list, including the acknowledged alarms. Those of an incident are listed together, the cause first,
// and of many with the same code only one is shown.
func Alarms(w io.Writer, alarms []api.Alarm, o Options) { alarmList(w, alarms, examples, o) }

// AllAlarms is Alarms without leaving any out.
func AllAlarms(w io.Writer, alarms []api.Alarm, o Options) { alarmList(w, alarms, noLimit, o) }

func alarmList(w io.Writer, alarms []api.Alarm, foldAbove int, o Options) {
	if len(alarms) == 0 {
		fmt.Fprintln(w, "no alarms")
		next(w, o, []string{"hanode status"})
		return
	}
	var ids []string
	sorted, byIncident := worstFirst(alarms), map[string][]api.Alarm{}
	for _, a := range sorted {
		if byIncident[a.Incident] = append(byIncident[a.Incident], a); a.Incident != "" && !slices.Contains(ids, a.Incident) {
			ids = append(ids, a.Incident)
		}
	}
	for _, id := range ids {
		fmt.Fprintln(w, o.paint(bold, "INCIDENT "+clean(id)))
		var folded []api.Alarm
		total, seen := countByCode(byIncident[id]), map[string]int{}
		for _, a := range incident.CauseFirst(byIncident[id]) {
			if seen[a.Code]++; seen[a.Code] > 1 && total[a.Code] > foldAbove {
				folded = append(folded, a)
			} else {
				listedAlarm(w, a, o)
			}
		}
		if len(folded) > 0 {
			wrap(w, o, indent, "and more of the same: "+alarmCounts(folded)+". Use --all to list them.")
		}
		fmt.Fprintln(w)
	}
	for _, a := range byIncident[""] {
		listedAlarm(w, a, o)
	}
	if len(ids) > 0 {
		next(w, o, []string{"hanode incident show " + ids[0]})
	} else {
		next(w, o, []string{"hanode explain " + sorted[0].Code})
	}
}

func listedAlarm(w io.Writer, a api.Alarm, o Options) {
	alarm(w, a, o)
	line := indent + "since " + o.clock(a.Since.Time, toSecond+" MST")
	if a.Decision != "" {
		line += ", decision " + a.Decision
	}
	if a.Member != "" {
		line += ", reported by " + clean(a.Member)
	}
	if a.AckedBy != "" {
		line += ", acknowledged by " + clean(a.AckedBy)
	}
	fmt.Fprintln(w, line)
}
