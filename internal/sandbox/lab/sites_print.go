package lab

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"text/tabwriter"
)

var passOrFail = map[bool]string{true: "pass", false: "FAIL"}

// metricLabels has the labels of the metrics whose keys in the JSON output do not explain themselves.
var metricLabels = map[string]string{
	databaseFigure: "PostgreSQL outage ms",
	orderFigure:    "outage after the command ms",
	nameFigure:     "DNS update after the command, max ms",
	routeFigure:    "route update after the command ms",
	lossFigure:     "actual loss ms",
	statedFigure:   "reported loss ms",
	lineFigure:     "WAN traffic %",
	shortFigure:    "write rate shortfall %",
	walksFigure:    "resync scans",
	failbackFigure: "failback s",
}

func metricLabel(key string) string { return cmp.Or(metricLabels[key], key) }

func (r SiteRun) printShort(out io.Writer) {
	line := fmt.Sprintf("%-12s %2d  %3.0f s", r.Row, r.Run, r.TookMS/1000)
	for _, name := range slices.Sorted(maps.Keys(r.Figures)) {
		line += fmt.Sprintf("  %s: %s", metricLabel(name), num(r.Figures[name]))
	}
	for _, problem := range r.Problems {
		line += "\n      FAIL " + problem
	}
	fmt.Fprintln(out, line)
}

// printSiteTable sums the runs up, and says whether all rows have all their runs and keep their targets.
func printSiteTable(out io.Writer, rows []*siteRow, runs []SiteRun, wanted int) (passed bool) {
	passed = true
	promises, figures := tabwriter.NewWriter(out, 0, 4, 2, ' ', 0), ""
	fmt.Fprintln(promises, "\nROW\tPASSED\tSPLIT BRAIN MS\tSTALE\tWRITES\tLOST\tSAVED AS DIVERGENT\tTRANSACTIONS\tLOST\tSAVED AS DIVERGENT\tRESULT")
	for _, row := range rows {
		good, dual, stale, values := 0, 0.0, 0, map[string][]float64{}
		sums := map[string]*SiteLoss{serviceName: {}, ledgerName: {}}
		for _, r := range runs {
			if r.Row != row.name {
				continue
			}
			if dual, stale = dual+r.DualActiveMS, stale+r.StaleAnswers; len(r.Problems) == 0 {
				good++
			}
			for name, v := range r.Figures {
				values[name] = append(values[name], v)
			}
			for service, l := range r.Loss {
				if s := sums[service]; s != nil {
					s.Acked, s.Lost, s.Aside = s.Acked+l.Acked, s.Lost+l.Lost, s.Aside+l.Aside
				}
			}
		}
		hot, db := sums[serviceName], sums[ledgerName]
		fmt.Fprintf(promises, "%s\t%d of %d\t%s\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t%s\n", row.name, good, wanted, num(dual), stale,
			hot.Acked, hot.Lost, hot.Aside, db.Acked, db.Lost, db.Aside, passOrFail[good == wanted])
		lines, kept := row.judgeFigures(values)
		figures, passed = figures+lines, passed && kept && good == wanted
	}
	fmt.Fprint(promises, "\nROW\tMETRIC\tRUNS\tMEDIAN\tWORST\tTARGET\tRESULT\n"+figures)
	_ = promises.Flush() // out's errors are the caller's to find
	return passed
}

// judgeFigures gives a line of the table for each figure. A target without a figure is missed.
func (row *siteRow) judgeFigures(values map[string][]float64) (lines string, kept bool) {
	met := 0
	for _, name := range slices.Sorted(maps.Keys(values)) {
		v, target := statsOf(values[name]), "\t"
		median, worst := v.Median, v.Max
		if i := slices.IndexFunc(row.targets, func(t siteTarget) bool { return t.figure == name }); i >= 0 {
			t, which, got := row.targets[i], "worst", worst
			if t.median {
				which, got = "median", median
			}
			if target = fmt.Sprintf("%s ≤ %s\t%s", which, num(t.most), passOrFail[got <= t.most]); got <= t.most {
				met++
			}
		}
		lines += fmt.Sprintf("%s\t%s\t%d\t%s\t%s\t%s\n", row.name, metricLabel(name), len(values[name]), num(median), num(worst), target)
	}
	return lines, met == len(row.targets)
}

func (r Report) printSites(out io.Writer) {
	for _, run := range r.Sites {
		fmt.Fprintln(out, "\nDisaster recovery: failover to a site 50 ms away after the loss of a whole site (times in milliseconds).")
		w := tabwriter.NewWriter(out, 0, 4, 2, ' ', 0)
		fmt.Fprintln(w, "\nSERVICE\tOUTAGE\tREPORTED LOSS\tACTUAL LOSS\tACKNOWLEDGED\tLOST\tSAVED AS DIVERGENT\tSPLIT BRAIN\tRESULT")
		for _, s := range [][4]string{{serviceName, "hot standby", outageFigure, num(run.DualActiveMS)}, {ledgerName, "PostgreSQL", databaseFigure, "-"}} {
			if l := run.Loss[s[0]]; l != nil {
				fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%d\t%d\t%d\t%s\t%s\n", s[1], num(run.Figures[s[2]]), num(l.StatedMS), num(l.RealMS),
					l.Acked, l.Lost, l.Aside, s[3], passOrFail[len(run.Problems) == 0])
			}
		}
		_ = w.Flush() // out's errors are the caller's to find
		fmt.Fprintln(out, run.Explanation)
	}
}
