package sandbox

import (
	"math"
	"os"
	"path/filepath"
	"strconv"
	"testing"
)

// Docker reads the first line of uid_map to find out whether it runs in a user namespace.
func TestTheIDMapIsCompleteAndDiffersFromTheInitialOne(t *testing.T) {
	if strconv.IntSize < 64 {
		t.Skip("an int cannot hold every ID")
	}
	file := filepath.Join(t.TempDir(), "uid_map")
	must(t, os.WriteFile(file, []byte("         0          0 4294967295\n"), 0o644))
	ranges, next := identityMap(file), 0
	for _, r := range ranges {
		if r.ContainerID != next || r.HostID != next {
			t.Errorf("ID %d is not mapped to itself: %+v", next, ranges)
		}
		next += r.Size
	}
	if uint64(next) != math.MaxUint32 || len(ranges) < 2 {
		t.Errorf("want all IDs in more than one range, got %+v", ranges)
	}
}
