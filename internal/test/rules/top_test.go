package rules

import (
	"os/exec"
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
	known := strings.Fields(".ci .gitignore Makefile README.md cluster cmd contrib docs failover go.mod go.sum internal netid replication")
	for name := range strings.Lines(string(out)) {
		if name = strings.TrimSpace(name); !slices.Contains(known, name) {
			t.Errorf("%s stands at the top of the tree", name)
		}
	}
}
