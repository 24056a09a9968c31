package ui

import (
	"fmt"
	"io"
	"strings"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
)

// merged lists the changes of a merge, and both versions of each collision. Paths are never cut:
// they are what a person types next.
func merged(w io.Writer, m *api.Merged, o Options) {
	version := func(v api.FileVersion) string {
		if v.Gone {
			return "does not exist"
		}
		size := human.Bytes(v.SizeBytes)
		if v.SizeUnknown {
			size = "size unknown"
		}
		return size + ", changed " + o.clock(v.Changed.Time, toSecond)
	}
	const row = "%-7s  %-8s  %s\n"
	if len(m.Changes) > 0 {
		fmt.Fprintf(w, row, "VERDICT", "CHANGE", "FILE")
	}
	for _, c := range m.Changes {
		fmt.Fprintf(w, row, clean(c.Verdict), clean(c.Did), clean(strings.Join(c.Paths, ", ")))
		if c.Collision != "" {
			fmt.Fprintf(w, row, "", "", "  "+clean(c.Collision))
			fmt.Fprintf(w, row, "", "", "  ours:   "+version(c.Ours))
			fmt.Fprintf(w, row, "", "", "  theirs: "+version(c.Theirs))
		}
	}
	if m.More > 0 {
		fmt.Fprintf(w, "and %d more (--all lists them)\n", m.More)
	}
	for _, path := range m.Beside {
		fmt.Fprintf(w, "their version was saved as %s\n", clean(path))
	}
	for _, text := range m.Warnings {
		wrap(w, o, "warning: ", text)
	}
}
