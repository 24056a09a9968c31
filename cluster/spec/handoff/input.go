package handoff

import (
	"path"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// withInput walks a node whose standard input is text.
func (f *frame) withInput(text string, node syntax.Node) {
	outer := f.stdin
	f.stdin = text
	f.walk(node)
	f.stdin = outer
}

// redirectedInput returns the here-document, here-string or file that a statement reads, and whether it has one.
// A file is represented by the command that sources it, so it is read only if a shell receives it.
func (f *frame) redirectedInput(s *syntax.Stmt) (text string, ok bool) {
	for _, r := range s.Redirs {
		switch {
		case r.N != nil && r.N.Value != "0":
		case r.Hdoc != nil:
			text, ok = f.text(r.Hdoc.Parts, false), true
		case r.Op == syntax.WordHdoc:
			text, ok = f.text(r.Word.Parts, false), true
		case r.Op == syntax.RdrIn:
			text, ok = sourceCommand(f.text(r.Word.Parts, false)), true
		}
	}
	return text, ok
}

func sourceCommand(file string) string {
	return ". '" + strings.ReplaceAll(file, "'", unknown) + "'\n"
}

// output returns what a statement writes into a pipe, as far as echo, printf, cat and tee show it.
func (f *frame) output(s *syntax.Stmt) (text string) {
	if f.steps++; f.steps > maxSteps {
		return ""
	}
	var stmts []*syntax.Stmt
	switch c := s.Cmd.(type) {
	case *syntax.Block:
		stmts = c.Stmts
	case *syntax.Subshell:
		stmts = c.Stmts
	case *syntax.BinaryCmd:
		stmts = []*syntax.Stmt{c.X, c.Y} // the filters of a pipeline are assumed to pass everything on
	case *syntax.CallExpr:
		var argv []string
		for _, w := range c.Args {
			if len(argv) < maxWords {
				argv = append(argv, f.fields(w)...)
			}
		}
		text, _ = f.redirectedInput(s)
		return clip(text + printed(argv))
	}
	for _, one := range stmts {
		text = clip(text + f.output(one))
	}
	return text
}

// printed returns what a command prints because of its arguments.
func printed(argv []string) (text string) {
	if len(argv) == 0 {
		return ""
	}
	_, args := parseOptions(argv[1:])
	switch name := path.Base(argv[0]); {
	case name == "cat":
		for _, file := range args {
			text = clip(text + sourceCommand(file))
		}
		return text
	case name == "echo":
		text = strings.Join(args, " ")
	case name == "printf" && len(args) > 0:
		text = args[0]
		for _, a := range args[1:] {
			if !strings.Contains(text, "%s") {
				text += args[0] // printf repeats its format
			}
			text = clip(strings.Replace(text, "%s", a, 1))
		}
	}
	return strings.ReplaceAll(text, `\n`, "\n") + "\n"
}

// runInput examines the commands that a shell reads from its standard input.
func (f *frame) runInput(args []string) {
	if f.stdin == unknown {
		f.report(Finding{Kind: Unread, Command: "the input to a shell is too long or is computed at run time"})
		return
	}
	c := f.child()
	c.args, c.stdin = append([]string{"sh"}, args...), ""
	c.evaluate(f.stdin, false)
}
