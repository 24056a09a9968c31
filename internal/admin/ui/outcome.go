package ui

import (
	"fmt"
	"io"
	"strings"

	"github.com/hanode/hanode/internal/api"
)

// Outcome is the one line that an order ends with.
func Outcome(w io.Writer, out *api.Outcome, o Options) {
	text := out.Text
	if text == "" {
		text = "done"
	}
	if out.Decision != "" {
		text += " (" + out.Decision + ")"
	}
	if r := out.Rewound; r != nil && r.Undo != "" { // the command has a line of its own, so that it can be copied
		if out.OutageMs > 0 && out.ReadyMs >= 0 {
			text += "; ready after " + span(out.ReadyMs.D())
		}
		fmt.Fprintf(w, "%s\nTo undo the rewind, run:\n  hanode rewind to %s %s\n", clean(text), clean(out.Service), clean(r.Undo))
		return
	}
	if out.To != "" && out.OutageMs > 0 { // what was measured is at least 1 ms
		what := "VIP reachable"
		if out.NoVIP {
			what = "took over"
		}
		text += fmt.Sprintf("; %s after %s", what, span(out.OutageMs.D()))
		if out.ReadyMs >= 0 {
			text += ", ready after " + span(out.ReadyMs.D())
		}
	}
	fmt.Fprintln(w, clean(text))
}

// Error says what happened, why, and what to do.
func Error(w io.Writer, e *api.Error, o Options) {
	for _, s := range e.Steps {
		fmt.Fprintln(w, Step(s, o))
	}
	Problems(w, e.Problems, o)
	head := "hanode: "
	for _, line := range strings.Split(e.What, "\n") { // each reason of a refusal has a line of its own
		wrap(w, o, head, line)
		head = strings.Repeat(" ", len(head))
	}
	if e.Why != "" {
		wrap(w, o, "  why:  ", e.Why)
	}
	if e.Do != "" {
		wrap(w, o, "  do:   ", e.Do)
	}
	if e.Decision != "" {
		fmt.Fprintln(w, "  see:  hanode explain "+clean(e.Decision))
	}
}
