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

// A destructive command that a daemon offers as the next step must be an api.Command, so that admission can withdraw it.
// plainRemedies counts the string literals that are exempt, for one of three reasons.
var plainRemedies = map[string]int{
	// Reference text, and text that only mentions a command: help, the catalogs of alarms and checks, and import reports.
	"failover/alarm":                  15,
	"internal/admin/import/pacemaker": 1,
	"internal/api":                    2,
	"internal/daemon/operate/sites":   1,
	"internal/daemon/verify":          1,
	"internal/daemon/witness":         1,

	// Errors on a machine that cannot start or join, and therefore has no cluster state to ask.
	"cluster/raft":           1,
	"internal/daemon/member": 2,

	// A failed promotion with incomplete memory, which only the volume server can recognize.
	"replication/memory": 1,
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
