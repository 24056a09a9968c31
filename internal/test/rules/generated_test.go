package rules

import (
	"flag"
	"os"
	"testing"
)

var update = flag.Bool("update", false, "rewrite the generated pages of the manual")

// checkGenerated fails if a generated page differs from body, and rewrites it with -update.
func checkGenerated(t *testing.T, name, body string) {
	t.Helper()
	want := "<!-- Generated. To regenerate: go test ./internal/test/rules -run ReferenceIsCurrent -update -->\n" + body
	if *update {
		if err := os.WriteFile(root+name, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(root + name); err != nil || string(got) != want {
		t.Errorf("%s is stale (%v): run go test ./internal/test/rules -run ReferenceIsCurrent -update", name, err)
	}
}
