package services

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// stoppedMember is the cluster as a daemon sees it while it exits.
type stoppedMember struct {
	snapshot.Source
	snapshot.News
}

func (stoppedMember) Snapshot() *snapshot.Snapshot                  { return snapshot.Unavailable(io.EOF).Snapshot }
func (stoppedMember) Wait(_ context.Context, done func() bool) bool { return done() }

func TestAStoppingDaemonDoesNotConfirmThatSharedDisksAreReleased(t *testing.T) {
	h := &Handlers{Deps: Deps{Cluster: stoppedMember{}, News: stoppedMember{}}}
	if err := h.awaitRelease(t.Context(), "db", nil); err == nil || !strings.Contains(err.Error(), "may still use") {
		t.Fatalf("got %v", err)
	}
}
