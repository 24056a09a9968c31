package rules

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
)

// reassurance matches the words that only failover/claim may produce.
var reassurance = regexp.MustCompile(`(?i)^"nothing("|, because|[.:] )|at risk: nothing|(lost|loss): (nothing|none)|nothing (is |was )?(at risk|lost|acknowledged)|` +
	`no (acknowledged|fsynced) write|no data was lost|never (acknowledged|fsynced)`)

// otherMeanings are files in which such words are no claim about a cluster.
var otherMeanings = []string{
	"cmd/hanode/spec.go",                      // the empty side of a diff
	"internal/admin/import/pacemaker/drbd.go", // describes a replication mode
}

// Other code may compare with a claim or pass it on, but only failover/claim may produce one.
func TestOnlyPackageClaimReassures(t *testing.T) {
	for _, p := range packages(t) {
		daemon := within(p.ImportPath, "internal/daemon") || within(p.ImportPath, "failover")
		client := within(p.ImportPath, "internal/admin") || within(p.ImportPath, "internal/api") || within(p.ImportPath, "cmd")
		if !daemon && !client || p.ImportPath == "failover/claim" || p.ImportPath == "internal/api/apitest" {
			continue
		}
		templates, _ := filepath.Glob(filepath.Join(p.Dir, "templates", "*"))
		for _, name := range templates {
			if text, err := os.ReadFile(name); err != nil || reassurance.Match(text) {
				t.Errorf("%s: get %q from failover/claim (read error: %v)", name, reassurance.Find(text), err)
			}
		}
		for _, name := range p.GoFiles {
			if slices.Contains(otherMeanings, p.ImportPath+"/"+name) {
				continue
			}
			fset := token.NewFileSet()
			file, err := parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			ast.Inspect(file, func(n ast.Node) bool {
				if reassures(n, daemon) {
					t.Errorf("%s: get this claim from failover/claim", fset.Position(n.Pos()))
				}
				return true
			})
		}
	}
}

// reassures lets clients name the state "protected", as in hanode wait --for protected.
func reassures(n ast.Node, daemon bool) bool {
	var values []ast.Expr
	switch n := n.(type) {
	case *ast.BasicLit:
		return daemon && n.Value == `"protected"` || reassurance.MatchString(n.Value)
	case *ast.AssignStmt:
		values = n.Rhs
	case *ast.ValueSpec:
		if n.Names[0].Name != "RiskNothing" {
			values = n.Values
		}
	case *ast.ReturnStmt:
		values = n.Results
	case *ast.CallExpr:
		values = n.Args
	case *ast.KeyValueExpr:
		values = []ast.Expr{n.Value}
	}
	for _, v := range values {
		switch types.ExprString(v) {
		case "api.RiskNothing", "RiskNothing", "claim.Nothing":
			return true
		case "api.Protected":
			if daemon {
				return true
			}
		}
	}
	return false
}
