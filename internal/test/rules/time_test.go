package rules

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// realTimePackages test real daemons and machines, mostly in long suites.
var realTimePackages = []string{
	"internal/sandbox/lab", "internal/test/browser", "internal/test/machine", "internal/test/mutation",
	"internal/test/operator", "internal/test/vm",
}

var (
	readsClock    = regexp.MustCompile(`\b(time|rt|boottime)\.Now\(\)|\bos\.Getpid\(\)`)
	measuresTime  = regexp.MustCompile(`\.Since\(|\b(time|rt|boottime)\.Now\(\)\.Sub\(`)
	takesSeed     = regexp.MustCompile(`^rand\.(New\w+|Seed)$`)
	choosesSeed   = regexp.MustCompile(`^(rapid\.(Make)?Check|quick\.Check\w*)$`)
	globalRandom  = regexp.MustCompile(`^rand\.(N|Int\w+|Uint\w*|\w*Float\d+|Perm|Shuffle)$`)
	failsTest     = regexp.MustCompile(`\.(Errorf?|Fatalf?|Fail|FailNow)$`)
	dependsOnTier = regexp.MustCompile(`\btier\.(Hang|IsTiming|Timeout|Timed)\b`)
)

func TestNoTestDependsOnChanceOrOnTheSpeedOfTheMachine(t *testing.T) {
	positions := token.NewFileSet()
	var files []*ast.File
	for _, p := range packages(t) {
		if slices.Contains(realTimePackages, p.ImportPath) {
			continue
		}
		pattern := "*_test.go"
		if strings.Contains(p.ImportPath, "test") {
			pattern = "*.go" // test support can start a bubble for other packages
		}
		names, _ := filepath.Glob(filepath.Join(p.Dir, pattern))
		for _, name := range names {
			file, err := parser.ParseFile(positions, name, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			files = append(files, file)
		}
	}
	findUndependable(files, func(n ast.Node, problem string) {
		if at := positions.Position(n.Pos()); strings.HasSuffix(at.Filename, "_test.go") {
			t.Errorf("%v: %s", at, problem)
		}
	})
}

// findUndependable reports seeds that differ between runs, and upper bounds on real time that the gate would enforce.
func findUndependable(files []*ast.File, report func(ast.Node, string)) {
	exempt := mayBoundTime(files)
	for _, file := range files {
		findRandomSeeds(file, report)
		for _, d := range file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && !exempt[file.Name.Name+"."+f.Name.Name] {
				findUpperBounds(f, report)
			}
		}
	}
}

// callsIn returns the functions that are called below a node, as they are written.
func callsIn(n ast.Node) (names []string) {
	for n := range ast.Preorder(n) {
		if call, ok := n.(*ast.CallExpr); ok {
			names = append(names, types.ExprString(call.Fun))
		}
	}
	return names
}

// mayBoundTime returns the functions that use fake time or belong to the timing suite, as "package.Name".
// They call synctest or tier.Timing, directly or through other functions.
func mayBoundTime(files []*ast.File) map[string]bool {
	callers := map[string][]string{}
	for _, file := range files {
		for _, d := range file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok {
				for _, callee := range callsIn(f) {
					if !strings.Contains(callee, ".") {
						callee = file.Name.Name + "." + callee
					}
					callers[callee] = append(callers[callee], file.Name.Name+"."+f.Name.Name)
				}
			}
		}
	}
	exempt := map[string]bool{}
	for queue := []string{"synctest.Test", "synctest.Wait", "tier.Timing"}; len(queue) > 0; queue = queue[1:] {
		if name := queue[0]; !exempt[name] {
			exempt[name] = true
			queue = append(queue, callers[name]...)
		}
	}
	return exempt
}

// eachAssignment calls f for each variable that a statement or declaration sets.
func eachAssignment(n ast.Node, f func(name, value string)) {
	switch n := n.(type) {
	case *ast.AssignStmt:
		for i, value := range n.Rhs {
			f(types.ExprString(n.Lhs[i]), types.ExprString(value))
		}
	case *ast.ValueSpec:
		for i, value := range n.Values {
			f(n.Names[i].Name, types.ExprString(value))
		}
	}
}

func findRandomSeeds(file *ast.File, report func(ast.Node, string)) {
	const fromClock = "this seed differs in each run; use seed.Choose"
	for n := range ast.Preorder(file) {
		eachAssignment(n, func(name, value string) {
			if strings.Contains(strings.ToLower(name), "seed") && readsClock.MatchString(value) {
				report(n, fromClock)
			}
		})
		if call, ok := n.(*ast.CallExpr); ok {
			switch name := types.ExprString(call.Fun); {
			case takesSeed.MatchString(name) && readsClock.MatchString(types.ExprString(call)):
				report(n, fromClock)
			case choosesSeed.MatchString(name):
				report(n, name+" chooses a random seed; use seed.Check")
			case globalRandom.MatchString(name), name == "rand.Int" && len(call.Args) == 0:
				report(n, name+" has a random seed; use seed.Rand")
			}
		}
	}
}

func findUpperBounds(f *ast.FuncDecl, report func(ast.Node, string)) {
	measured := map[string]bool{}
	for n := range ast.Preorder(f) {
		eachAssignment(n, func(name, value string) {
			measured[name] = measured[name] || measuresTime.MatchString(value)
		})
	}
	ast.Inspect(f, func(n ast.Node) bool {
		check, ok := n.(*ast.IfStmt)
		if !ok || !slices.ContainsFunc(callsIn(check.Body), failsTest.MatchString) {
			return true
		}
		if dependsOnTier.MatchString(types.ExprString(check.Cond)) {
			return false
		}
		for n := range ast.Preorder(check.Cond) {
			if larger := largerOperand(n); measured[larger] || measuresTime.MatchString(larger) {
				report(n, "a busy machine can exceed this bound; use tier.AtMost, tier.Hang or synctest")
			}
		}
		return true
	})
}

// largerOperand returns the operand that is the larger one if a comparison is true.
func largerOperand(n ast.Node) string {
	if e, ok := n.(*ast.BinaryExpr); ok {
		switch e.Op {
		case token.GTR, token.GEQ:
			return types.ExprString(e.X)
		case token.LSS, token.LEQ:
			return types.ExprString(e.Y)
		}
	}
	return ""
}

func TestTheTimeCheckFindsSeedsAndBounds(t *testing.T) {
	const bound = `if time.Since(t0) > limit { t.Error() }`
	for _, c := range []struct {
		want int
		body string
	}{
		{1, `seed := cmp.Or(*given, uint64(time.Now().UnixNano()))`},
		{1, `r := rand.New(rand.NewSource(time.Now().Unix()))`},
		{1, `n := rand.IntN(8)`},
		{2, `rapid.Check(t, f); quick.Check(f, nil)`},
		{0, `r := rand.New(rand.NewPCG(seed.Choose(t, 0), 1)); op.Time = time.Now().UnixNano()`},
		{1, bound},
		{1, `if took := time.Since(t0); err != nil || limit <= took { w.t.Fatal() }`},
		{1, `worst = max(worst, time.Since(t0)); if worst > limit { t.Errorf("") }`},
		{0, `if time.Since(t0) < least { t.Error() }`},
		{0, `if time.Since(t0) > tier.Hang { t.Fatal() }`},
		{0, `if time.Since(t0) > limit { t.Log() }`},
		{0, `if tier.IsTiming() { ` + bound + ` }`},
		{0, `tier.Timing(t); ` + bound},
		{0, `bubble(t, func(t *testing.T) { ` + bound + ` })`},
	} {
		source := fmt.Sprintf("package p; func bubble() { synctest.Test(t, f) }; func Test() { %s }", c.body)
		file, err := parser.ParseFile(token.NewFileSet(), "", source, 0)
		if err != nil {
			t.Fatal(err)
		}
		got := 0
		if findUndependable([]*ast.File{file}, func(ast.Node, string) { got++ }); got != c.want {
			t.Errorf("%s: %d findings, want %d", c.body, got, c.want)
		}
	}
}
