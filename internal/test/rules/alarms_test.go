package rules

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/failover/alarm"
)

const alarmsIntroduction = `# Alarms

An alarm is raised on the node that detects its cause. ´hanode status´ and ´hanode alarm list´ show the alarms of all nodes that respond, and which node
reported each one. ´hanode alarm ack CODE´ records who has seen an alarm and stops its notifications. To receive alarms by mail, webhook, syslog or a
program, see [Sending alerts](../guides/monitoring.md#sending-alerts).

The severities are ´info´, ´warn´ and ´crit´. Most alarms clear automatically once their cause is gone. An alarm about a member or a service also clears
when that member is removed or that service is deleted.

There is no alarm for an I/O error on the Raft log. The daemon exits immediately, because the contents of a file are unknown after a failed fsync.
`

func TestTheAlarmReferenceIsCurrent(t *testing.T) {
	var page strings.Builder
	page.WriteString(strings.ReplaceAll(alarmsIntroduction, "´", "`"))
	for _, section := range alarm.Sections {
		fmt.Fprintf(&page, "\n## %s\n\n| Code | Severity | Meaning | What to do | Clears |\n| --- | --- | --- | --- | --- |\n", section)
		for _, e := range section.Kinds() {
			from := slices.Index(alarm.Severities, e.Severity)
			to := max(from, slices.Index(alarm.Severities, e.Worst))
			fmt.Fprintf(&page, "| `%s` | %s | %s | %s | %s |\n", e.Code, strings.Join(alarm.Severities[from:to+1], ", "), e.Meaning, e.Action, whenItClears(e))
		}
	}
	checkGenerated(t, "docs/reference/alarms.md", page.String())
}

func whenItClears(e *alarm.Kind) string {
	switch {
	case e.Clears != "":
		return e.Clears
	case e.Lasts > 0:
		return fmt.Sprintf("%g min after the last occurrence", e.Lasts.Minutes())
	case e.Stays:
		return "When the daemon exits or restarts"
	}
	return "When the cause is gone"
}

// declaredAlarms maps the names of the variables in failover/alarm to their alarms. alarm.All is in the order of initialization: by file name and position,
// except that a variable waits for the one that it is derived from.
func declaredAlarms(t *testing.T) map[string]*alarm.Kind {
	t.Helper()
	files, err := filepath.Glob("../../../failover/alarm/*.go")
	if err != nil {
		t.Fatal(err)
	}
	type variable struct{ name, after string }
	var pending []variable
	for _, path := range files {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			if v, ok := n.(*ast.ValueSpec); ok && len(v.Values) == 1 {
				if call, ok := v.Values[0].(*ast.CallExpr); ok {
					switch fmt.Sprint(call.Fun) {
					case "declare":
						pending = append(pending, variable{name: v.Names[0].Name})
					case "variant":
						pending = append(pending, variable{v.Names[0].Name, fmt.Sprint(call.Args[0])})
					}
				}
			}
			return true
		})
	}
	kinds := alarm.All()
	if len(pending) != len(kinds) || len(pending) < 40 {
		t.Fatalf("%d alarms are declared, but %d variables were found", len(kinds), len(pending))
	}
	out := map[string]*alarm.Kind{}
	for _, kind := range kinds {
		i := slices.IndexFunc(pending, func(v variable) bool { return v.after == "" || out[v.after] != nil })
		out[pending[i].name] = kind
		pending = slices.Delete(pending, i, i+1)
	}
	return out
}
