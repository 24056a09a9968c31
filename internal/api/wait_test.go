package api_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api"
)

type reportsWaiting struct{ api.Backend }

func (r reportsWaiting) Handlers() api.Handlers {
	h := api.Handlers{}
	api.OpSwitchover.BindQuiet(h, r.Switchover)
	return h
}

func (reportsWaiting) Switchover(ctx context.Context, _ api.MoveRequest) (*api.Outcome, error) {
	return &api.Outcome{Text: fmt.Sprint("waits=", api.WaitsUntilReady(ctx)), To: fmt.Sprint("confirms=", api.WantsConfirmation(ctx))}, nil
}

func TestOnlyAClientThatAsksWaitsForTheStart(t *testing.T) {
	sock := serve(t, reportsWaiting{})
	if out, err := api.OpSwitchover.Get(t.Context(), client(t, sock), api.MoveRequest{Service: "db"}); err != nil || out.Text != "waits=true" || out.To != "confirms=true" {
		t.Errorf("the current client gets %+v, %v", out, err)
	}
	if out, err := api.OpSwitchover.Get(api.WithoutWaitForReady(t.Context()), client(t, sock), api.MoveRequest{Service: "db"}); err != nil || out.Text != "waits=false" {
		t.Errorf("a client that does not want to wait gets %+v, %v", out, err)
	}
	level5 := strings.Replace(post("/v1/switchover", `{"service":"db"}`), "\r\n", "\r\nHanode-Wait-Ready: 1\r\n", 1)
	if _, body := raw(t, sock, level5); !strings.Contains(body, "waits=true") || !strings.Contains(body, "confirms=false") {
		t.Errorf("a client of feature level 5 gets %s", body)
	}
	if _, body := raw(t, sock, post("/v1/switchover", `{"service":"db"}`)); !strings.Contains(body, "waits=false") {
		t.Errorf("an older client gets %s", body)
	}
}
