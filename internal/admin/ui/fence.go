package ui

import (
	"fmt"
	"io"
	"strings"

	"github.com/hanode/hanode/internal/api"
)

// Fencing prints the fence devices with their latest tests, and the state of fencing of each node.
func Fencing(w io.Writer, nodes []api.FenceNode, o Options) {
	if len(nodes) == 0 {
		fmt.Fprintln(w, "no service uses a fence device")
		next(w, o, []string{"hanode spec show"})
		return
	}
	var rows [][]cell
	var notes []string
	command := "hanode fence test"
	for _, n := range nodes {
		name := clean(n.Node)
		for _, t := range n.Tests {
			state, at := cell{t.State, amber}, "-"
			switch t.State {
			case api.FencePassed:
				state, at = cell{t.State, green}, o.clock(t.At.Time, toSecond)
			case api.FenceFailed:
				state, at = cell{t.State, red}, o.clock(t.At.Time, toSecond)
				notes = append(notes, fmt.Sprintf("%s failed on %s: %s", clean(t.Device), clean(t.From), clean(t.Error)))
			}
			rows = append(rows, []cell{c(name), c(clean(t.Device)), c(fmt.Sprint(t.Level)), c(clean(t.From)), state, c(at)})
		}
		if len(n.Unclean) > 0 {
			notes = append(notes, fmt.Sprintf("%s must clean up or be off before another node takes %s.", name, clean(strings.Join(n.Unclean, ", "))))
		}
		if n.FencingBy != "" {
			notes = append(notes, fmt.Sprintf("%s is powering off %s.", clean(n.FencingBy), name))
		}
		if n.Error != "" {
			notes = append(notes, fmt.Sprintf("The last attempt to power off %s failed: %s", name, clean(n.Error)))
			if len(n.Unclean) > 0 {
				command = api.OpFenceConfirm.Command(api.FenceRequest{Node: name}).DryRun().String()
			}
		}
		if !n.OffAt.IsZero() {
			notes = append(notes, fmt.Sprintf("%s was last confirmed off at %s by %s.", name, o.clock(n.OffAt.Time, toSecond), clean(n.OffBy)))
		}
	}
	table(w, o, []column{{"NODE", 4}, {"DEVICE", 6}, {"LEVEL", 5}, {"FROM", 4}, {"TEST", 8}, {"TESTED", 0}}, rows)
	for _, note := range notes {
		fmt.Fprintln(w, note)
	}
	next(w, o, []string{command})
}
