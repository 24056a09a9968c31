package terminal

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/hanode/hanode/internal/admin/action"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

// lines draws the dialog. The controls, the outage and the risk are always visible, and the rest scrolls.
func (d *dialog) lines(f *frame) []string {
	text, height := d.text(f), d.textHeight(f)
	if d.follows {
		d.top = len(text)
	}
	d.top = max(0, min(d.top, len(text)-height))
	end, position := min(d.top+height, len(text)), ""
	if len(text) > height {
		position = fmt.Sprintf("lines %d-%d of %d", d.top+1, end, len(text))
	}
	state := [...]string{"planning", "", "running", "done"}[d.phase]
	if d.phase == finished && d.failed() {
		state = "FAILED"
	}
	return slices.Concat([]string{f.rule(titleOf(d.forms), state)}, fill(text[d.top:end], height), []string{f.rule("", position)}, d.fixed(f))
}

func (d *dialog) textHeight(f *frame) int { return max(1, f.space-2-len(d.fixed(f))) }

// text is the part of the dialog that scrolls.
func (d *dialog) text(f *frame) []string {
	tasks, steps := d.job.state()
	if len(tasks) > 1 {
		return d.bulkText(f, tasks)
	}
	t := tasks[0]
	var out []string
	switch {
	case d.phase == planning:
		return []string{"Requesting the plan."}
	case d.edited:
		return []string{"Press Enter to request a new plan."}
	case d.phase == reviewing:
		out = slices.Concat(f.resultText(t.plan), f.problem(t.refusal))
		if t.plan == nil && t.refusal == nil {
			out = f.wrap(plain, d.job.action.Op.Summary)
		}
		out = slices.Concat(out, []string{""}, f.wrap(plain, "Command: "+d.command()))
	default:
		for _, s := range steps {
			out = append(out, f.stepText(s)...)
		}
		if len(out) > 0 && t.ended {
			out = append(out, "")
		}
		if t.err != nil && len(steps) > 0 { // the error repeats the steps
			brief := *t.err
			brief.Steps, t.err = nil, &brief
		}
		out = slices.Concat(out, f.resultText(t.result), f.problem(t.err))
	}
	return f.fold(out)
}

func (p pen) stepText(s api.Step) []string {
	const indent = 10 // the width of the step's time
	switch s.State {
	case "", "done":
	case "waiting": // its text says so
		s.State = ""
	default:
		s.Text, s.State, s.TookMs = s.Text+" ("+s.State+")", "", 0
	}
	line := ui.Step(s, ui.Options{})
	narrow := p
	narrow.Width -= indent
	lines, margin := narrow.wrap(plain, line[indent:]), line[:indent]
	for i := range lines {
		lines[i], margin = margin+lines[i], strings.Repeat(" ", indent)
	}
	return lines
}

// resultText draws a plan or the result of an action, which may be nil.
func (p pen) resultText(r *action.Result) []string {
	switch {
	case r == nil:
		return nil
	case r.Volume != nil && r.Volume.Plan:
		return p.render(func(w io.Writer, o ui.Options) { ui.VolumePrompt(w, r.Volume, o) })
	case r.Volume != nil:
		return p.render(func(w io.Writer, o ui.Options) { ui.Volume(w, r.Volume, o) })
	case r.Plan != nil && r.Decision == "":
		return p.render(func(w io.Writer, o ui.Options) { ui.Plan(w, r.Plan, "", o) })
	}
	var out []string
	for _, line := range p.render(func(w io.Writer, o ui.Options) { ui.Outcome(w, r.Outcome, o) }) {
		out = append(out, p.wrap(strong, line)...)
	}
	return append(out, p.render(func(w io.Writer, o ui.Options) { ui.Problems(w, r.Problems, o) })...)
}

// bulkText has a paragraph for each service. Problems come first.
func (d *dialog) bulkText(f *frame, tasks []task) []string {
	var problems, rest []string
	narrow := f.pen
	narrow.Width -= 2
	item := func(tone, text string) []string {
		lines, margin := narrow.wrap(tone, text), "- "
		for i := range lines {
			lines[i], margin = margin+lines[i], "  "
		}
		return lines
	}
	for _, t := range tasks {
		name := action.About(t.form)
		switch {
		case t.refusal != nil:
			problems = append(problems, item(warn, name+" is skipped: "+t.refusal.Error())...)
		case t.err != nil:
			problems = append(problems, item(bad, name+" failed: "+t.err.Error())...)
		case t.ended:
			rest = append(rest, item(plain, cmp.Or(t.result.Text, name+" is done"))...)
		case d.phase == finished:
			rest = append(rest, item(plain, name+" was not attempted, because of the failure above")...)
		case d.phase < running && t.plan != nil && t.plan.Plan != nil:
			text := t.plan.Plan.Order
			for _, forecast := range t.plan.Plan.Forecasts {
				text += ". Outage: " + forecast.Text
			}
			rest = append(rest, item(plain, strings.Join(append([]string{text}, t.plan.Plan.Warnings...), ". Note: "))...)
		}
	}
	return append(problems, rest...)
}

// fixed is the part of the dialog that is always visible.
func (d *dialog) fixed(f *frame) []string {
	out := f.limit(d.verdict(f), 3)
	var buttons string
	for _, c := range d.controls() {
		focused := c.id == d.focus
		switch {
		case c.choice != nil && c.choice.Values != nil:
			out = append(out, f.input(c.choice.Label, "< "+c.choice.Chosen+" >", focused, false))
		case c.choice != nil:
			out = append(out, f.input(c.choice.Label, c.choice.Chosen, focused, true))
		case c.phrase != "":
			out = append(out, f.phraseInput(c.phrase, d.typed[c.phrase], focused)...)
		case c.id == reasonField:
			out = append(out, f.input("Reason (optional)", d.reason, focused, true))
		case c.id == cancelButton:
			buttons += f.button("Cancel", plain, focused)
		case d.interrupts():
			buttons += f.button(d.job.action.Verb, bad, focused)
		default:
			buttons += f.button(d.job.action.Verb, plain, focused)
		}
	}
	if buttons != "" {
		out = append(out, buttons)
	}
	return out
}

// verdict sums up what the operator must not miss: the outage and the risk of a plan, or the progress of several tasks.
func (d *dialog) verdict(f *frame) []string {
	tasks, _ := d.job.state()
	count := func(is func(task) bool) int {
		return len(slices.DeleteFunc(slices.Clone(tasks), func(t task) bool { return !is(t) }))
	}
	skipped := count(func(t task) bool { return t.refusal != nil })
	switch {
	case len(tasks) == 1 && d.phase != reviewing:
		return nil
	case d.phase == planning:
		return []string{fmt.Sprintf("Planned %d of %d.", count(func(t task) bool { return t.planned }), len(tasks))}
	case d.phase >= running:
		return []string{fmt.Sprintf("%d of %d succeeded, %d failed, %d skipped.", count(func(t task) bool { return t.ended && !t.failed() }), len(tasks),
			count(func(t task) bool { return t.failed() }), skipped)}
	}
	var sum api.Plan
	var parts, risks []string
	unmeasured := false
	for _, t := range d.ready() {
		switch {
		case t.plan == nil:
		case t.plan.Plan != nil:
			for _, forecast := range t.plan.Plan.Forecasts {
				sum.AddForecast(forecast)
			}
			unmeasured = unmeasured || len(t.plan.Plan.Forecasts) == 0 && t.plan.Plan.OutageMs != 0
			if risk := t.plan.Plan.Risk; !risk.None() {
				risks = append(risks, ui.RiskText(risk))
			}
		case t.plan.Volume.Risk != nil && !t.plan.Volume.Risk.None():
			risks = append(risks, ui.RiskText(*t.plan.Volume.Risk))
		}
	}
	if len(tasks) > 1 {
		parts = append(parts, fmt.Sprintf("%d to run in sequence, %d skipped.", len(tasks)-skipped, skipped))
	}
	switch {
	case unmeasured || sum.OutageMs < 0:
		parts = append(parts, "Expected outage: unknown.")
	case len(sum.Forecasts) > 1:
		parts = append(parts, "Longest expected outage: about "+ui.Span(sum.OutageMs.D())+".")
	case len(sum.Forecasts) > 0:
		parts = append(parts, "Expected outage: about "+ui.Span(sum.OutageMs.D())+".")
	}
	if len(risks) > 0 {
		return f.wrap(bad, strings.Join(parts, " ")+" At risk: "+strings.Join(risks, " "))
	}
	return f.wrap(strong, strings.Join(parts, " "))
}

func marker(focused bool) string {
	if focused {
		return "> "
	}
	return "  "
}

func (p pen) input(label, text string, focused, typed bool) string {
	label = marker(focused) + ui.Clean(label) + ": "
	switch {
	case focused && typed:
		return label + p.typing(text, p.Width-width(label))
	case focused:
		return label + p.paint(selected, cutMiddle(text, p.Width-width(label)))
	}
	return label + cutMiddle(ui.Clean(text), p.Width-width(label))
}

// phraseInput shows the whole phrase, on a line of its own if it is long.
func (p pen) phraseInput(phrase, text string, focused bool) []string {
	label := fmt.Sprintf("Type %q", phrase)
	if 2*width(label) <= p.Width {
		return []string{p.input(label, text, focused, true)}
	}
	return append(p.fold([]string{"  " + ui.Clean(label)}), p.input("here", text, focused, true))
}

func (p pen) button(label, tone string, focused bool) string {
	if focused {
		tone = selected
	}
	return marker(focused) + p.paint(tone, "[ "+label+" ]") + "  "
}

func (d *dialog) hint() string {
	switch {
	case d.phase == running:
		return "Esc hide (the action continues)  Up/Down scroll"
	case d.phase == finished && d.failed():
		return "Enter close  r plan again  y copy the command  Up/Down scroll"
	case d.phase == finished:
		return "Enter close  y copy the command  Up/Down scroll"
	case d.focus == cancelButton || d.focus == confirmButton:
		return "Tab next  Enter select  Esc cancel  r plan again  y copy  Up/Down scroll"
	case len(d.choices) > 0:
		return "Tab next  Left/Right change a choice  Esc cancel  Up/Down scroll"
	}
	return "Tab next  Esc cancel  Up/Down scroll"
}
