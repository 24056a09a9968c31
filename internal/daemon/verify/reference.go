package verify

import (
	"fmt"
	"strings"
)

// Reference returns the text of docs/reference/verify-checks.md.
func Reference() string {
	var b strings.Builder
	categories := append(Categories(), Category{"The spec", []Check{ignoreListCheck(nil)}})
	fmt.Fprintf(&b, `# Checks of hanode verify

<!-- Generated from internal/daemon/verify by "make docs". Do not edit. -->

These are the %d built-in checks of [hanode verify](../guides/testing-failover.md#verifying-a-cluster). The column *Notes* marks two kinds of checks:

* **Refuses moves.** The check also runs before each planned move. A failure on the target refuses the move.
* **Monitored.** The daemon watches this condition continuously, so a scheduled verification raises no second alarm for it.
`, len(Table())+1)
	notes := map[Kind]string{Blocking: "Refuses moves", Monitored: "Monitored"}
	escape := strings.NewReplacer("_", `\_`, "[", `\[`).Replace
	for _, category := range categories {
		fmt.Fprintf(&b, "\n## %s\n\n| Check | Passes if | Runs for | Remedy | Notes |\n| --- | --- | --- | --- | --- |\n", category.Title)
		for _, c := range category.Checks {
			fmt.Fprintf(&b, "| `%s` | %s | %s | %s | %s |\n", c.ID, escape(c.Summary), escape(c.Scope.Name), escape(c.Remedy), notes[c.Kind])
		}
	}
	return b.String()
}
