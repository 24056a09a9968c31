package rules

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
)

var destructiveRE = regexp.MustCompile(`hanode (force|recover|fence confirm|member (remove|replace)|site (failover|claim|remove)|volume (resync|replace|divergent discard))\b|hanode [^.;]* --(accept-loss|discard)`)

// plainRemedies bounds the string literals that name a destructive command. Most are in layers that cannot import
// internal/api, or are printed where no daemon runs. Do not add to this list.
var plainRemedies = map[string]int{
	"cluster/raft":                    1,
	"cluster/state":                   3,
	"failover/alarm":                  15,
	"failover/decide":                 1,
	"failover/plan":                   3,
	"internal/admin/import/pacemaker": 1,
	"internal/admin/ui":               1,
	"internal/api":                    2,
	"internal/daemon/member":          2,
	"internal/daemon/operate/sites":   3,
	"internal/daemon/site":            2,
	"internal/daemon/tickets":         2,
	"internal/daemon/verify":          1,
	"internal/daemon/witness":         3,
	"replication/journal":             3,
	"replication/memory":              1,
	"replication/server":              1,
	"replication/tree":                3,
}

func TestDestructiveRemediesAreTyped(t *testing.T) {
	for _, p := range packages(t) {
		if slices.ContainsFunc([]string{"cmd", "internal/test", "internal/sandbox", "internal/api/apitest"}, func(top string) bool { return within(p.ImportPath, top) }) {
			continue
		}
		fset := token.NewFileSet()
		var found []token.Position
		for _, name := range p.GoFiles {
			file, err := parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			for n := range ast.Preorder(file) {
				if isPlainRemedy(n) {
					found = append(found, fset.Position(n.Pos()))
				}
			}
		}
		if len(found) > plainRemedies[p.ImportPath] {
			t.Errorf("%q: %d commands are plain strings; build them with api.Op.Command: %v", p.ImportPath, len(found), found)
		}
	}
}

func isPlainRemedy(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.BasicLit:
		return destructiveRE.MatchString(n.Value)
	case *ast.CompositeLit:
		s, qualified := n.Type.(*ast.SelectorExpr)
		return qualified && s.Sel.Name == "Remedy"
	}
	return false
}
