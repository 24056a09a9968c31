package incident

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

func TestAnAcknowledgmentCoversMergedRecordsWithAnotherCause(t *testing.T) {
	merged := &api.Incident{ID: "first", Aliases: []string{"late"}, Cause: api.CauseNode, Object: "b", Began: api.At(start)}
	now := start.Add(time.Minute)
	for id, want := range map[string]bool{"late": true, "other": false} {
		r := &record{ID: id, Cause: api.CauseService, Object: "a", lifetime: lifetime{Began: start}, evidence: evidence{Confirmed: true}}
		if got := r.findAck([]Ack{{Code: AckCode, Object: AckObject(merged, now), At: now}}) != nil; got != want {
			t.Errorf("%s: acknowledged is %v", id, got)
		}
	}
}

func TestRecordsWithOneIDAreMergedWithEachOther(t *testing.T) {
	record := func(id, node string, began time.Duration, affected int) api.Incident {
		return api.Incident{ID: id, Cause: api.CauseService, Object: "b", Affected: affected, RecordedBy: []string{node},
			Began: api.At(start.Add(began)), Ended: api.At(start.Add(began + time.Second))}
	}
	for _, affected := range []int{1, 2, 3} { // this decides which record is merged first
		a := []api.Incident{record("first", "a", 0, 2)}
		c := []api.Incident{record("second", "c", 2*time.Second, affected), record("first", "c", 0, 2)}
		for _, merged := range [][]api.Incident{Merge(a, c), Merge(c, a)} {
			var got []string
			for _, in := range merged {
				got = append(got, in.ID+" by "+strings.Join(in.RecordedBy, " "))
			}
			equal(t, "incidents", strings.Join(got, ", "), "second by c, first by a c")
		}
	}
}

func TestTheReturnOfTheOldNodeDoesNotHideTheLossOfAForcedFailover(t *testing.T) {
	const lost = "Data lost: writes that only a has."
	seen := api.Incident{ID: "seen", Cause: api.CauseNode, Object: "b", RecordedBy: []string{"a"}, Began: api.At(start)}
	own := api.Incident{ID: "own", Cause: api.CauseQuorum, Object: "b", RecordedBy: []string{"b"}, Began: api.At(start), Affected: 2, Lost: lost}
	if merged := Merge([]api.Incident{seen}, []api.Incident{own}); !slices.ContainsFunc(merged, func(in api.Incident) bool { return in.ID == "own" && in.Lost == lost }) {
		t.Errorf("the loss is missing from %+v", merged)
	}
	seen.Affected, seen.Lost = 2, lost
	equal(t, "incidents if both nodes saw the failover", len(Merge([]api.Incident{seen}, []api.Incident{own})), 1)
}
