package spec

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
)

func TestAUserOfSingleSignOnCanBeAnApprover(t *testing.T) {
	const text = "service \"db\" {\n  nodes = [\"a\", \"b\"]\n  approvers = [%q]\n}\n"
	for name, needs := range map[string]int{"ann": 0, "ann@example.org": 1, "zoë_2bha@example.org": 1} {
		if got := NeedsLevel(mustParse(t, fmt.Sprintf(text, name)), cluster.LevelSites); len(got) != needs {
			t.Errorf("%s needs %+v", name, got)
		}
	}
	for _, name := range []string{"1000", "ann+ha@example.org", "ann@example.org (web)", strings.Repeat("x", maxConsoleUser) + "@example.org"} {
		if _, w := approverSyntax(name); w == nil {
			t.Errorf("%q was accepted", name)
		}
	}
}
