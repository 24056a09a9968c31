package web

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/apitest"
)

func TestAShellOfTheMachineIsGivenALogin(t *testing.T) {
	c := run(t, Config{Clusters: oneCluster(apitest.New())}, "read")
	dir, err := os.MkdirTemp("", "door") // t.TempDir is too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	var refuse atomic.Bool
	d := Door{Path: filepath.Join(dir, "s"), Mode: 0o600, URL: c.url, Direct: "http://127.0.0.1:7443", Who: func(net.Conn) (Visitor, error) {
		if refuse.Load() {
			return Visitor{User: "eve"}, api.Denied("eve is neither root nor in the group hanode", "ask root")
		}
		return Visitor{User: "bob", Role: "operate"}, nil
	}}
	if _, err := Knock(t.Context(), d.Path, false); api.AsError(err).Code != api.CodeUnreachable {
		t.Errorf("without a console: %v", err)
	}
	serve, err := c.OpenDoor(d)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { serve(ctx); close(done) }()
	url, err := Knock(ctx, d.Path, false)
	if err != nil || !strings.HasPrefix(url, c.url+"/login?code=") {
		t.Errorf("%q, %v", url, err)
	}
	if url, err := Knock(ctx, d.Path, true); err != nil || !strings.HasPrefix(url, d.Direct+"/login?code=") {
		t.Errorf("the direct address: %q, %v", url, err)
	}
	if _, err := c.OpenDoor(d); err == nil || !strings.Contains(err.Error(), "another console") {
		t.Errorf("a second console: %v", err)
	}
	refuse.Store(true)
	if url, err := Knock(ctx, d.Path, false); url != "" || api.AsError(err).Code != api.CodeDenied {
		t.Errorf("eve: %q, %v", url, err)
	}
	cancel()
	<-done
	if _, err := os.Stat(d.Path); err == nil {
		t.Error("the socket was left behind")
	}
}
