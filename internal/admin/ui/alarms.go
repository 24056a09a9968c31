package ui

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/hanode/hanode/internal/api"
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

// alarmsOnStatus draws the alarms that nobody has acknowledged, and says whether there are any.
func alarmsOnStatus(w io.Writer, alarms []api.Alarm, o Options) bool {
	open := slices.DeleteFunc(worstFirst(alarms), func(a api.Alarm) bool { return a.AckedBy != "" })
	if len(open) > 0 {
		fmt.Fprintln(w)
	}
	total, seen := countByCode(open), map[string]int{}
	for _, a := range open {
		switch seen[a.Code]++; {
		case total[a.Code] <= fewServices || seen[a.Code] <= examples:
			alarm(w, a, o)
		case seen[a.Code] == examples+1:
			wrap(w, o, "      ", fmt.Sprintf("and %d more %s alarms (see hanode alarm list)", total[a.Code]-examples, a.Code))
		}
	}
	if acked := len(alarms) - len(open); acked > 0 {
		fmt.Fprintf(w, "\n%s acknowledged (see hanode alarm list)\n", count(int64(acked), "alarm"))
	}
	return len(open) > 0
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

// Alarms draws the list, the acknowledged ones too.
func Alarms(w io.Writer, alarms []api.Alarm, o Options) {
	if len(alarms) == 0 {
		fmt.Fprintln(w, "no alarms")
		next(w, o, []string{"hanode status"})
		return
	}
	for _, a := range worstFirst(alarms) {
		alarm(w, a, o)
		line := "      since " + o.clock(a.Since.Time, toSecond)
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
	next(w, o, []string{"hanode explain " + clean(worstFirst(alarms)[0].Code)})
}
