package rules

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// root is the top of the source tree.
const root = "../../../"

// trackedFiles lists the files of the source tree, relative to root.
func trackedFiles(t *testing.T) []string {
	t.Helper()
	cmd := exec.Command("git", "ls-files", "--cached", "--others", "--exclude-standard")
	cmd.Dir = "../../.."
	names, err := cmd.Output()
	if err != nil { // an unpacked archive: all that is there
		names = nil
		err = filepath.WalkDir("../../..", func(path string, d os.DirEntry, err error) error {
			if err == nil && !d.IsDir() {
				names = append(names, strings.TrimPrefix(path, "../../../")+"\n"...)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return strings.Fields(string(names))
}

// text is every file of the tree that people read: code, pages, the Makefile and what is packed.
func text(t *testing.T) map[string]string {
	t.Helper()
	all := map[string]string{}
	for _, name := range trackedFiles(t) {
		if !slices.Contains([]string{".go", ".md", ".c", ".h", ".py", ".sh", ".yaml"}, filepath.Ext(name)) && name != "Makefile" {
			continue
		}
		if b, err := os.ReadFile("../../../" + name); err == nil { // one that was deleted is still in the index
			all[name] = string(b)
		}
	}
	return all
}

// Whoever reads "rule D7" in a comment finds D7 in docs/protocol.md. Sections are cited by their headings: numbers change.
func TestEveryRuleThatIsCitedIsDefined(t *testing.T) {
	all := text(t)
	defined := map[string]bool{}
	for _, m := range regexp.MustCompile(`(?m)^(?:\* |\| )\*\*([DGHITV]\d+)\*\*`).FindAllStringSubmatch(all["docs/protocol.md"], -1) {
		if defined[m[1]] {
			t.Errorf("docs/protocol.md defines %s twice", m[1])
		}
		defined[m[1]] = true
	}
	if len(defined) < 30 {
		t.Errorf("docs/protocol.md defines only %d rules that can be found", len(defined))
	}
	rule := regexp.MustCompile(`\b[DGHITV]\d{1,2}\b`)
	number := regexp.MustCompile(`(?i)(docs/\w+\.md|protocol)(, | )\(?sections? \d`)
	for name, s := range all {
		if name == "internal/test/rules/cites_test.go" {
			continue
		}
		for i, line := range strings.Split(s, "\n") {
			for _, r := range rule.FindAllString(line, -1) {
				if !defined[r] {
					t.Errorf("%s:%d cites %s, which docs/protocol.md does not define", name, i+1, r)
				}
			}
			if !strings.Contains(line, "ection") {
				continue
			}
			if m := number.FindString(line); m != "" {
				t.Errorf("%s:%d cites %q by its number: name the heading", name, i+1, m)
			}
		}
	}
}

// Every page that is named is there, and every link between pages leads to a heading.
func TestEveryLinkOfThePagesLeadsSomewhere(t *testing.T) {
	all := text(t)
	page := regexp.MustCompile(`docs/[\w/-]+\.\w+\b`)
	link := regexp.MustCompile(`\]\(([^)#\s]*)(#[^)\s]*)?\)`)
	for name, s := range all {
		for _, p := range page.FindAllString(s, -1) {
			if _, err := os.Stat("../../../" + p); err != nil {
				t.Errorf("%s names %s, which is not there", name, p)
			}
		}
		if filepath.Ext(name) != ".md" {
			continue
		}
		for _, m := range link.FindAllStringSubmatch(s, -1) {
			to := name
			if strings.Contains(m[1], "://") {
				continue
			} else if m[1] != "" {
				to = filepath.Join(filepath.Dir(name), m[1])
			}
			if _, err := os.Stat("../../../" + to); err != nil {
				t.Errorf("%s links to %s, which is not there", name, to)
			} else if m[2] != "" && !slices.Contains(anchors(all[to]), m[2]) {
				t.Errorf("%s links to %s%s, and there is no such heading", name, to, m[2])
			}
		}
	}
}

// anchors are the links to the headings of a page, as the usual viewers make them.
func anchors(s string) []string {
	var out []string
	for _, m := range regexp.MustCompile(`(?m)^#+ (.*)$`).FindAllStringSubmatch(s, -1) {
		a := regexp.MustCompile(`[^\p{L}\p{N} _-]`).ReplaceAllString(strings.ToLower(m[1]), "")
		out = append(out, "#"+strings.ReplaceAll(a, " ", "-"))
	}
	return out
}

// A page may name a file by the end of its path.
func TestEveryFileThatAPageNamesIsThere(t *testing.T) {
	all := text(t)
	names := slices.Collect(maps.Keys(all))
	for page, s := range all {
		if filepath.Ext(page) != ".md" {
			continue
		}
		for _, m := range regexp.MustCompile("`([\\w/.-]+\\.go)`").FindAllStringSubmatch(s, -1) {
			if !slices.ContainsFunc(names, func(name string) bool { return strings.HasSuffix("/"+name, "/"+m[1]) }) {
				t.Errorf("%s names %s, which is not in the tree", page, m[1])
			}
		}
	}
}
