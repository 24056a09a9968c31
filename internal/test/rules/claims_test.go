package rules

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"strings"
	"testing"
)

// The daemon may compare a protection with api.Protected, but only failover/claim may produce that value or deny a loss.
func TestOnlyPackageClaimReassures(t *testing.T) {
	for _, p := range packages(t) {
		if !within(p.ImportPath, "internal/daemon") && !within(p.ImportPath, "failover") || p.ImportPath == "failover/claim" {
			continue
		}
		for _, name := range p.GoFiles {
			fset := token.NewFileSet()
			file, err := parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			ast.Inspect(file, func(n ast.Node) bool {
				if reassures(n) {
					t.Errorf("%s: get this claim from failover/claim", fset.Position(n.Pos()))
				}
				return true
			})
		}
	}
}

func reassures(n ast.Node) bool {
	var values []ast.Expr
	switch n := n.(type) {
	case *ast.BasicLit:
		return n.Value == `"protected"` || strings.Contains(strings.ToLower(n.Value), "no acknowledged write")
	case *ast.AssignStmt:
		values = n.Rhs
	case *ast.ValueSpec:
		values = n.Values
	case *ast.ReturnStmt:
		values = n.Results
	case *ast.CallExpr:
		values = n.Args
	case *ast.KeyValueExpr:
		values = []ast.Expr{n.Value}
	}
	for _, v := range values {
		if s, ok := v.(*ast.SelectorExpr); ok && s.Sel.Name == "Protected" {
			if from, ok := s.X.(*ast.Ident); ok && from.Name == "api" {
				return true
			}
		}
	}
	return false
}
