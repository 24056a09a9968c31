package ui

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

func TestWhatWasSetAsideIsDrawnForPeople(t *testing.T) {
	set := api.AsideSet{Set: "7-1-x", Node: "a", Made: ago(41 * time.Second), Operations: 3, KeptBytes: 4096, Omitted: 1, Files: []api.AsideFile{
		{Volume: "data", ID: "2a", Paths: []string{"old", "d/ledger"}, Kind: "file", Mode: "0640", SizeBytes: 4096, Now: "content differs: 4096 bytes then, 12 now"},
		{Volume: "data", ID: "2b", Kind: "not here", Mode: "0000", Now: "gone, as it was"}}}
	for action, want := range map[string]string{
		api.VolumeDivergent: `
NODE  SET    CREATED   OPERATIONS  LOST     FILES  SAVED
a     7-1-x  03:07:21  3           unknown  2      4 KiB, 1 file omitted
warning: Some writes in set 7-1-x were possibly ACKNOWLEDGED, so inspect it
         before you discard it.
`, api.VolumeDiff: `
7-1-x on a  03:07:21  3 operations
FILE           KIND      MODE  SIZE   CURRENT VERSION
data:d/ledger  file      0640  4 KiB  content differs: 4096 bytes then, 12 now
2b             not here  0000  0 B    gone, as it was
warning: Some writes in set 7-1-x were possibly ACKNOWLEDGED, so inspect it
         before you discard it.
`} {
		var b strings.Builder
		Volume(&b, &api.VolumeAnswer{Action: action, Service: "db", Sets: []api.AsideSet{set}}, opts())
		if got := "\n" + b.String(); got != want {
			t.Errorf("%s:%s\nwant:%s", action, got, want)
		}
	}
}

func TestAHarmlessSetHasNoWarning(t *testing.T) {
	var b strings.Builder
	Volume(&b, &api.VolumeAnswer{Action: api.VolumeDivergent, Sets: []api.AsideSet{{Set: "7-1-x", Label: "never acknowledged"}}}, opts())
	if got := b.String(); !strings.Contains(got, "7-1-x were never acknowledged.") || strings.Contains(got, "warning") {
		t.Error(got)
	}
}

func TestLostOperationsAreShownSeparately(t *testing.T) {
	lost := uint64(73)
	set := api.AsideSet{Set: "7-1-x", Node: "a", Made: ago(41 * time.Second), Operations: 4, LostOperations: &lost, FileCount: 9}
	for action, want := range map[string]string{api.VolumeDivergent: "03:07:21 4 73 9 ", api.VolumeDiff: "03:07:21 4 operations"} {
		var b strings.Builder
		Volume(&b, &api.VolumeAnswer{Action: action, Sets: []api.AsideSet{set}}, opts())
		if got := strings.Join(strings.Fields(b.String()), " "); !strings.Contains(got, want) || !strings.Contains(got, "is missing 73 earlier operations") {
			t.Errorf("%s:\n%s", action, &b)
		}
	}
}
