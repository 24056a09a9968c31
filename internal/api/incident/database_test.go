package incident

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

func block(v *api.Service) {
	v.Protection, v.Outlook, v.Replication = api.Degraded, api.OutlookDown, &api.Replication{Mode: "strict", Blocked: true}
}

func TestBlockedCommitsAreNotAFailedService(t *testing.T) {
	const impact = " s1 is answering reads, but commits are blocked."
	for title, change := range map[string]func(*world){
		"s1 has no standby in sync.":                   func(*world) {},
		"a is unreachable. s1 has no standby in sync.": (*world).nodeDies,
	} {
		w := newWorld(t, "b", 1)
		change(w)
		w.each(block)
		w.pass(10 * time.Second)
		if h := Headline(&w.status); h.Line() != title+impact || h.Level != api.LevelCrit || h.Clients != api.ClientsPartial {
			t.Errorf("got %s, %q, %q, want %q", h.Level, h.Clients, h.Line(), title+impact)
		}
	}
}

func TestAnOutageLastsUntilCommitsResume(t *testing.T) {
	w := newWorld(t, "b", 1)
	w.lose("a")
	w.pass(2 * time.Second)
	v := &w.status.Services[0]
	w.move(v, NodeLost, "b", time.Second)
	block(v)
	w.pass(10 * time.Second)
	if in := w.status.Incidents[0]; in.Down != 1 || !strings.Contains(in.Summary, "Commits of s1 are still blocked.") || strings.Contains(in.Summary, "down") {
		t.Errorf("%d down: %s", in.Down, in.Summary)
	}
	v.Replication.Blocked = false
	w.pass(2 * time.Second)
	if in := w.status.Incidents[0]; in.Down != 0 || strings.Contains(in.Summary, "blocked") {
		t.Errorf("%d down after commits have resumed: %s", in.Down, in.Summary)
	}
}
