package ui

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

func TestWhatIsOrderedForLaterIsShown(t *testing.T) {
	now := time.Date(2026, 12, 24, 18, 0, 0, 0, time.UTC)
	v := &api.Service{Name: "web", Avoids: []api.Avoided{{Node: "a", Until: api.At(now.Add(2 * time.Hour)), By: "ann"}},
		SwitchoverAt: &api.Arranged{At: api.At(now.Add(8 * time.Hour)), To: "b", By: "ann", Reason: "new kernel"}}
	var b strings.Builder
	later(&b, v, Options{Now: now, Zone: time.UTC, Width: 200})
	const want = "  avoids   a until 20:00:00, set by ann\n           To undo: hanode service avoid web --clear\n" +
		"  planned  switchover to b at 2026-12-25 02:00:00, scheduled by ann (new kernel)\n           To cancel: hanode switchover web --cancel\n"
	if b.String() != want {
		t.Errorf("%s", b.String())
	}
}
