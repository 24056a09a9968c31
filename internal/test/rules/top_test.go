package rules

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// A newcomer sees the top of the tree first: what stands there is agreed on.
func TestNothingStrangeStandsAtTheTop(t *testing.T) {
	out, err := exec.Command("git", "-C", "../../..", "ls-tree", "--name-only", "HEAD").Output()
	if err != nil {
		t.Skip("not a clone: ", err)
	}
	known := strings.Fields(".ci .gitignore LICENSE Makefile README.md SECURITY.md VERSION cluster cmd contrib docs failover go.mod go.sum internal netid replication")
	for name := range strings.Lines(string(out)) {
		if name = strings.TrimSpace(name); !slices.Contains(known, name) {
			t.Errorf("%s stands at the top of the tree", name)
		}
	}
}

func TestTheLicenseThatTheReadmeNamesIsIncluded(t *testing.T) {
	for file, want := range map[string]string{"README.md": "Apache-2.0", "LICENSE": "Version 2.0, January 2004"} {
		if text, err := os.ReadFile(filepath.Join(root, file)); err != nil || !strings.Contains(string(text), want) {
			t.Errorf("%s does not contain %q (%v)", file, want, err)
		}
	}
}
