package spec

import (
	"go/ast"
	"go/token"
	"go/types"
	"strings"
	"testing"
)

func TestEveryKeyDeclaresItsScope(t *testing.T) {
	eachBlock(Root(), "", func(path string, b *Block) {
		for _, k := range b.Keys {
			switch {
			case k.Scope == 0:
				t.Errorf("%s %s has no Scope", path, k.Name)
			case (k.Scope == PerService) != (k.shared != nil):
				t.Errorf("%s %s: PerService and a shared rule require each other", path, k.Name)
			case k.Scope != PerBlock && (path != "service/"+b.Name || b.Label == NoLabel):
				t.Errorf("%s %s: only the labeled blocks of a service can share a key", path, k.Name)
			}
		}
	})
}

func TestAnOverriddenVolumeSettingIsAcceptedWithAWarning(t *testing.T) {
	const async = `mode = "async";`
	for _, c := range []struct{ first, second, warning string }{
		{"", "", ""},
		{"", `resync_rate = "1MiB"; compress = true`, ""},
		{`resync_rate = "1MiB"`, "", ""},
		{`resync_rate = "9MiB"`, `resync_rate = "1MiB"`, `volume "a" uses resync_rate = "1MiB" instead of "9MiB"`},
		{`journal_size = "64MiB"`, `journal_size = "64MiB"`, ""},
		{"", `journal_size = "4GiB"`, `volume "a" uses journal_size = "4GiB" instead of "1GiB"`},
		{"", `journal_size = "64MiB"`, `volume "b" uses journal_size = "1GiB" instead of "64MiB"`},
		{`journal_size = "64MiB"`, "", `volume "b" uses journal_size = "64MiB" instead of "1GiB"`},
		{"", async + `max_lag = "50s"`, ""},
		{async, async + `max_lag = "5s"`, `volume "a" uses max_lag = "5s" instead of "30s"`},
	} {
		refused, warnings := CheckScopes(mustParse(t, serviceWith(
			`volume "a" {; path = "/srv/a";`+c.first+`;}; volume "b" {; path = "/srv/b";`+c.second+`;}`)))
		got := ""
		for _, w := range warnings {
			what, _, _ := strings.Cut(w.What, ",")
			got += what
		}
		if refused != nil || got != c.warning {
			t.Errorf("%s and %s: refused %v, warned %q, want %q", c.first, c.second, refused, got, c.warning)
		}
	}
}

func TestTheVirtualIPsOfAServiceMustAgreeOnAnnounce(t *testing.T) {
	for first, want := range map[string]int{`announce = "ready"`: 0, "": 1} {
		s := mustParse(t, serviceWith(`vip "10.0.0.5/24" {`+first+`}; vip "10.0.0.6/24" { announce = "ready" }`))
		if refused, _ := CheckScopes(s); len(refused) != want {
			t.Errorf("%q in the first block: %v", first, refused)
		}
	}
}

// fieldReads lists where the daemon reads each field, by "PACKAGE.TYPE.FIELD".
type fieldReads map[string][]fieldRead

type fieldRead struct {
	at        token.Position
	ofFirst   bool // from element 0 of a slice, directly or through a variable
	inCluster bool // in package cluster, which has the rules for shared keys
}

// check fails if the daemon reads the field of a key in a way that contradicts its scope.
func (r fieldReads) check(t *testing.T, b *Block, k *Key, field string) {
	// A service has at most one remote block, and its journal is in the first backing directory. The members of a
	// group agree on its name, and messages name the first OCF agent as an example.
	firstIsSpecial := b.Name == "remote" ||
		contains([]string{"volume backing", "service group", "process ocf"}, b.Name+" "+k.Name)
	for _, read := range r[field] {
		switch {
		case k.Scope == PerService && !read.inCluster:
			t.Errorf("%s: %s is shared by the service; call its rule in package cluster", read.at, k.Name)
		case k.Scope != Uniform && read.ofFirst && !firstIsSpecial:
			t.Errorf("%s: every %s block offers %s, but this reads only the first", read.at, b.Name, k.Name)
		}
	}
}

func (r fieldReads) add(fset *token.FileSet, files []*ast.File, info *types.Info, inCluster bool) {
	firsts, ignored := map[types.Object]bool{}, map[ast.Expr]bool{}
	var isFirst func(ast.Expr) bool
	isFirst = func(e ast.Expr) bool {
		switch e := e.(type) {
		case *ast.UnaryExpr:
			return isFirst(e.X)
		case *ast.IndexExpr:
			return types.ExprString(e.Index) == "0"
		case *ast.Ident:
			return firsts[info.Uses[e]]
		}
		return false
	}
	field := func(e ast.Expr) string {
		selector, _ := e.(*ast.SelectorExpr)
		if s := info.Selections[selector]; s != nil {
			return strings.TrimPrefix(s.Recv().String(), "*") + "." + selector.Sel.Name
		}
		return ""
	}
	for _, f := range files {
		for n := range ast.Preorder(f) {
			switch n := n.(type) {
			case *ast.AssignStmt:
				for i, right := range n.Rhs {
					left := n.Lhs[i]
					ignored[left], ignored[right] = true, field(left) == field(right) // a copy to another block
					if name, ok := left.(*ast.Ident); ok && isFirst(right) {
						firsts[info.ObjectOf(name)] = true
					}
				}
			case *ast.SelectorExpr:
				if name := field(n); name != "" && !ignored[n] {
					r[name] = append(r[name], fieldRead{fset.Position(n.Pos()), isFirst(n.X), inCluster})
				}
			}
		}
	}
}
