package alarm

import "testing"

func TestNoVolumeAlarmOutlivesItsService(t *testing.T) {
	for _, k := range []*Kind{Volume, DiskFailed, DiskFull, Divergent, ReplicaHeld, ReplicaDistrusted, RewindFailed} {
		if !k.Ends.OfService() {
			t.Errorf("%s does not end with its service", k.Code)
		}
	}
}
