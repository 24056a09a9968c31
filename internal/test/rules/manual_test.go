package rules

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	generatedPages = []string{"commands", "http-api", "alarms", "metrics", "spec-keys", "verify-checks"}
	internalPages  = []string{"docs/architecture.md", "docs/protocol.md", "docs/internals", "docs/decisions"}
)

// manualPages returns the README and the pages below docs/, by their paths.
func manualPages(t *testing.T) map[string]string {
	t.Helper()
	pages := map[string]string{}
	for name, content := range text(t) {
		if name == "README.md" || within(name, "docs") && filepath.Ext(name) == ".md" {
			pages[name] = content
		}
	}
	return pages
}

// linkedPages returns the files that a page links to.
func linkedPages(name, content string) (out []string) {
	for _, m := range regexp.MustCompile(`\]\(([^)#:\s]+)[#)]`).FindAllStringSubmatch(content, -1) {
		out = append(out, filepath.Join(filepath.Dir(name), m[1]))
	}
	return out
}

func TestHandWrittenPagesAreShort(t *testing.T) {
	const limit = 2500
	for name, content := range manualPages(t) {
		generated := slices.ContainsFunc(generatedPages, func(p string) bool { return name == "docs/reference/"+p+".md" })
		internal := slices.ContainsFunc(internalPages, func(p string) bool { return within(name, p) })
		if words := len(strings.Fields(content)); words > limit && !generated && !internal {
			t.Errorf("%s has %d words, more than %d: split it by topic", name, words, limit)
		}
	}
}

func TestEveryPageIsInTheIndex(t *testing.T) {
	pages := manualPages(t)
	if !slices.Contains(linkedPages("README.md", pages["README.md"]), "docs/README.md") {
		t.Error("README.md does not link to docs/README.md")
	}
	listed := append(linkedPages("docs/README.md", pages["docs/README.md"]), linkedPages("docs/decisions/README.md", pages["docs/decisions/README.md"])...)
	for name := range pages {
		if name != "README.md" && name != "docs/README.md" && !slices.Contains(listed, name) {
			t.Errorf("docs/README.md does not link to %s", name)
		}
	}
}
