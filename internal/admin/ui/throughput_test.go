package ui

import (
	"bytes"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api"
)

func TestVolumeStatusTellsTheThroughputOfTheActive(t *testing.T) {
	v := api.VolumeOne{Name: "data", Path: "/srv/data", Mode: "sync", FreeBytes: 3 << 30, RateBytes: 12 << 20, RateOperations: 340, AckP50Us: 64, AckP99Us: 512}
	a := &api.VolumeAnswer{Service: "db", Nodes: []api.VolumeNode{{Node: "a", Role: "active", State: "all", Volumes: []api.VolumeOne{v}}, {Node: "b", Role: "standby", State: "all", Volumes: []api.VolumeOne{v}}}}
	var b bytes.Buffer
	Volume(&b, a, Options{Width: 200})
	if got := b.String(); !strings.Contains(got, "12 MiB/s in 340 operations/s  acknowledged in 0.064 ms (p99 0.51 ms)\n") || strings.Count(got, "/s in ") != 1 {
		t.Error(got)
	}
}
