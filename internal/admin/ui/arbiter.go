package ui

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/hanode/hanode/internal/api"
)

// Arbiter draws what each site says of its arbiter.
func Arbiter(w io.Writer, s *api.ArbiterStatus, o Options) {
	for _, v := range s.Sites {
		wrap(w, o, fmt.Sprintf("%-8s  ", clean(v.Site)), cmp.Or(v.Problem, fmt.Sprintf("the arbiter %s at %s is reachable", v.Name, v.Address)))
	}
}

func witnessArbiters(w io.Writer, list []api.WitnessArbiter, o Options) {
	if len(list) == 0 {
		return
	}
	var rows [][]cell
	for _, a := range list {
		asked := "-"
		if a.HeardMs >= 0 {
			asked = span(OneUnit(a.HeardMs.D())) + " ago"
		}
		rows = append(rows, []cell{c(clean(a.Name)), c(clean(a.State)), c(orDash(clean(strings.Join(a.Sites, ", ")))), c(asked)})
	}
	fmt.Fprintln(w)
	table(w, o, []column{{"ARBITER", 10}, {"STATE", 7}, {"SITES", 14}, {"LAST REQUEST", 0}}, rows)
	for _, a := range list {
		if a.Note != "" {
			wrap(w, o, "  "+clean(a.Name)+"  ", a.Note)
		}
	}
}
