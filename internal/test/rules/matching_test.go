package rules

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// foreignText lists the files and folders that may match prose, each with the source of that text.
var foreignText = map[string]string{
	"internal/daemon/verify/collect/":           "configuration files, and the output of the dynamic loader and of configuration tests",
	"cluster/link/dial.go":                      "alerts of crypto/tls, which exports no type for them",
	"cluster/spec/parse.go":                     "diagnostics of the HCL parser",
	"cluster/spec/fromunit_commands.go":         "command lines in systemd units",
	"cluster/spec/handoff/":                     "shell scripts and command lines",
	"failover/agent/cause.go":                   "alerts of crypto/tls, and a PostgreSQL error without a code of its own",
	"failover/agent/redis.go":                   "replies and configuration files of Redis",
	"failover/power/agent.go":                   "output of fence agents",
	"failover/service/health.go":                "the last output of a program that has failed",
	"failover/supervise/furnish.go":             "environment files",
	"internal/admin/import/":                    "keepalived configuration and scripts",
	"internal/admin/ssh/":                       "output of ssh and of the remote shell",
	"internal/admin/ui/words.go":                "a wording check that only tests call",
	"internal/api/apitest/orders.go":            "the spec that a test passes to the fake daemon",
	"internal/base/cgroup/cgroup.go":            "cgroup.events",
	"internal/daemon/data/end.go":               "errno texts and wait statuses of the volume server",
	"internal/daemon/preflight/dependencies.go": "cgroup.events",
	"internal/daemon/preflight/units.go":        "cgroup.events",
	"internal/daemon/sandbox/limits.go":         "memory.events",
	"replication/postgres/recovery.go":          "postgresql.auto.conf",
	"replication/delta/when.go":                 "times that users type",
	"internal/sandbox/lab/scale.go":             "cpu.stat",
}

var (
	matchers = strings.Fields("Contains HasPrefix HasSuffix Index LastIndex Cut CutPrefix CutSuffix TrimPrefix TrimSuffix EqualFold")
	// phrase matches a word next to a space. A command line is a released name and not a message.
	phrase      = regexp.MustCompile(`[A-Za-z]{2}:? | [A-Za-z]{2}`)
	phraseRegex = regexp.MustCompile(`[a-z]{3} [a-z(]`)
	commandLine = regexp.MustCompile(`^(hanode|systemctl|journalctl) `)
	letter      = regexp.MustCompile(`[A-Za-z]`)
)

// stringConstants adds the string constants of a file to all, by package and name. Typed values and released names are left out.
func stringConstants(file *ast.File, all map[string]string) {
	for _, d := range file.Decls {
		if g, ok := d.(*ast.GenDecl); ok && g.Tok == token.CONST {
			for _, s := range g.Specs {
				v := s.(*ast.ValueSpec)
				for i, value := range v.Values {
					if l, ok := value.(*ast.BasicLit); ok && l.Kind == token.STRING && v.Type == nil && !strings.Contains(v.Comment.Text(), "released name") {
						all[file.Name.Name+"."+v.Names[i].Name], _ = strconv.Unquote(l.Value)
					}
				}
			}
		}
	}
}

// proseMatches returns the places at which a file branches on a phrase, or on the text of an error.
func proseMatches(file *ast.File, constants map[string]string) (found []token.Pos) {
	var text func(e ast.Expr) (string, bool)
	text = func(e ast.Expr) (s string, ok bool) {
		switch e := e.(type) {
		case *ast.BasicLit:
			s, err := strconv.Unquote(e.Value)
			return s, err == nil
		case *ast.Ident:
			s, ok = constants[file.Name.Name+"."+e.Name]
		case *ast.SelectorExpr:
			if pkg, is := e.X.(*ast.Ident); is {
				s, ok = constants[pkg.Name+"."+e.Sel.Name]
			}
		case *ast.CallExpr:
			if _, conversion := e.Fun.(*ast.ArrayType); conversion {
				return text(e.Args[0])
			}
		}
		return s, ok
	}
	isPhrase := func(e ast.Expr) bool {
		s, _ := text(e)
		return phrase.MatchString(s) && !commandLine.MatchString(s)
	}
	isErrorText := func(e ast.Expr) bool {
		call, ok := e.(*ast.CallExpr)
		if !ok {
			return false
		}
		method, ok := call.Fun.(*ast.SelectorExpr)
		return ok && method.Sel.Name == "Error" && len(call.Args) == 0
	}
	compares := func(subject, pattern ast.Expr) bool {
		s, known := text(pattern)
		return isPhrase(pattern) || isErrorText(pattern) || isErrorText(subject) && (!known || letter.MatchString(s))
	}
	ast.Inspect(file, func(n ast.Node) bool {
		matches := false
		switch n := n.(type) {
		case *ast.BinaryExpr:
			matches = (n.Op == token.EQL || n.Op == token.NEQ) && (compares(n.X, n.Y) || isPhrase(n.X))
		case *ast.SwitchStmt:
			matches = isErrorText(n.Tag)
		case *ast.CaseClause:
			matches = slices.ContainsFunc(n.List, isPhrase)
		case *ast.CallExpr:
			if f, ok := n.Fun.(*ast.SelectorExpr); ok {
				switch pkg, _ := f.X.(*ast.Ident); {
				case pkg == nil:
				case (pkg.Name == "strings" || pkg.Name == "bytes") && slices.Contains(matchers, f.Sel.Name):
					_, joined := n.Args[0].(*ast.BinaryExpr) // a separator is trimmed from text that was just joined
					matches = !joined && compares(n.Args[0], n.Args[1])
				case pkg.Name == "regexp" && f.Sel.Name == "MustCompile":
					s, _ := text(n.Args[0])
					matches = phraseRegex.MatchString(s)
				}
			}
		}
		if matches {
			found = append(found, n.Pos())
		}
		return true
	})
	return found
}

func TestNoProductCodeBranchesOnTheTextOfAMessage(t *testing.T) {
	positions, constants := token.NewFileSet(), map[string]string{}
	var files []*ast.File
	for _, name := range trackedFiles(t) {
		if path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go") || strings.HasPrefix(name, "internal/test/") || name == legacyTextFile {
			continue
		}
		file, err := parser.ParseFile(positions, root+name, nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
		stringConstants(file, constants)
	}
	used := map[string]bool{}
	for _, file := range files {
		for _, pos := range proseMatches(file, constants) {
			at, allowed := positions.Position(pos), false
			name := strings.TrimPrefix(at.Filename, root)
			for prefix := range foreignText {
				if strings.HasPrefix(name, prefix) {
					used[prefix], allowed = true, true
				}
			}
			if !allowed {
				t.Errorf("%s:%d branches on the text of a message: use a typed value, and match the text of older releases in %s", name, at.Line, legacyTextFile)
			}
		}
	}
	for prefix := range foreignText {
		if !used[prefix] {
			t.Errorf("%s no longer matches prose: remove it from foreignText", prefix)
		}
	}
}

func TestTheMatchingCheckFindsProseAndAcceptsValues(t *testing.T) {
	for statement, want := range map[string]int{
		`_ = strings.HasSuffix(s, "by itself")`:           1,
		`_ = strings.Contains(s, marker)`:                 1,
		`_ = bytes.HasPrefix(b, []byte("nothing: "))`:     1,
		`_ = strings.Contains(err.Error(), "timeout")`:    1,
		`_ = strings.Contains(err.Error(), name)`:         1,
		`_ = s == "in sync"`:                              1,
		`switch s { case "a", "at the tail": }`:           1,
		`switch err.Error() {}`:                           1,
		`_ = regexp.MustCompile("lease ([0-9]+) ms")`:     1,
		`_, _, _ = strings.Cut(err.Error(), "\n")`:        0,
		`_ = s == "failover" || s == stored`:              0,
		`_ = strings.HasPrefix(s, "hanode ")`:             0,
		`_ = strings.TrimPrefix(s+"; then x", "; then ")`: 0,
	} {
		source := "package a\nconst marker = \" gave it up: \"\nconst stored = \"not here\" // released name\nfunc f() { " + statement + " }"
		file, err := parser.ParseFile(token.NewFileSet(), "a.go", source, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		constants := map[string]string{}
		stringConstants(file, constants)
		if got := len(proseMatches(file, constants)); got != want {
			t.Errorf("%s: found %d, want %d", statement, got, want)
		}
	}
}
