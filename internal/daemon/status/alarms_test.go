package status

import (
	"slices"
	"testing"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
)

func TestAnAlarmOfAnotherNodeNamesThatNode(t *testing.T) {
	statusOf := func(node string) *api.Status {
		return &api.Status{Alarms: []api.Alarm{
			{Code: alarm.Volume.Code, Object: "db", Member: node, Text: "this node cannot read db", Remedy: "check this node's disk, and rejoin this member"},
			{Code: alarm.Down.Code, Object: "db", Member: node, Text: "db failed on c: this node is full", Remedy: "start it"},
		}}
	}
	st := statusOf("b")
	alarmsOf(st, "a", statusOf("a"))
	var got []string
	for _, a := range st.Alarms {
		got = append(got, a.Text+": "+a.Remedy)
	}
	want := []string{
		"this node cannot read db: check this node's disk, and rejoin this member",
		"db failed on c: this node is full: start it",
		"node a cannot read db: check node a's disk, and rejoin member a",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
