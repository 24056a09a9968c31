package ui

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

func TestAPlanLosesNoText(t *testing.T) {
	var b strings.Builder
	Plan(&b, &api.Plan{
		Changes: []api.SpecDelta{
			{Object: "service web", Key: `process "app" start`, From: `["/usr/bin/app", "--port", "8080"]`, To: `["/usr/bin/app", "--port", "9090"]`, Class: api.ClassLive},
			{Object: "service x", Key: "service", To: "present", Class: api.ClassLive}},
		Steps: []api.Step{
			{Text: "move web to fra-prod-db02", Who: []string{"fra-prod-db01", "fra-prod-db02"}, TookMs: api.Ms(22 * time.Millisecond)},
			{Text: "keep services off fra-prod-db01 until it is undrained", Who: []string{"fra-prod-db01"}}}}, "", Options{})
	got := b.String()
	for _, want := range []string{`"8080"]`, `"9090"]`, "~22 ms\n", "undrained", " added "} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing", want)
		}
	}
	for line := range strings.Lines(got) {
		if runes(line) > 81 || strings.Contains(line, "…") || strings.Contains(line, "x: service") {
			t.Errorf("bad line %q", line)
		}
	}
	t.Log("\n" + got)
}
