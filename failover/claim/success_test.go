package claim

import (
	"testing"
	"time"
)

func TestSuccessNeedsEvidence(t *testing.T) {
	yes, no := Current(true), Current(false)
	for e, want := range map[Serving]bool{
		{}:                                    false,
		{Ready: yes}:                          false,
		{Tested: yes, ReadyFor: time.Hour}:    false,
		{no, yes, time.Hour}:                  false,
		{Observed(true, time.Second), yes, 0}: false,
		{yes, no, SteadyFor - 1}:              false,
		{yes, no, SteadyFor}:                  true,
		{yes, yes, 0}:                         true,
	} {
		if e.Success().Holds() != want || (Success{}).Holds() {
			t.Errorf("%+v: want %v", e, want)
		}
	}
}
