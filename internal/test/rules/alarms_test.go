package rules

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/failover/alarm"
)

const alarmsIntroduction = `# Alarms

An alarm is raised on the node that detects its cause. ´hanode status´ and ´hanode alarm list´ show the alarms of all nodes that respond, and which node
reported each one. ´hanode alarm ack CODE´ records who has seen an alarm and stops its notifications. To receive alarms by mail, webhook, syslog or a
program, see [Sending alerts](../guides/monitoring.md#sending-alerts).

The severities are ´info´, ´warn´ and ´crit´. Most alarms clear automatically once their cause is gone. An alarm about a member or a service also clears
when that member is removed or that service is deleted.

There is no alarm for an I/O error on the Raft log. The daemon exits immediately, because the contents of a file are unknown after a failed fsync.
`

func TestTheAlarmReferenceIsCurrent(t *testing.T) {
	var page strings.Builder
	page.WriteString(strings.ReplaceAll(alarmsIntroduction, "´", "`"))
	entries := map[string]int{}
	for _, section := range alarm.Reference() {
		fmt.Fprintf(&page, "\n## %s\n\n| Code | Severity | Meaning | What to do | Clears |\n| --- | --- | --- | --- | --- |\n", section.Title)
		for _, e := range section.Entries {
			entries[e.Kind.Code]++
			if e.Meaning == "" || e.Action == "" {
				t.Errorf("the entry for %s is incomplete", e.Kind.Code)
			}
			from := slices.Index(alarm.Severities, e.Kind.Severity)
			to := max(from, slices.Index(alarm.Severities, e.Kind.Worst))
			fmt.Fprintf(&page, "| `%s` | %s | %s | %s | %s |\n", e.Kind.Code, strings.Join(alarm.Severities[from:to+1], ", "), e.Meaning, e.Action, whenItClears(e))
		}
	}
	for _, k := range alarm.All() {
		if entries[k.Code] != 1 {
			t.Errorf("the alarm %s has %d entries in failover/alarm/reference.go, want 1", k.Code, entries[k.Code])
		}
	}
	checkGenerated(t, "docs/reference/alarms.md", page.String())
}

func whenItClears(e alarm.Entry) string {
	switch {
	case e.Clears != "":
		return e.Clears
	case e.Kind.Lasts > 0:
		return fmt.Sprintf("%g min after the last occurrence", e.Kind.Lasts.Minutes())
	case e.Kind.Stays:
		return "When the daemon exits or restarts"
	}
	return "When the cause is gone"
}

// A word too few would leave a hole in the text, one too many would be lost.
func TestEachAlarmIsRaisedWithAllWordsOfItsText(t *testing.T) {
	kinds, raised := declaredAlarms(t), map[string]bool{}
	eachCall(t, func(at token.Position, name string, call *ast.CallExpr) {
		kind, words := raises(name, call)
		if kind == "" {
			return
		}
		raised[kind] = true
		if want := kinds[kind].Words(); words != len(want) {
			t.Errorf("%s: the text of alarm.%s leaves %d words open, %v, and is given %d", at, kind, len(want), want, words)
		}
	})
	for name := range kinds {
		if !raised[name] {
			t.Errorf("nobody raises alarm.%s", name)
		}
	}
}

func TestEachAlarmThatIsRaisedIsEndedBySomebody(t *testing.T) {
	kinds, ended := declaredAlarms(t), map[string]bool{}
	eachCall(t, func(_ token.Position, name string, call *ast.CallExpr) {
		if !slices.Contains([]string{"clear", "clearOthers", "bound", "set", "Clear"}, name) {
			return
		}
		for _, a := range call.Args {
			if kind := kindOf(a); kind != "" {
				ended[kinds[kind].Code] = true
			}
		}
	})
	for name, k := range kinds {
		if out := k.Lasts > 0 || k.Stays; out == ended[k.Code] {
			t.Errorf("alarm.%s is ended by somebody: %v; by itself, or not before its object or hanode: %v. It must be one of both", name, ended[k.Code], out)
		}
	}
}

// eachCall goes through the calls of all packages that know the alarms.
func eachCall(t *testing.T, do func(at token.Position, name string, call *ast.CallExpr)) {
	t.Helper()
	for _, p := range packages(t) {
		if !slices.Contains(p.Imports, "failover/alarm") {
			continue
		}
		for _, name := range p.GoFiles {
			fset := token.NewFileSet()
			file, err := parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			ast.Inspect(file, func(n ast.Node) bool {
				if call, ok := n.(*ast.CallExpr); ok {
					switch f := call.Fun.(type) {
					case *ast.Ident:
						do(fset.Position(call.Pos()), f.Name, call)
					case *ast.SelectorExpr:
						do(fset.Position(call.Pos()), f.Sel.Name, call)
					}
				}
				return true
			})
		}
	}
}

// before is how many arguments stand before the words, in each function that raises an alarm.
var before = map[string]int{"Of": 1, "raise": 2, "Raise": 2, "bound": 4, "set": 2}

// raises takes a call apart that raises a declared alarm; "": it does not.
func raises(name string, call *ast.CallExpr) (kind string, words int) {
	n, known := before[name]
	if !known || len(call.Args) < n {
		return "", 0
	}
	if f, ok := call.Fun.(*ast.SelectorExpr); ok && name == "Of" {
		return kindOf(f.X), len(call.Args) - n
	}
	for _, a := range call.Args[:n] {
		if kind = kindOf(a); kind != "" {
			break
		}
	}
	return kind, len(call.Args) - n
}

// kindOf is X of alarm.X, alarm.X.Code, alarm.X.At(…) and alarm.X.Do(…).
func kindOf(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.CallExpr:
		if f, ok := e.Fun.(*ast.SelectorExpr); ok && (f.Sel.Name == "At" || f.Sel.Name == "Do") {
			return kindOf(f.X)
		}
	case *ast.SelectorExpr:
		if id, ok := e.X.(*ast.Ident); ok && id.Name == "alarm" {
			return e.Sel.Name
		}
		if e.Sel.Name == "Code" {
			return kindOf(e.X)
		}
	}
	return ""
}

// declaredAlarms maps the names of the variables in failover/alarm to their alarms. alarm.All is in the order of initialization: by file name and position,
// except that a variable waits for the one that it is derived from.
func declaredAlarms(t *testing.T) map[string]*alarm.Kind {
	t.Helper()
	files, err := filepath.Glob("../../../failover/alarm/*.go")
	if err != nil {
		t.Fatal(err)
	}
	type variable struct{ name, after string }
	var pending []variable
	for _, path := range files {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			if v, ok := n.(*ast.ValueSpec); ok && len(v.Values) == 1 {
				if call, ok := v.Values[0].(*ast.CallExpr); ok {
					switch fmt.Sprint(call.Fun) {
					case "declare":
						pending = append(pending, variable{name: v.Names[0].Name})
					case "alike":
						pending = append(pending, variable{v.Names[0].Name, fmt.Sprint(call.Args[0])})
					}
				}
			}
			return true
		})
	}
	kinds := alarm.All()
	if len(pending) != len(kinds) || len(pending) < 40 {
		t.Fatalf("%d alarms are declared, but %d variables were found", len(kinds), len(pending))
	}
	out := map[string]*alarm.Kind{}
	for _, kind := range kinds {
		i := slices.IndexFunc(pending, func(v variable) bool { return v.after == "" || out[v.after] != nil })
		out[pending[i].name] = kind
		pending = slices.Delete(pending, i, i+1)
	}
	return out
}
