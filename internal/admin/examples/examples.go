// Package examples has whole services for programs as Debian installs them. Each is a spec that stands in a file of its own, NAME.hcl here: its first line says what
// it is, the remarks behind it what has to be typed on which node before the spec is applied. The lab types those lines as they stand and serves the service.
package examples

import (
	"embed"
	"path"
	"strings"

	"github.com/hanode/hanode/internal/base/lazyregexp"
)

//go:embed *.hcl
var files embed.FS

// Example is one of them.
type Example struct {
	Name  string `json:"name"`
	Title string `json:"title"`
	Text  string `json:"text,omitempty"`
}

// All are sorted by name.
func All() []Example {
	found, _ := files.ReadDir(".") // what is embedded can be read
	var out []Example
	for _, f := range found {
		text, _ := files.ReadFile(f.Name())
		title, _, _ := strings.Cut(string(text), "\n")
		out = append(out, Example{Name: strings.TrimSuffix(f.Name(), path.Ext(f.Name())), Title: strings.TrimPrefix(title, "# "), Text: string(text)})
	}
	return out
}

// Find returns nil if there is none of that name.
func Find(name string) *Example {
	for _, e := range All() {
		if e.Name == name {
			return &e
		}
	}
	return nil
}

var (
	nodesRE = lazyregexp.New(`(?m)^(  nodes +=) .*$`)
	vipRE   = lazyregexp.New(`(?m)^  vip ".*$`)
)

// For is the text with nodes and addresses of the reader's own; what he does not name stays as it is.
func (e *Example) For(nodes, vips []string) string {
	text := e.Text
	if len(nodes) > 0 {
		text = nodesRE.ReplaceAllLiteralString(text, nodesRE.FindStringSubmatch(text)[1]+` ["`+strings.Join(nodes, `", "`)+`"]`)
	}
	if len(vips) > 0 {
		text = vipRE.ReplaceAllLiteralString(text, `  vip "`+strings.Join(vips, "\" {}\n\n  vip \"")+`" {}`)
	}
	return text
}

// Step is one line that somebody types before the spec is applied.
type Step struct {
	On   Place
	Line string
}

// Place says on which of the service's nodes.
type Place int

// On all of its nodes, on the first of them, or on all others.
const (
	Each Place = iota
	First
	Others
)

// placeMarkers begin a comment line, and say where the commands below it are run. The text after a marker is only for the reader.
var placeMarkers = map[string]Place{"[each node]": Each, "[first node]": First, "[other nodes]": Others}

var markerRE = lazyregexp.New(`^# (\[[^]]*\])`)

// Steps returns the indented commands in the comments, in order, each with the place of the marker above it.
func (e *Example) Steps() []Step {
	var out []Step
	on := Each
	for line := range strings.Lines(e.Text) {
		if m := markerRE.FindStringSubmatch(line); m != nil {
			on = placeMarkers[m[1]]
		} else if command, ok := strings.CutPrefix(line, "#     "); ok {
			out = append(out, Step{On: on, Line: strings.TrimSpace(command)})
		}
	}
	return out
}
