package volumes

import (
	"testing"

	"github.com/hanode/hanode/internal/api"
)

func TestABookmarkThatNoArchiveWouldRecordIsRefused(t *testing.T) {
	for other, want := range map[string]bool{api.ArchivePaused: true, api.ArchiveUnknown: true, api.ArchiveRecording: false} {
		if err := refuseUnrecordedMark(&api.Archives{Nodes: []api.Archive{{State: api.ArchivePaused}, {State: other}}}); (err != nil) != want {
			t.Errorf("paused and %s: %v", other, err)
		}
	}
}
