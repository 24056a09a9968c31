package ui

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// colorCodes matches the escape sequences with which programs color their output.
var colorCodes = lazyregexp.New("\x1b\\[[0-9;]*m")

// OutputText is a line of a program's output without its colors and control characters.
func OutputText(text string) string {
	return clean(strings.ReplaceAll(colorCodes.ReplaceAllString(strings.TrimSuffix(text, "\r"), ""), "\t", "    "))
}

// Output prints one line for each line of output, with its time, node and process. Long lines are not wrapped.
func Output(w io.Writer, out *api.Output, o Options) {
	width := 0
	for _, node := range out.Nodes {
		width = max(width, runes(node))
	}
	for _, l := range out.Lines {
		at := o.in(l.At.Time).Format(time.DateOnly + " " + toMilli + " MST")
		fmt.Fprintf(w, "%s  %-*s  %s: %s\n", at, width, clean(l.Node), clean(l.Process), OutputText(l.Text))
	}
}
