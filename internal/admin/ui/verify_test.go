package ui

import (
	"testing"

	"github.com/hanode/hanode/internal/api"
)

func TestSkippedChecksNameTheirNodes(t *testing.T) {
	skipped := func(check, node, why string) api.VerifyCheck {
		return api.VerifyCheck{ID: check, State: api.VerifySkipped, Findings: []api.VerifyFinding{{Check: check, Member: node, State: api.VerifySkipped, Text: why}}}
	}
	skips := ViewOfVerify(&api.VerifyReport{Checks: []api.VerifyCheck{
		skipped("one", "db02", "too slow"), skipped("two", "db02", "too slow"), skipped("three", "", "no quorum")}}).Skips
	if len(skips) != 2 || skips[0].Reason != "db02: too slow" || skips[1].Reason != "no quorum" {
		t.Errorf("got %+v", skips)
	}
}
