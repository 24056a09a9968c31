package main

import (
	"bytes"
	"context"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/apitest"
)

// comparingDaemon answers a verification with fixed results.
type comparingDaemon struct {
	*apitest.Fake
	results []api.VerifiedCopy
}

func (d comparingDaemon) Handlers() api.Handlers {
	h := d.Fake.Handlers()
	api.OpVolumeStatus.Bind(h, d.Volume)
	api.OpVolume.Bind(h, d.Volume)
	return h
}

func (d comparingDaemon) Volume(_ context.Context, r api.VolumeRequest, _ api.Progress) (*api.VolumeAnswer, error) {
	return &api.VolumeAnswer{Action: r.Action, Service: r.Service, Verified: d.results}, nil
}

func TestVolumeVerifyExitStatus(t *testing.T) {
	busyImage := api.VerifiedCopy{Image: true, Undecided: 1}
	for name, c := range map[string]struct {
		results []api.VerifiedCopy
		want    int
	}{
		"identical image":             {[]api.VerifiedCopy{{Image: true}}, 0},
		"busy files":                  {[]api.VerifiedCopy{{Undecided: 2}}, 0},
		"busy image":                  {[]api.VerifiedCopy{{}, busyImage}, 5},
		"busy image and a difference": {[]api.VerifiedCopy{busyImage, {Differences: []api.VolumeDifference{{Path: "f"}}}}, 1},
	} {
		w := newWorld(t)
		var out bytes.Buffer
		e := w.env(strings.NewReader(""), &out, &out)
		e.dial = func(string) (api.Backend, func()) { return comparingDaemon{w.Fake, c.results}, func() {} }
		if got := run(t.Context(), e, []string{"volume", "verify", "db"}); got != c.want {
			t.Errorf("%s: exit status %d, want %d\n%s", name, got, c.want, &out)
		}
	}
}
