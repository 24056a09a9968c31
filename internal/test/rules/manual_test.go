package rules

import (
	"os"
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

func TestTheUserManualIsShort(t *testing.T) {
	const pageLimit, totalLimit = 2500, 65000
	total := 0
	for name, content := range manualPages(t) {
		generated := slices.ContainsFunc(generatedPages, func(p string) bool { return name == "docs/reference/"+p+".md" })
		internal := slices.ContainsFunc(internalPages, func(p string) bool { return within(name, p) })
		if generated || internal {
			continue
		}
		words := len(strings.Fields(content))
		if total += words; words > pageLimit {
			t.Errorf("%s has %d words, more than %d: split it by topic", name, words, pageLimit)
		}
	}
	t.Logf("%d words", total)
	if total > totalLimit {
		t.Errorf("the pages for users have %d words, more than %d: remove repetition, or move mechanisms to docs/internals", total, totalLimit)
	}
}

func TestTheManualShowsTheDeclaredVersion(t *testing.T) {
	declared, err := os.ReadFile(root + "VERSION")
	if err != nil {
		t.Fatal(err)
	}
	want, _, _ := strings.Cut(strings.TrimSpace(string(declared)), "-") // a release candidate has the manual of its release
	inScreenOrFileName := regexp.MustCompile(`(?m)^    \w+ +(?:node|witness) .* (\d+\.\d+\.\d+)$|hanode[_-](\d+\.\d+\.\d+)`)
	pages, seen := manualPages(t), 0
	for name, content := range pages {
		for _, m := range inScreenOrFileName.FindAllStringSubmatch(content, -1) {
			if seen++; m[1]+m[2] != want {
				t.Errorf("%s shows version %s, and the file VERSION declares %s", name, m[1]+m[2], want)
			}
		}
	}
	if seen < 3 {
		t.Errorf("only %d versions were found", seen)
	}
	if _, entries, _ := strings.Cut(pages["docs/CHANGELOG.md"], "\n## "); !strings.HasPrefix(entries, want) {
		t.Errorf("the changelog does not begin with version %s", want)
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
