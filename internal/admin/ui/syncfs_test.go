package ui

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api"
)

func TestVolumeStatusSaysWhereSyncfsDoesNotReach(t *testing.T) {
	for _, why := range []string{"", "no loop device is available"} {
		var b strings.Builder
		Volume(&b, &api.VolumeAnswer{Nodes: []api.VolumeNode{{Node: "a", Volumes: []api.VolumeOne{{Name: "data", NoSyncfs: why}}}}}, opts())
		if got := strings.Join(strings.Fields(b.String()), " "); strings.Contains(got, "syncfs") != (why != "") || !strings.Contains(got, why) {
			t.Errorf("%q:\n%s", why, &b)
		}
	}
}
