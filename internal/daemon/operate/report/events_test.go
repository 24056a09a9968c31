package report

import (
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
