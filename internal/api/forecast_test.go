package api

import (
	"encoding/json"
	"testing"
)

func TestAnUnknownDurationIsNeverWrittenAsZero(t *testing.T) {
	p := Plan{Steps: []Step{{}}}
	p.MarkUnknownTimes()
	got, err := json.Marshal([]Millis{-1, NotKnown, p.ExpectedMs, p.Steps[0].TookMs})
	if err != nil || string(got) != "[-1,-1,-1,-1]" {
		t.Errorf("got %s, %v", got, err)
	}
}
