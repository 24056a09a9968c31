package ui

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

func TestVolumeStatusTellsWhatATakeoverWouldWaitFor(t *testing.T) {
	a := &api.VolumeAnswer{Service: "db", Nodes: []api.VolumeNode{{Node: "b", Role: "standby", State: "all", Position: api.Position{Epoch: 1, Generation: 2, Sequence: 900}, Applied: 700,
		BehindMs: api.Ms(180 * time.Millisecond), HeldBackMs: api.Ms(3 * time.Second)}, {Node: "c", Role: "standby", State: "all"}}}
	var b bytes.Buffer
	Volume(&b, a, Options{Width: 200})
	if got := b.String(); !strings.Contains(got, "200 operations still to be applied to its files, which would delay a takeover by about 180 ms") || strings.Count(got, "still to be applied") != 1 {
		t.Error(got)
	}
}

func TestVolumeStatusDistinguishesAnUnknownInSyncSetFromAnEmptyOne(t *testing.T) {
	for unknown, want := range map[bool]string{true: "in sync: unknown", false: "in sync: none"} {
		var b bytes.Buffer
		Volume(&b, &api.VolumeAnswer{Service: "db", InSyncUnknown: unknown, Nodes: []api.VolumeNode{{Node: "b"}}}, Options{Width: 200})
		if !strings.Contains(b.String(), want) {
			t.Errorf("%q is missing in:\n%s", want, &b)
		}
	}
}
