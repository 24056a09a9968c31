package restorepoints

import (
	"errors"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/recorder"
)

type emptyCluster struct{ snapshot.Source }

func (emptyCluster) Snapshot() *snapshot.Snapshot { return snapshot.Unavailable(nil).Snapshot }

func TestRecorderErrorsAreExplained(t *testing.T) {
	b := &Catalog{Deps{Self: "a", Cluster: emptyCluster{}}}
	miss := func(kind delta.MissKind, w delta.When) error { return &delta.Miss{Kind: kind, When: w} }
	for _, c := range []struct {
		err      error
		code     api.Code
		what, do string
	}{
		{miss(delta.Ambiguous, delta.When{Pos: new(cluster.Position)}), api.CodeUsage, "different histories", "by its time"},
		{miss(delta.Ambiguous, delta.When{Times: []int64{1, 3601}}), api.CodeUsage, "more than once", "these positions"},
		{miss(delta.NoBookmark, delta.When{Bookmark: "good"}), api.CodeNotFound, "named good", "see the bookmarks"},
		{miss(delta.TooEarly, delta.When{Times: []int64{1}}), api.CodeNotFound, "before the earliest", "within a range"},
		{miss(delta.TooLate, delta.When{Times: []int64{1 << 36}}), api.CodeNotFound, "in the future", "within a range"},
		{recorder.ErrNotRunning, api.CodeUnreachable, "db on a is not available", "try again"},
		{recorder.Refusal("too many snapshots"), api.CodeRefused, "too many snapshots", ""},
	} {
		err := b.RecorderError(t.Context(), api.PointQuery{Service: "db"}, c.err)
		var e *api.Error
		if !errors.As(err, &e) || e.Code != c.code || !strings.Contains(e.What, c.what) || !strings.Contains(e.Do, c.do) {
			t.Errorf("%v: got %#v, want %v with %q and %q", c.err, err, c.code, c.what, c.do)
		}
	}
}
