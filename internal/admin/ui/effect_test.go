package ui

import (
	"testing"

	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/api"
)

func TestAPlanUsesTheWordsOfTheSpecReference(t *testing.T) {
	for _, class := range []spec.Class{spec.Live, spec.NextGrant, spec.NeedsStop} {
		if got := effect(api.SpecDelta{Key: "mode", Class: string(class)}); got != class.Effect() {
			t.Errorf("%s: the plan says %q, and the reference says %q", class, got, class.Effect())
		}
	}
	if got := effect(api.SpecDelta{Key: "service", Class: api.ClassNeedsStop}); got != "stops the service" {
		t.Errorf("the deletion of a service: %q", got)
	}
}
