package ui

import (
	"fmt"
	"io"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// Certs draws until when certificates are valid.
func Certs(w io.Writer, s *api.CertStatus, o Options) {
	var rows [][]cell
	for _, m := range s.Members {
		state := c(m.State)
		switch m.State {
		case "due":
			state.style = amber
		case "expired":
			state.style = red
		}
		until, renews := "-", "-"
		if !m.Until.IsZero() {
			until, renews = o.in(m.Until.Time).Format(time.DateOnly), o.in(m.Renews.Time).Format(time.DateOnly)
		}
		rows = append(rows, []cell{c(clean(m.Member)), c(m.Role), state, c(until), c(renews), c(m.Serial[:min(len(m.Serial), 12)])})
	}
	table(w, o, []column{{"MEMBER", 6}, {"ROLE", 7}, {"STATE", 7}, {"EXPIRES", 10}, {"RENEWS ON", 10}, {"SERIAL", 0}}, rows)
	fmt.Fprintf(w, "\nCA certificate expires %s, fingerprint %.16s\n", o.in(s.AuthorityTo.Time).Format(time.DateOnly), s.Fingerprint)
}

// Operators draws who may operate from elsewhere.
func Operators(w io.Writer, l []api.RemoteOperator, o Options) {
	if len(l) == 0 {
		fmt.Fprintln(w, "no remote operators")
		return
	}
	var rows [][]cell
	for _, r := range l {
		rows = append(rows, []cell{c(clean(r.Name)), c(clean(r.Role)), c(o.in(r.Until.Time).Format(time.DateOnly)), c(clean(r.By))})
	}
	table(w, o, []column{{"NAME", 8}, {"ROLE", 7}, {"EXPIRES", 10}, {"ADDED BY", 0}}, rows)
}
