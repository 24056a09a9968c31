package api_test

import (
	"context"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api"
)

type longAnswer struct {
	api.Backend
	text string
}

func (b longAnswer) Handlers() api.Handlers {
	h := api.Handlers{}
	api.OpVolumeStatus.Bind(h, b.Volume)
	api.OpVolume.Bind(h, b.Volume)
	return h
}

func (b longAnswer) Volume(context.Context, api.VolumeRequest, api.Progress) (*api.VolumeAnswer, error) {
	return &api.VolumeAnswer{Text: []string{b.text}}, nil
}

func TestAResultMayBeLongerThanALine(t *testing.T) {
	want := strings.Repeat("größe ", api.MaxLine/2)
	sock := serve(t, longAnswer{text: want})
	a, err := api.CallVolume(t.Context(), client(t, sock), api.VolumeRequest{Action: api.VolumeVerify}, nil)
	if err != nil || a.Text[0] != want {
		t.Fatalf("the answer did not arrive intact: %v", err)
	}
	// A client that cannot join parts gets an error and no part.
	if _, body := raw(t, sock, post("/v1/volume", `{"action":"verify"}`)); !strings.HasPrefix(body, `{"error":`) {
		t.Errorf("an older client gets %.100q", body)
	}
}
