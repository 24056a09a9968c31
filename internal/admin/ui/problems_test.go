package ui

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api"
)

func TestAProblemWithoutALocationStartsWithItsSeverity(t *testing.T) {
	var out strings.Builder
	Problems(&out, []api.Diagnostic{{Text: "no quorum"}}, Options{})
	if got := out.String(); got != "error: no quorum\n" {
		t.Errorf("got %q", got)
	}
}

func TestOnlyAWorkingServiceIsOfferedAResetOfItsFailoverLimit(t *testing.T) {
	for state, offered := range map[string]bool{api.StateActive: true, api.StateFailed: false} {
		if text := reasonText(api.ReasonHeld, &api.Service{Name: "db", State: state}); strings.Contains(text, "service clear") != offered {
			t.Errorf("%s: %s", state, text)
		}
	}
}
