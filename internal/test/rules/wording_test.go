package rules

import (
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// nonstandard lists expressions that text for users must not contain, each with the standard term.
// An expression is accepted where its exception matches the surrounding words.
var nonstandard = []struct{ expression, exception, instead string }{
	{`two actives`, ``, "split brain"},
	{`heard|hears?|silent`, ``, "unreachable, reachable, last seen"},
	{`nobody|somebody`, `user[ ="]+nobody`, "no node, no member, another process"},
	{`beats?`, ``, "heartbeat"},
	{`cut off`, ``, "isolated, network partition; truncated"},
	{`(the|its|their|each|every|no|remote|local|other|both|all|whose|that|this) cop(y|ies)|copies of`, ``, "replica"},
	{`followers?`, `Raft followers?`, "replica"},
	{`lacks?|lacked|lacking`, ``, "is behind by, is missing, does not have"},
	{`possible loss`, ``, "potential data loss"},
	{`(over|across|on) the line|the line between`, `on the line (before|after|above|below)`, "WAN link"},
	{`guests?`, ``, "remote node; virtual machine"},
	{`(an|the|this|that|no|more|each|every) orders?|ordered by|orders`, `in (the|this|that) order|the order (of|in which)`, "command, operation, action"},
	{`tells?|told|telling`, ``, "report, notify, send"},
	{`stands?|standing|stood`, `stands for`, "is in, is active"},
	{`anew`, ``, "again, recreate"},
	{`mend(s|ed|ing)?`, ``, "fix"},
	{`beside`, ``, "in addition to, next to, compared with"},
	{`by (itself|themselves)`, ``, "automatically"},
	{`for good`, ``, "permanently"},
	{`of late`, ``, "recently"},
	{`in good order`, ``, "gracefully"},
	{`(go|goes|went|going|gone) on`, ``, "continue"},
	{`(it|process|program|daemon|server) (ends|ended|has ended)`, ``, "exits"},
	{`shuts?`, `shuts? (\w+ )?down`, "fence, block, stop"},
	{`unwell|(is|are) well`, ``, "unhealthy, healthy"},
	{`condemn\w*`, ``, "mark as failed"},
	{`aside`, ``, "saved as divergent writes"},
	{`sets? back`, ``, "roll back"},
	{`a person's word|last words`, ``, "confirmation, last output"},
	{`(a|the|this|that|your|no) pass`, ``, "credential"},
	{`figures?`, ``, "metric, result"},
	{`rooms?`, ``, "disk space, capacity, package"},
	{`house|crew|desk|nursery`, ``, "architecture, process set, shared code, fork server"},
}

var (
	expressions, exceptions = compileWording()

	// names matches what is not prose: code spans, flags, paths, and identifiers such as node-silent or set_aside.
	names = regexp.MustCompile("`[^`\n]*`|--?[a-z][\\w-]*|[\\w.]*[/_-][\\w/.-]+|\\]\\([^)]*\\)")
	// markup matches the tags and actions of a template, except for the text that they display.
	markup        = regexp.MustCompile(`(?s)\{\{.*?\}\}|<[^>]*>`)
	displayedText = regexp.MustCompile(`(?:title|aria-label|placeholder|alt)="([^"{]*)"|\{\{[^}]*?"([A-Z][^"]*|[^"=<>]* [^"=<>]*)"[^}]*\}\}`)
)

func compileWording() (expressions, exceptions []*regexp.Regexp) {
	for _, w := range nonstandard {
		expressions = append(expressions, regexp.MustCompile(`(?i)\b(`+w.expression+`)\b`))
		exceptions = append(exceptions, regexp.MustCompile(`(?i)\b(`+w.exception+`)\b`))
	}
	return expressions, exceptions
}

// wordingProblems describes each nonstandard expression in a text.
func wordingProblems(text string) (problems []string) {
	text = names.ReplaceAllString(text, " _ ")
	if !anyExpression.MatchString(text) {
		return nil
	}
	for i, w := range nonstandard {
		rest := text
		if w.exception != "" {
			rest = exceptions[i].ReplaceAllString(text, "_")
		}
		for _, found := range expressions[i].FindAllString(rest, -1) {
			problems = append(problems, strconv.Quote(found)+" (write: "+w.instead+")")
		}
	}
	return problems
}

var anyExpression = func() *regexp.Regexp {
	var all []string
	for _, w := range nonstandard {
		all = append(all, w.expression)
	}
	return regexp.MustCompile(`(?i)\b(` + strings.Join(all, "|") + `)\b`)
}()

// passage is a piece of text that users read.
type passage struct {
	line int
	text string
}

// passages extracts the text that users read from a file. Comments in source code are not included.
func passages(t *testing.T, name, content string) (out []passage) {
	t.Helper()
	lines := strings.Split(content, "\n")
	switch ext := filepath.Ext(name); {
	case strings.HasPrefix(name, "internal/test/"), strings.Contains(name, "/testdata/"), strings.HasSuffix(name, "_test.go"), name == legacyTextFile:
	case ext == ".go":
		files := token.NewFileSet()
		file, err := parser.ParseFile(files, name, content, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			if literal, ok := n.(*ast.BasicLit); ok && literal.Kind == token.STRING {
				line := files.Position(literal.Pos()).Line
				text, _ := strconv.Unquote(literal.Value)
				// A single lower-case word is a key or an enumerated value.
				isName := !strings.Contains(text, " ") && text == strings.ToLower(text)
				if !isName && !strings.Contains(lines[line-1], "// released name") {
					out = append(out, passage{line, text})
				}
			}
			_, isField := n.(*ast.Field) // its tag
			return !isField
		})
	case ext == ".html":
		for i, line := range lines {
			out = append(out, passage{i + 1, markup.ReplaceAllString(line, " _ ")})
			for _, m := range displayedText.FindAllStringSubmatch(line, -1) {
				out = append(out, passage{i + 1, m[1] + m[2]})
			}
		}
	case ext == ".c", ext == ".h", ext == ".py", ext == ".js":
		for i, line := range lines {
			for _, quoted := range regexp.MustCompile(`"[^"]*"|'[^']*'`).FindAllString(line, -1) {
				if strings.Contains(quoted, " ") && !regexp.MustCompile(`^\s*(//|/\*|\*|#)`).MatchString(line) {
					out = append(out, passage{i + 1, quoted})
				}
			}
		}
	case ext == ".md", ext == ".hcl", ext == ".yaml", ext == ".json", ext == ".service", name == "Makefile", strings.HasPrefix(name, "contrib/packages/"):
		for i, line := range lines {
			out = append(out, passage{i + 1, line})
		}
	}
	return out
}

// legacyTextFile matches the sentences of earlier releases, so it has to contain them.
const legacyTextFile = "internal/api/legacy.go"

func TestUserTextIsStandardEnglish(t *testing.T) {
	all := map[string]string{}
	for _, name := range trackedFiles(t) {
		if b, err := os.ReadFile(root + name); err == nil {
			all[name] = string(b)
		}
	}
	checked := 0
	for _, name := range slices.Sorted(maps.Keys(all)) {
		for _, p := range passages(t, name, all[name]) {
			checked++
			if problems := wordingProblems(p.text); problems != nil {
				t.Errorf("%s:%d: %s", name, p.line, strings.Join(problems, ", "))
			}
		}
	}
	if checked < 5000 {
		t.Errorf("only %d passages were checked", checked)
	}
}

func TestWordingCheckFindsProseAndAcceptsNames(t *testing.T) {
	for _, c := range []struct {
		file, content string
		want          int
	}{
		{"a.go", `package a; var s = "a was heard by nobody"`, 2},
		{"a.go", `package a; var s = "HEARD"`, 1},
		{"a.go", "package a; var s = \"silent\" // it is told anew", 0},
		{"a.go", `package a; var s = "use --gone-for-good, or see node-silent and set_aside"`, 0},
		{"a.go", "package a; var s = \"set aside\" // released name", 0},
		{"a_test.go", `package a; var s = "start anew"`, 0},
		{"a.md", "Mend it, and start anew.", 2},
		{"a.md", "The state `silent` is shown after you shut it down. Raft followers start in this order.", 0},
		{"a.html", `<a class="guest" title="More orders">Told by {{.Heard}}</a>`, 2},
		{"a.c", `fail("the server has ended"); /* nobody */`, 1},
	} {
		var got []string
		for _, p := range passages(t, c.file, c.content) {
			got = append(got, wordingProblems(p.text)...)
		}
		if len(got) != c.want {
			t.Errorf("%s %s: found %v, want %d", c.file, c.content, got, c.want)
		}
	}
}
