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
