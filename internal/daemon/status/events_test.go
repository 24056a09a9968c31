package status

import (
	"slices"
	"testing"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
)

func TestTheLimitCountsOnlyMatchingEvents(t *testing.T) {
	all := []state.Event{{ID: 1, Object: "web"}, {ID: 2, Object: "web"}, {ID: 3, Object: "w"}}
	if got := selectEvents(all, api.EventQuery{Service: "web", Limit: 1}); len(got) != 1 || got[0].ID != 2 {
		t.Errorf("got %+v, want event 2", got)
	}
}

func TestWhatSeveralNodesRecordedIsListedOnce(t *testing.T) {
	const began, ended, quorum = "incident-began incident-service", "incident-ended incident-service", " incident-quorum"
	var all []state.Event
	var want, got []uint64
	for i, e := range []struct {
		at                 int64
		kind, object, text string
		listed             bool
	}{
		{0, began, "web", "incident I-1 began: web failed on a.", true},
		{1, "alarm-raised failed-over", "web", "alarm failed-over raised", true},
		{2, "alarm-raised failed-over", "web", "alarm failed-over raised", false},
		{3, ended, "web", "incident I-1 ended", true},
		{1500, began, "web", "incident I-2 began: web failed on a.", false}, // another node chose another ID
		{1501, ended, "web", "incident I-2 ended", false},
		{6000, "alarm-raised", "", "alarm failed-over raised for s1, s2 and 9 others", true},
		{6001, "alarm-raised", "", "alarm failed-over raised for s1, s2 and 9 others", false},
		{6002, "alarm-raised", "web", "alarm down on a raised", true},
		{6003, "alarm-raised", "web", "alarm down on b raised", true},
		{7000, "process-restarted", "web", "restarted", true},
		{7001, "process-restarted", "web", "restarted", true},
		{40_000, began, "web", "incident I-3 began: web failed on b.", true},
		{40_001, ended, "web", "incident I-3 ended", true},
		{50_000, "incident-began" + quorum, "a", "incident I-4 began", true}, // both were kept until the quorum returned
		{50_001, "incident-ended" + quorum, "a", "incident I-4 ended", true},
		{50_002, "incident-began" + quorum, "a", "incident I-5 began", true},
	} {
		all = append(all, state.Event{ID: uint64(i), At: e.at, Kind: e.kind, Object: e.object, Text: e.text})
		if e.listed {
			want = append(want, uint64(i))
		}
	}
	for _, e := range withoutRepetitions(all) {
		got = append(got, e.ID)
	}
	if !slices.Equal(got, want) {
		t.Errorf("got events %v, want %v", got, want)
	}
}
