package rules

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// ownUnits lists the files and folders that may format sizes or durations themselves, each with the reason.
var ownUnits = map[string]string{
	"internal/base/human/":           "the formatters",
	"cluster/spec/value.go":          "the syntax of the spec",
	"failover/decide/":               "the safety core; older releases parse the lease in its decisions",
	"failover/power/watchdog.go":     "the exact value that the kernel refused",
	"replication/stream/":            "the safety core",
	"replication/journal/":           "the safety core",
	"internal/daemon/survey/loss.go": "an upper bound on data loss, which must not be rounded down",
	"internal/admin/web/dialog.go":   "a field of the audit log",
	"internal/sandbox/lab/":          "measurements, which keep one unit so that they can be compared",
	"internal/sandbox/sim/sim.go":    "the time column of a trace",
}

var (
	numberWithUnit = regexp.MustCompile(`%[0-9.]*[dfgv] (([KMGT]|%c)iB|[kKMG]B|[mµu]?s|min|h|d)\b|%\.[1-9]fs\b`)
	sizeUnit       = regexp.MustCompile(`^" ?[KMGT]iB"$`)
	roundedTime    = regexp.MustCompile(`\.(Round|Truncate)\([^()]*time\.\w+\)$`)
)

// handFormatted returns the places at which a file puts a unit after a number, or prints a rounded time.Duration.
// It has no type information, so it does not see a duration that was first assigned to a variable.
func handFormatted(file *ast.File) (found []token.Pos) {
	isRounded := func(e ast.Expr) bool { return roundedTime.MatchString(types.ExprString(e)) }
	isFormat := func(e ast.Expr) bool {
		l, ok := e.(*ast.BasicLit)
		return ok && strings.Contains(l.Value, "%")
	}
	ast.Inspect(file, func(n ast.Node) bool {
		matches := false
		switch n := n.(type) {
		case *ast.BasicLit:
			matches = numberWithUnit.MatchString(n.Value) || sizeUnit.MatchString(n.Value)
		case *ast.SelectorExpr:
			matches = n.Sel.Name == "String" && isRounded(n.X)
		case *ast.CallExpr:
			matches = slices.ContainsFunc(n.Args, isFormat) && slices.ContainsFunc(n.Args, isRounded)
		}
		if matches {
			found = append(found, n.Pos())
		}
		return true
	})
	return found
}

func TestOnePackageFormatsSizesAndDurations(t *testing.T) {
	positions, used := token.NewFileSet(), map[string]bool{}
	for _, name := range trackedFiles(t) {
		if path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go") || within(name, "internal/test") {
			continue
		}
		file, err := parser.ParseFile(positions, root+name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, pos := range handFormatted(file) {
			allowed := false
			for prefix := range ownUnits {
				if strings.HasPrefix(name, prefix) {
					used[prefix], allowed = true, true
				}
			}
			if !allowed {
				t.Errorf("%s:%d formats a size or duration: use human.Bytes or human.Duration", name, positions.Position(pos).Line)
			}
		}
	}
	for prefix := range ownUnits {
		if !used[prefix] {
			t.Errorf("%s no longer formats sizes or durations: remove it from ownUnits", prefix)
		}
	}
}

func TestTheUnitCheckFindsFormattersAndAcceptsExactValues(t *testing.T) {
	for expression, want := range map[string]int{
		`fmt.Sprintf("%d MiB free", n>>20)`:                     1,
		`fmt.Sprintf("%.1f %ciB", f, u)`:                        1,
		`[]string{"B", "KiB"}`:                                  1,
		`fmt.Sprintf("%.1f s", d.Seconds())`:                    1,
		`fmt.Sprintf("%.1fs", d.Seconds())`:                     1,
		`fmt.Errorf("after %v", d.Round(100*time.Millisecond))`: 1,
		`d.Truncate(time.Second).String()`:                      1,
		`f("after %s", human.Duration(d.Round(time.Second)))`:   0,
		`fmt.Errorf("%d bytes in %d segments", n, m)`:           0,
		`fmt.Sprintf("write %dMiB or %ds", n, n)`:               0,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "a.go", "package a\nvar _ = "+expression, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(handFormatted(file)); got != want {
			t.Errorf("%s: found %d, want %d", expression, got, want)
		}
	}
}
