package rules

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Every figure that the rules, the dashboard and the runbook name is one that the daemon tells.
func TestEveryFigureThatTheDocumentsNameIsTold(t *testing.T) {
	sources, err := filepath.Glob("../../daemon/node/metrics*.go")
	if err != nil {
		t.Fatal(err)
	}
	var code strings.Builder
	for _, f := range sources {
		b, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.HasSuffix(f, "_test.go") {
			code.Write(b)
		}
	}
	named := 0
	for _, f := range []string{"monitoring/alerts.yaml", "monitoring/grafana.json", "guides/monitoring.md"} {
		b, err := os.ReadFile("../../../docs/" + f)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range regexp.MustCompile(`\bhanode_[a-z][a-z0-9_]*`).FindAllString(string(b), -1) {
			named++
			if !strings.Contains(code.String(), `"`+strings.TrimSuffix(name, "_bucket")+`"`) {
				t.Errorf("docs/%s names %s, which nobody tells", f, name)
			}
		}
	}
	if named < 20 {
		t.Errorf("only %d figures were found", named)
	}
}
