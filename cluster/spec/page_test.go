package spec

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

const keysPage = "../../docs/reference/spec-keys.md"

// The manual's page of keys is what `hanode spec keys` prints, as tables.
func TestTheManualHasEveryKeyOfTheSpec(t *testing.T) {
	want := pageOfKeys(t, Help(""))
	if *remake {
		if err := os.WriteFile(keysPage, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	have, err := os.ReadFile(keysPage)
	if err != nil {
		t.Fatal(err)
	}
	if string(have) != want {
		t.Errorf("docs/reference/spec-keys.md is not what hanode spec keys prints: go test ./cluster/spec -run EveryKey -remake writes it")
	}
}

func pageOfKeys(t *testing.T, help string) string {
	var b strings.Builder
	b.WriteString("# The keys of a spec\n\nWhat `hanode spec keys` prints; `hanode spec keys BLOCK` prints one block. The last column says when a change takes effect ([Changing the spec](operations.md#changing-the-spec)). " +
		"What this version cannot run, `hanode apply` refuses ([Limits](../README.md#limits)).\n")
	head := regexp.MustCompile(`^(.*?)( "[^"]*")? \{ \.\.\. \}: (.*)$`)
	about := regexp.MustCompile(`^ +(.*) \((?:(.*); )?change: ([a-z ]+)\)$`)
	for block := range strings.SplitSeq(strings.TrimSpace(help), "\n\n") {
		lines := strings.Split(block, "\n")
		h := head.FindStringSubmatch(lines[0])
		if h == nil || len(lines)%2 == 0 {
			t.Fatalf("a block that cannot be read:\n%s", block)
		}
		fmt.Fprintf(&b, "\n## %s\n\n`%s%s { ... }`: %s.\n\n| key | value | what it is | change |\n| --- | --- | --- | --- |\n", h[1], h[1][strings.LastIndex(h[1], " ")+1:], h[2], h[3])
		for i := 1; i < len(lines); i += 2 {
			key, value, _ := strings.Cut(strings.TrimSpace(lines[i]), " ")
			a := about.FindStringSubmatch(lines[i+1])
			if a == nil {
				t.Fatalf("a key that cannot be read:\n%s\n%s", lines[i], lines[i+1])
			}
			if a[2] != "" {
				a[1] += " (" + a[2] + ")"
			}
			cell := strings.NewReplacer("|", `\|`)
			fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", key, cell.Replace(strings.TrimSpace(value)), cell.Replace(a[1]), a[3])
		}
	}
	return b.String()
}
