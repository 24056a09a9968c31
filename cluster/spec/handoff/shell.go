package handoff

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// unknown stands for a part of a word whose value is not known. It is a character for private use, so a word with it can be parsed again.
const unknown = "\ue000"

// ownHost is the value of $(hostname).
const ownHost = unknown + "hostname"

// frame is one shell, or one program that has not been recognized as a shell yet.
type frame struct {
	*search
	vars      map[string]value
	functions map[string]function
	args      []string // $0, $1, ...; nil: not known
	root      bool
	byInit    bool
	stdin     string // the standard input of the current command, as far as it is known

	dockerHost    string // DOCKER_HOST from the spec, until something may have removed or replaced it
	ownCgroupRoot bool   // it runs in a new cgroup namespace

	file    string // where the current command is
	line    int
	counted bool // the lines of the text being evaluated are lines of file
}

type value struct {
	text   string
	varies bool // it was assigned different values; text is the last
}

type function struct {
	body    *syntax.Stmt
	file    string
	counted bool
}

// shallow stops the parser, which recurses without a limit, when its stack grows too deep.
type shallow struct{ io.Reader }

func (r shallow) Read(p []byte) (int, error) {
	if runtime.Callers(4000, make([]uintptr, 1)) > 0 {
		return 0, errors.New("the script is nested too deeply")
	}
	return r.Reader.Read(p)
}

// evaluate examines shell code. isFile: it is the content of f.file, and not a string in it.
func (f *frame) evaluate(text string, isFile bool) {
	f.steps += len(text) / 16
	script, err := syntax.NewParser(syntax.Variant(syntax.LangBash)).Parse(shallow{strings.NewReader(strings.ToValidUTF8(text, "?"))}, "")
	if err != nil && !isFile && strings.Contains(text, unknown) {
		return // code that is put together at run time
	}
	if err != nil {
		what := "a shell command"
		if isFile {
			what = f.file
		}
		f.report(Finding{Kind: Unread, Command: fmt.Sprintf("%s cannot be parsed: %v", what, err)})
		return
	}
	counted := f.counted
	f.counted = isFile
	f.walk(script)
	f.counted = counted
}

func (f *frame) walk(from syntax.Node) {
	syntax.Walk(from, func(node syntax.Node) bool {
		if f.steps++; f.steps > maxSteps {
			f.report(Finding{Kind: Unread, Command: "its scripts are too complex"})
			return false
		}
		switch n := node.(type) {
		case *syntax.FuncDecl:
			if f.functions == nil {
				f.functions = map[string]function{}
			}
			if n.Name != nil {
				f.functions[n.Name.Value] = function{n.Body, f.file, f.counted}
			}
			return false
		case *syntax.Stmt:
			if text, ok := f.redirectedInput(n); ok && n.Cmd != nil {
				for _, r := range n.Redirs {
					f.walk(r) // command substitutions
				}
				f.withInput(text, n.Cmd)
				return false
			}
		case *syntax.BinaryCmd:
			if n.Op == syntax.Pipe || n.Op == syntax.PipeAll {
				f.walk(n.X)
				f.withInput(f.output(n.X), n.Y)
				return false
			}
		case *syntax.Assign:
			f.assign(n)
		case *syntax.WordIter:
			f.set(n.Name.Value, unknown)
		case *syntax.CaseClause:
			for _, item := range f.possibleItems(n) {
				f.walk(item)
			}
			return false
		case *syntax.CallExpr:
			f.call(n)
			return false
		}
		return true
	})
}

func (f *frame) set(name, text string) {
	old, was := f.vars[name]
	f.vars[name] = value{text: text, varies: was && (old.varies || old.text != text)}
}

func (f *frame) assign(a *syntax.Assign) {
	if a.Name == nil || a.Naked {
		return
	}
	text := ""
	if a.Value != nil {
		text = f.text(a.Value.Parts, false)
	}
	if a.Array != nil {
		for _, e := range a.Array.Elems[:min(len(a.Array.Elems), maxWords)] {
			if e.Value != nil {
				text = clip(text + " " + f.text(e.Value.Parts, false))
			}
		}
	}
	if a.Append {
		text = clip(f.vars[a.Name.Value].text + text)
	}
	f.set(a.Name.Value, text)
}

// possibleItems returns the branches of a case statement that may be taken.
func (f *frame) possibleItems(c *syntax.CaseClause) (out []*syntax.CaseItem) {
	subject := f.text(c.Word.Parts, true)
	if strings.ContainsAny(subject, unknown+"/") { // path.Match treats a slash specially
		return c.Items
	}
	for i, item := range c.Items {
		for _, p := range item.Patterns {
			pattern := f.text(p.Parts, true)
			switch matches, err := path.Match(strings.ReplaceAll(pattern, "[!", "[^"), subject); {
			case matches && item.Op == syntax.Break:
				return append(out, item)
			case matches, err != nil, strings.ContainsAny(pattern, unknown+"("):
				return append(out, c.Items[i:]...)
			}
		}
	}
	return out
}

func (f *frame) call(c *syntax.CallExpr) {
	for _, a := range c.Assigns {
		f.walk(a)
	}
	var argv []string
	for _, w := range c.Args {
		f.walk(w) // command substitutions
		if len(argv) < maxWords {
			argv = append(argv, f.fields(w)...)
		}
	}
	if len(argv) == 0 || f.depth == maxDepth {
		return
	}
	if f.counted {
		f.line = int(c.Pos().Line())
	}
	f.depth++
	defer func() { f.depth-- }()
	if fn, ok := f.functions[argv[0]]; ok {
		args, file, counted := f.args, f.file, f.counted
		f.args, f.file, f.counted = argv, fn.file, fn.counted
		delete(f.functions, argv[0]) // a recursive call finds nothing new
		f.walk(fn.body)
		f.functions[argv[0]], f.args, f.file, f.counted = fn, args, file, counted
		return
	}
	switch argv[0] {
	case "shift", "set":
		if argv[0] == "shift" || slices.Contains(argv, "--") {
			f.args = nil
		}
	case "read", "getopts":
		for _, name := range argv[1:] {
			f.set(name, unknown)
		}
	case "unset":
		if slices.Contains(argv, dockerHostVar) {
			f.dockerHost = ""
		}
	case "eval":
		f.evaluate(clip(strings.Join(argv[1:], " ")), false)
	case "trap":
		if len(argv) > 2 {
			f.evaluate(argv[1], false)
		}
	case ".", "source":
		if len(argv) > 1 {
			f.source(argv[1])
		}
	case "echo", "printf", "[", "test", ":", "true", "false", "cd", "exit", "return", "type", "which":
	default:
		f.run(argv)
	}
}

func (f *frame) source(name string) {
	// These libraries call systemctl only in the case that redirectsToSystemd recognizes.
	if strings.HasSuffix(name, "/lsb/init-functions") || strings.HasSuffix(name, "init.d/functions") {
		return
	}
	if text, file := f.load(name, true); text != "" {
		file, f.file = f.file, file
		f.evaluate(text, true)
		f.file = file
	}
}

// fields expands a word into arguments.
func (f *frame) fields(w *syntax.Word) []string {
	parts, quoted := w.Parts, false
	if q, ok := parts[0].(*syntax.DblQuoted); ok && len(parts) == 1 {
		parts, quoted = q.Parts, true
	}
	switch p, _ := only(parts).(*syntax.ParamExp); {
	case p == nil || p.Param == nil:
		return []string{f.text(w.Parts, false)}
	case p.Param.Value == "@" && len(f.args) > 0 && p.Slice == nil:
		return f.args[1:]
	case quoted && p.Index == nil:
		return []string{f.text(parts, false)}
	}
	return strings.Fields(f.text(parts, false))
}

func only(parts []syntax.WordPart) syntax.WordPart {
	if len(parts) != 1 {
		return nil
	}
	return parts[0]
}

// text expands the parts of a word. certain: a variable that was assigned different values counts as unknown.
func (f *frame) text(parts []syntax.WordPart, certain bool) string {
	var b strings.Builder
	for _, part := range parts {
		switch p := part.(type) {
		case *syntax.Lit:
			b.WriteString(unescape.Replace(p.Value))
		case *syntax.SglQuoted:
			b.WriteString(p.Value)
		case *syntax.DblQuoted:
			b.WriteString(f.text(p.Parts, certain))
		case *syntax.ParamExp:
			b.WriteString(f.parameter(p, certain))
		case *syntax.CmdSubst:
			b.WriteString(f.substitution(p))
		default:
			b.WriteString(unknown)
		}
		if b.Len() > maxWord {
			break
		}
	}
	f.steps += b.Len() / 64
	return clip(b.String())
}

var unescape = strings.NewReplacer(`\\`, `\`, `\"`, `"`, `\$`, `$`, "\\`", "`", `\ `, ` `)

func clip(text string) string {
	if len(text) > maxWord {
		return unknown
	}
	return text
}

func (f *frame) parameter(p *syntax.ParamExp, certain bool) string {
	if p.Param == nil || p.Length || p.Excl || p.Slice != nil || p.Repl != nil {
		return unknown
	}
	text := unknown
	if v, ok := f.vars[p.Param.Value]; ok && !(certain && v.varies) {
		text = v.text
	}
	if n, err := strconv.Atoi(p.Param.Value); err == nil && f.args != nil {
		if text = ""; n < len(f.args) {
			text = f.args[n]
		}
	} else if (p.Param.Value == "*" || p.Param.Value == "@") && len(f.args) > 0 {
		text = strings.Join(f.args[1:], " ")
	}
	if p.Exp == nil {
		return text
	}
	hasDefault := slices.Contains([]syntax.ParExpOperator{syntax.DefaultUnset, syntax.DefaultUnsetOrNull, syntax.AssignUnset, syntax.AssignUnsetOrNull}, p.Exp.Op)
	switch {
	case !hasDefault || p.Exp.Word == nil:
		return unknown
	case text == unknown && !certain:
		text = ""
	}
	return cmp.Or(text, f.text(p.Exp.Word.Parts, certain))
}

// substitution knows the idioms by which scripts find a program or their own directory.
func (f *frame) substitution(c *syntax.CmdSubst) string {
	if len(c.Stmts) != 1 {
		return unknown
	}
	call, ok := c.Stmts[0].Cmd.(*syntax.CallExpr)
	if !ok || len(call.Args) == 0 {
		return unknown
	}
	last := f.text(call.Args[len(call.Args)-1].Parts, false)
	switch name := call.Args[0].Lit(); {
	case name == "which", name == "readlink", name == "realpath", name == "command" && len(call.Args) == 3 && call.Args[1].Lit() == "-v":
		return last
	case name == "dirname" && !strings.Contains(last, unknown):
		return path.Dir(last)
	case name == "hostname":
		return ownHost
	}
	return unknown
}
