package witness

import (
	"context"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/tier"
)

func TestWhoeverAsksAWitnessThatHangsIsToldSo(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "w.sock")
	l, err := net.Listen("unix", socket) // nobody accepts
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	said := make(chan error, 1)
	go func() {
		_, err := status(ctx, socket, t.TempDir())
		said <- err
	}()
	select {
	case err := <-said:
		if api.AsError(err).Code != api.CodeUnreachable {
			t.Errorf("it says %v", err)
		}
	case <-time.After(tier.Hang):
		t.Fatal("it waits for an answer without an end")
	}
}
