package ui

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

func TestStatusSaysWhyANodeIsNotAdmitted(t *testing.T) {
	s := &api.Status{Node: "a", Source: api.SourceLive, Cluster: api.Cluster{Name: "shop", Protection: api.Degraded, Quorum: true, Leader: "w",
		Votes: api.Votes{Heard: 2, Total: 3, Needed: 2}, NotAdmitted: "It cannot reach w."}}
	var b strings.Builder
	Status(&b, s, opts())
	for _, want := range []string{"DEGRADED NOT ADMITTED", "a has not been admitted to the cluster and refuses commands. It cannot reach w."} {
		if !strings.Contains(strings.Join(strings.Fields(b.String()), " "), want) {
			t.Errorf("%q is missing in\n%s", want, &b)
		}
	}
}

func TestAMoveWithoutAVIPMentionsNone(t *testing.T) {
	var b strings.Builder
	Outcome(&b, &api.Outcome{Text: "job is active on b", To: "b", NoVIP: true, OutageMs: api.Ms(36 * time.Millisecond), ReadyMs: api.Ms(40 * time.Millisecond)}, opts())
	if want := "job is active on b; took over after 36 ms, ready after 40 ms\n"; b.String() != want {
		t.Errorf("%q, want %q", &b, want)
	}
}

func TestTheUndoOfARewindHasItsOwnLine(t *testing.T) {
	var b strings.Builder
	Outcome(&b, &api.Outcome{Service: "db", Text: "db was rewound", Decision: "D-9", Rewound: &api.Rewound{Undo: "before-rewind-1"}}, Options{})
	if want := "db was rewound (D-9)\nTo undo the rewind, run:\n  hanode rewind to db before-rewind-1\n"; b.String() != want {
		t.Error(b.String())
	}
}
