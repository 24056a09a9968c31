package ui

import (
	"fmt"
	"io"
	"strings"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
)

// Plan draws what an order would do. command is the command that carries it out, without --base; "" when there is none.
func Plan(w io.Writer, p *api.Plan, command string, o Options) {
	wrapTitle(w, o, o.paint(bold, "Plan")+"  "+clean(p.Order))
	if len(p.Changes) > 0 {
		fmt.Fprintln(w)
		changes(w, p, o)
	}
	if len(p.Steps) > 0 {
		fmt.Fprintln(w)
		steps(w, p, o)
	}
	fmt.Fprintln(w)
	if len(p.Forecasts) > 0 {
		forecasts(w, p.Forecasts, o)
	} else if len(p.Steps) > 0 || p.OutageMs != 0 {
		takes := p.ExpectedMs
		for i := 0; p.ExpectedMs == 0 && i < len(p.Steps); i++ {
			takes += p.Steps[i].TookMs
		}
		line := ""
		if takes > 0 {
			line = "Takes about " + span(takes.D()) + ". "
		}
		switch {
		case p.OutageMs > 0: // older daemons send constants
			line = "The outage is unknown, because the daemon is an older version that does not measure it."
		case p.OutageMs < 0:
			line += "The service is unavailable until it runs again."
		default:
			line += "No service is interrupted."
		}
		wrap(w, o, "", line)
	}
	wrap(w, o, "At risk: ", RiskText(p.Risk))
	for _, m := range p.VerifiedOff {
		wrap(w, o, "Before: ", "make sure that "+m+" is powered off. If it is still running, this can cause split brain.")
	}
	for _, t := range p.Warnings {
		wrap(w, o, "Note: ", t)
	}
	Problems(w, p.Problems, o)
	if command != "" {
		if p.Base != 0 {
			command += fmt.Sprintf(" --base %d", p.Base)
		}
		fmt.Fprintln(w)
		next(w, o, []string{command})
	}
}

// VolumePrompt draws the plan of a volume command that is about to ask for confirmation.
func VolumePrompt(w io.Writer, a *api.VolumeAnswer, o Options) {
	for _, t := range a.Text {
		wrap(w, o, "plan: ", t)
	}
	rest := *a
	rest.Text = nil
	Volume(w, &rest, o)
}

// RiskText says what an order may lose.
func RiskText(r api.Risk) string {
	if r == (api.Risk{}) {
		return "unknown, because the daemon did not assess it."
	}
	if r.Verdict != "" {
		return clean(r.Text) + "."
	}
	if r.None() {
		return r.Text
	}
	t := fmt.Sprintf("%s in %s", human.Bytes(r.Bytes), count(r.Operations, "acknowledged operation"))
	switch {
	case r.Bytes == 0 && r.Operations == 0:
		t = "an unknown number of acknowledged writes"
	case r.Unknown:
		t += ", and possibly more"
	}
	if r.AgeMs > 0 {
		t += "; the replica is " + span(r.AgeMs.D()) + " behind"
	}
	if r.Text != "" {
		t += "; " + clean(r.Text)
	}
	return t + "."
}

func steps(w io.Writer, p *api.Plan, o Options) {
	cols := []column{{"STEP", 4}, {"WHAT", 44}, {"WHO", 8}, {"EXPECTED", 0}}
	var rows [][]cell
	for i, s := range p.Steps {
		n := s.N
		if n == 0 {
			n = i + 1
		}
		rows = append(rows, []cell{c(fmt.Sprint(n)), c(clean(s.Text)), c(orDash(strings.Join(s.Who, ", "))), c(expected(s.TookMs))})
	}
	foldedTable(w, o, cols, rows)
}

// expected is how long a step may take; 0: nobody can say.
func expected(ms api.Millis) string {
	if ms <= 0 {
		return "-"
	}
	return "~" + span(ms.D())
}

func changes(w io.Writer, p *api.Plan, o Options) {
	cols := []column{{"CHANGES", 28}, {"FROM", 8}, {"TO", 8}, {"TAKES EFFECT", 0}}
	var rows [][]cell
	for _, d := range p.Changes {
		st := plain
		switch d.Class {
		case api.ClassNeedsStop:
			st = amber
		case api.ClassRefused:
			st = red
		}
		what := clean(d.Object)
		if d.Key != "" && d.Key != "service" {
			what += ": " + clean(d.Key)
		}
		to := orDash(d.To)
		switch { // a whole block
		case d.From == "" && d.To == "present":
			to = "added"
		case d.From == "present" && d.To == "":
			to = "deleted"
		}
		rows = append(rows, []cell{c(what), c(orDash(d.From)), c(to), {effect(d), st}})
	}
	foldedTable(w, o, cols, rows)
	if len(p.Unchanged) > 0 {
		wrap(w, o, "Unchanged: ", strings.Join(p.Unchanged, ", "))
	}
}

// effect uses the words of spec.Class.Effect, so that a plan agrees with the spec reference.
func effect(d api.SpecDelta) string {
	switch d.Class {
	case api.ClassLive:
		return "immediately"
	case api.ClassNextGrant:
		return "at the next move"
	case api.ClassNeedsStop:
		if d.Key == "service" { // the service is deleted
			return "stops the service"
		}
		return "restarts the service"
	}
	return orDash(d.Class)
}

// together are diagnostics of which each is there once: what several nodes say alike is said of all of them.
func together(ds []api.Diagnostic) (out []api.Diagnostic) {
	at := map[api.Diagnostic]int{}
	for _, d := range ds {
		alike := d
		alike.Node = ""
		if i, told := at[alike]; told && d.Node != "" && out[i].Node != "" {
			out[i].Node += " and " + d.Node
			continue
		}
		at[alike] = len(out)
		out = append(out, d)
	}
	return out
}

// Problems draws what is wrong with a spec, as compilers do.
func Problems(w io.Writer, ds []api.Diagnostic, o Options) {
	for _, d := range together(ds) {
		place := clean(d.File)
		if d.Line > 0 {
			place += fmt.Sprintf(":%d:%d", d.Line, d.Column)
		}
		if d.Node != "" {
			place = strings.TrimLeft(place+" on "+clean(d.Node), " ")
		}
		sev := d.Severity
		if sev == "" {
			sev = "error"
		}
		if place != "" {
			place += ": "
		}
		fmt.Fprintf(w, "%s%s: %s\n", place, sev, clean(d.Text))
		if d.Source != "" {
			no := fmt.Sprintf("  %4d | ", d.Line)
			fmt.Fprintf(w, "%s%s\n%*s%s\n", no, clean(d.Source), len(no), "| ", clean(d.Mark))
		}
		if d.Do != "" {
			wrap(w, o, "  do:  ", d.Do)
		}
	}
}
