package ui

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// VerifyProblem is a failure or a warning, with all subjects for which a check has found the same.
type VerifyProblem struct {
	State               Word
	Check, Text, Remedy string
	Subjects            []string
	BlocksMove          bool
}

// VerifySkip is one reason for which checks were skipped.
type VerifySkip struct {
	Reason string
	Checks []string
	nodes  []string // on which they were skipped
}

// VerifyView is a report in the words that the terminal, the console and the HTML report share.
type VerifyView struct {
	Verdict  Word
	Counts   string
	Problems []VerifyProblem // failures first
	Skips    []VerifySkip    // the most frequent reason first
	Checks   []VerifyRow
}

// VerifyRow is one check.
type VerifyRow struct {
	State       Word
	ID, Summary string
}

var verifyStyles = map[string]style{api.VerifyOK: green, api.VerifyWarn: amber, api.VerifyFail: red}

func verifyWord(state string) Word { return Word{clean(state), tone(verifyStyles[state])} }

// ViewOfVerify sorts and groups the findings of a report.
func ViewOfVerify(r *api.VerifyReport) VerifyView {
	n := r.Counts
	v := VerifyView{Counts: fmt.Sprintf("%d failed, %s, %d skipped, %d ok, %d not applicable", n.Fail, api.Counted(int64(n.Warn), "warning"), n.Skipped, n.OK, n.NotApplicable)}
	for _, f := range slices.Concat(r.Findings(api.VerifyFail), r.Findings(api.VerifyWarn)) {
		one := VerifyProblem{State: verifyWord(f.State), Check: clean(f.Check), Text: clean(f.Text), Remedy: clean(f.Remedy), BlocksMove: f.BlocksMove}
		at := slices.IndexFunc(v.Problems, func(p VerifyProblem) bool {
			return p.Check == one.Check && p.State == one.State && p.Text == one.Text && p.Remedy == one.Remedy && p.BlocksMove == one.BlocksMove
		})
		if at < 0 {
			at, v.Problems = len(v.Problems), append(v.Problems, one)
		}
		v.Problems[at].Subjects = append(v.Problems[at].Subjects, clean(f.Subject()))
	}
	for _, f := range r.Findings(api.VerifySkipped) {
		at := slices.IndexFunc(v.Skips, func(s VerifySkip) bool { return s.Reason == clean(f.Text) })
		if at < 0 {
			at, v.Skips = len(v.Skips), append(v.Skips, VerifySkip{Reason: clean(f.Text)})
		}
		if !slices.Contains(v.Skips[at].Checks, clean(f.Check)) {
			v.Skips[at].Checks = append(v.Skips[at].Checks, clean(f.Check))
		}
		if f.Member != "" && !slices.Contains(v.Skips[at].nodes, clean(f.Member)) {
			v.Skips[at].nodes = append(v.Skips[at].nodes, clean(f.Member))
		}
	}
	for i, s := range v.Skips {
		if len(s.nodes) > 0 {
			v.Skips[i].Reason = few(s.nodes, 4) + ": " + s.Reason
		}
	}
	slices.SortStableFunc(v.Skips, func(a, b VerifySkip) int { return len(b.Checks) - len(a.Checks) })
	for _, c := range r.Checks {
		row := VerifyRow{verifyWord(c.State), clean(c.ID), clean(c.Summary)}
		if c.NotApplicable != "" {
			row.State = Word{Text: "n/a"}
		}
		v.Checks = append(v.Checks, row)
	}
	switch {
	case n.Fail > 0:
		v.Verdict = Word{api.Counted(int64(n.Fail), "check") + " failed", tone(red)}
	case n.Warn > 0:
		v.Verdict = Word{"no failures, " + api.Counted(int64(n.Warn), "warning"), tone(amber)}
	case n.Skipped > 0:
		v.Verdict = Word{"no failures, " + api.Counted(int64(n.Skipped), "check") + " skipped", tone(amber)}
	default:
		v.Verdict = Word{"all checks passed", tone(green)}
	}
	return v
}

func few(items []string, most int) string {
	if len(items) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(items[:most], ", "), len(items)-most)
	}
	return strings.Join(items, ", ")
}

// Verify shows a report: the verdict, the failures, the warnings, and what was skipped. With all, it lists every check.
func Verify(w io.Writer, r *api.VerifyReport, all bool, o Options) {
	v, title := ViewOfVerify(r), "cluster "+clean(r.Cluster)
	if r.Service != "" {
		title = "service " + clean(r.Service)
	}
	look := green
	if r.Counts.Fail > 0 {
		look = red
	} else if r.Counts.Warn+r.Counts.Skipped > 0 {
		look = amber
	}
	fmt.Fprintf(w, "%s: %s\n", title, o.paint(look, v.Verdict.Text))
	const indent = "      "
	for i, p := range v.Problems {
		if i == 0 || p.State != v.Problems[i-1].State {
			fmt.Fprintln(w)
		}
		wrap(w, o, o.paint(verifyStyles[p.State.Text], strings.ToUpper(p.State.Text))+"  ", fmt.Sprintf("%s: %s [%s]", few(p.Subjects, 4), p.Text, p.Check))
		if p.BlocksMove {
			wrap(w, o, indent, "A planned move to this node will be refused.")
		}
		wrap(w, o, indent+"do: ", p.Remedy)
	}
	skips, most := v.Skips, len(r.Checks)
	if !all {
		skips, most = skips[:min(len(skips), 5)], 3
	}
	if len(skips) > 0 {
		fmt.Fprintln(w)
	}
	for _, s := range skips {
		wrap(w, o, "SKIP  ", fmt.Sprintf("%s [%s]", s.Reason, few(s.Checks, most)))
	}
	if more := len(v.Skips) - len(skips); more > 0 {
		wrap(w, o, indent, "Add --all to see "+api.Counted(int64(more), "more reason")+".")
	}
	if fmt.Fprintln(w); all {
		var rows [][]cell
		for _, row := range v.Checks {
			rows = append(rows, []cell{{row.State.Text, verifyStyles[row.State.Text]}, c(row.ID), c(row.Summary)})
		}
		table(w, o, []column{{"STATE", 0}, {"CHECK", 0}, {"PASSES IF", 0}}, rows)
		fmt.Fprintln(w)
	}
	wrap(w, o, "", fmt.Sprintf("%d checks: %s.", len(r.Checks), v.Counts))
	wrap(w, o, "", fmt.Sprintf("Run by %s at %s in %s.", clean(r.Node), o.clock(r.At.Time, toSecond), span(r.TookMs.D().Round(time.Millisecond))))
}
