package rules

import (
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const alarmPackage = "failover/alarm"

// Every alarm is raised somewhere, with exactly the arguments of its text, and something clears it.
func TestAlarmsAreRaisedAndClearedAsDeclared(t *testing.T) {
	kinds, raised, cleared := declaredAlarms(t), map[string]bool{}, map[string]bool{}
	for _, c := range alarmCalls(t) {
		if slices.Contains([]string{"clear", "clearOthers", "bound", "set", "Clear"}, c.function) {
			for _, name := range c.alarms {
				cleared[kinds[name].Code] = true
			}
		}
		switch {
		case !c.raises, c.spreads && len(c.alarms) == 0: // the latter is a wrapper, whose callers are checked
		case c.spreads || len(c.alarms) != 1:
			t.Errorf("%s: name the alarm and list its arguments in the call, so that they can be checked", c.at)
		default:
			name := c.alarms[0]
			raised[name] = true
			if want := kinds[name].Words(); c.arguments != len(want) {
				t.Errorf("%s: alarm.%s takes the arguments %v, but the call has %d", c.at, name, want, c.arguments)
			}
		}
	}
	for name, k := range kinds {
		if !raised[name] {
			t.Errorf("nothing raises alarm.%s", name)
		}
		if (k.Lasts > 0 || k.Stays) == cleared[k.Code] {
			t.Errorf("alarm.%s must either be cleared by a call, or declare Lasts or Stays", name)
		}
	}
}

// alarmCall is a call in a package that uses alarms.
type alarmCall struct {
	at        token.Position
	function  string
	alarms    []string // variables of package alarm in the receiver and the arguments
	raises    bool     // the function takes an *alarm.Kind and ...any
	spreads   bool     // the call ends in "..."
	arguments int      // number of variadic arguments
}

// alarmCalls type-checks the packages that use alarms. It recognizes a function that raises one by its signature, so a
// new wrapper is checked under any name.
func alarmCalls(t *testing.T) (calls []alarmCall) {
	users := slices.DeleteFunc(packages(t), func(p pkg) bool { return !slices.Contains(p.Imports, alarmPackage) })
	fset := token.NewFileSet()
	config := types.Config{Importer: importerFor(t, fset, users)}
	for _, p := range users {
		var files []*ast.File
		for _, name := range p.GoFiles {
			f, err := parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			files = append(files, f)
		}
		info := &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}}
		if _, err := config.Check(module+p.ImportPath, fset, files, info); err != nil {
			t.Fatal(err)
		}
		for _, f := range files {
			for n := range ast.Preorder(f) {
				if call, ok := n.(*ast.CallExpr); ok {
					calls = append(calls, inspectCall(fset, info, call))
				}
			}
		}
	}
	return calls
}

// importerFor loads the dependencies of packages from the build cache.
func importerFor(t *testing.T, fset *token.FileSet, pkgs []pkg) types.Importer {
	list := exec.Command("go", "list", "-export", "-deps", "-f", "{{.ImportPath}} {{.Export}}")
	for _, p := range pkgs {
		list.Args = append(list.Args, module+p.ImportPath)
	}
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	exports := map[string]string{}
	for line := range strings.SplitSeq(string(out), "\n") {
		path, file, _ := strings.Cut(line, " ")
		exports[path] = file
	}
	return importer.ForCompiler(fset, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
}

func inspectCall(fset *token.FileSet, info *types.Info, call *ast.CallExpr) alarmCall {
	c, operands := alarmCall{at: fset.Position(call.Pos()), spreads: call.Ellipsis.IsValid()}, call.Args
	switch f := call.Fun.(type) {
	case *ast.Ident:
		c.function = f.Name
	case *ast.SelectorExpr:
		c.function, operands = f.Sel.Name, append([]ast.Expr{f.X}, operands...)
	}
	takesKind := false
	for _, e := range operands {
		takesKind = takesKind || isAlarmKind(info.TypeOf(e))
		if name := alarmVariable(info, e); name != "" {
			c.alarms = append(c.alarms, name)
		}
	}
	if sig, ok := info.TypeOf(call.Fun).Underlying().(*types.Signature); ok && takesKind && sig.Variadic() {
		last := sig.Params().Len() - 1
		c.raises, c.arguments = sig.Params().At(last).Type().String() == "[]any", len(call.Args)-last
	}
	return c
}

func isAlarmKind(t types.Type) bool { return t != nil && t.String() == "*"+module+alarmPackage+".Kind" }

// alarmVariable returns X for expressions such as alarm.X, alarm.X.Code and alarm.X.At(…), and otherwise "".
func alarmVariable(info *types.Info, e ast.Expr) string {
	switch e := e.(type) {
	case *ast.CallExpr:
		return alarmVariable(info, e.Fun)
	case *ast.SelectorExpr:
		if v, ok := info.Uses[e.Sel].(*types.Var); ok && v.Pkg().Path() == module+alarmPackage && isAlarmKind(v.Type()) {
			return v.Name()
		}
		return alarmVariable(info, e.X)
	}
	return ""
}
