package rules

import (
	"slices"
	"strings"
	"testing"
)

// The table of imports permits whole subtrees. These two rules are stricter.

func TestOnlyOperateImportsItsHandlersWithinTheDaemon(t *testing.T) {
	const operate = "internal/daemon/operate"
	for _, p := range packages(t) {
		if !within(p.ImportPath, "internal/daemon") || within(p.ImportPath, operate) {
			continue
		}
		for _, i := range p.Imports {
			if strings.HasPrefix(i, operate+"/") {
				t.Errorf("%s imports %s; move what both need to a package next to node", p.ImportPath, i)
			}
		}
	}
}

func TestNoHandlerImportsMember(t *testing.T) {
	others := strings.Fields("availability commit inventory jobs local output peers preflight restorepoints snapshot status verification")
	found := 0
	for _, p := range packages(t) {
		name, _ := strings.CutPrefix(p.ImportPath, "internal/daemon/")
		if slices.Contains(others, name) {
			found++
		} else if !strings.HasPrefix(name, "operate/") {
			continue
		}
		if slices.Contains(p.Imports, "internal/daemon/member") {
			t.Errorf("%s imports member; read a snapshot, or add the method to an interface in its deps.go", p.ImportPath)
		}
	}
	if found != len(others) {
		t.Errorf("only %d of these packages exist: %v", found, others)
	}
}
