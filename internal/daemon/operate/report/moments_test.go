package report

import (
	"os"
	"regexp"
	"testing"

	"github.com/hanode/hanode/internal/api"
)

// docs/troubleshooting/reading-status.md has what the log of a real cluster says; a lab compares it. Whatever is told there has a kind.
func TestEveryMomentOfTheManualHasItsKind(t *testing.T) {
	doc, err := os.ReadFile("../../../../docs/troubleshooting/reading-status.md")
	if err != nil {
		t.Fatal(err)
	}
	seen := map[string]int{}
	for _, m := range regexp.MustCompile(`(?m)^     +\d+   (\S.*?)  +[a-z](?:  .*)?$`).FindAllStringSubmatch(string(doc), -1) {
		kind := momentKind(m[1])
		if kind == "" {
			t.Errorf("%q has no kind", m[1])
		}
		seen[kind]++
	}
	for _, k := range []string{api.MomentHeard, api.MomentMissed, api.MomentShut, api.MomentPromise, api.MomentQuorum, api.MomentGrant, api.MomentAddress, api.MomentTold, api.MomentReady} {
		if seen[k] == 0 {
			t.Errorf("the manual shows no moment of the kind %s: was a sentence changed?", k)
		}
	}
	for what, want := range map[string]string{"volumes writable (3 operations of the journal's tail applied)": api.MomentData, "checks ok": api.MomentReady, "processes run again": api.MomentReady, "hook tell (after)": "", "process web: exit status 1": ""} {
		if got := momentKind(what); got != want {
			t.Errorf("%s: %q, want %q", what, got, want)
		}
	}
}
