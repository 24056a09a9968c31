package main

import (
	"testing"

	"github.com/hanode/hanode/internal/api"
)

func TestARewindFromInsideTheVolumeIsRefused(t *testing.T) {
	sv := &api.Service{Name: "files", Volumes: []api.Volume{{Path: "/srv/files"}}}
	for dir, want := range map[string]bool{"/srv/files": true, "/srv/files/reports": true, "/srv/files2": false, "/srv": false, "/": false} {
		if err := refuseInsideVolume(sv, dir); (err != nil) != want {
			t.Errorf("%s: %v", dir, err)
		}
	}
}
