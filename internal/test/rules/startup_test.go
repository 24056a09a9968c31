package rules

import (
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"regexp"
	"strings"
	"testing"
)

// Every command and helper process pays for the initialization of all package-level variables.
func TestRegularExpressionsAreLazyAndValid(t *testing.T) {
	for name, source := range text(t) {
		if !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") || within(name, "internal/test") || !strings.Contains(source, "regexp.") {
			continue
		}
		fset := token.NewFileSet()
		file, err := parser.ParseFile(fset, name, source, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl, *ast.FuncLit:
				return false
			case *ast.CallExpr:
				switch at := fset.Position(n.Pos()); types.ExprString(n.Fun) {
				case "regexp.MustCompile":
					t.Errorf("%s: the expression is compiled at startup; use lazyregexp.New", at)
				case "lazyregexp.New":
					if expr := value(n.Args[0]); expr.Kind() != constant.String {
						t.Errorf("%s: the expression is not a literal", at)
					} else if _, err := regexp.Compile(constant.StringVal(expr)); err != nil {
						t.Errorf("%s: %v", at, err)
					}
				}
			}
			return true
		})
	}
}
