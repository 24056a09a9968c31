package disks

import (
	"strings"
	"testing"
)

func TestTheSizeOfAMirrorIsUnknownOnANodeWithoutData(t *testing.T) {
	const gib = 1 << 30
	if got := archiveNeeds(0, true, gib, 15*gib); !strings.Contains(got, "unknown") || strings.Contains(got, "0 B") {
		t.Error(got)
	}
	if got := archiveNeeds(5*gib, true, 63*gib, 15*gib); got != "5 GiB for its mirror and up to 10 GiB for history; 15 GiB is free above min_free" {
		t.Error(got)
	}
}
