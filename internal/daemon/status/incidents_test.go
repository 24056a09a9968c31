package status

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
)

func TestADrainAndItsEndNameTheMember(t *testing.T) {
	log := new(state.State)
	log.Events = []state.Event{{ID: 1, Kind: "drained", Object: "a"}, {ID: 2, Kind: "undrained", Object: "a"}}
	ops := operationsAfter(log, 0, time.UnixMilli(0))
	if len(ops) != 2 || ops[0].Member != "a" || ops[1].Member != "a" || !ops[0].Disruptive || ops[1].Disruptive {
		t.Errorf("got %+v, want a disruptive and a harmless operation on a", ops)
	}
}

func TestARewindIsAPossibleCauseOfAFailure(t *testing.T) {
	log := new(state.State)
	log.Events = []state.Event{{ID: 1, Kind: "rewind-requested", Object: "db"}, {ID: 2, Kind: "check-pause", Object: "db"}}
	if ops := operationsAfter(log, 0, time.UnixMilli(0)); len(ops) != 2 || !ops[0].Disruptive || ops[1].Disruptive {
		t.Errorf("got %+v, want a disruptive and a harmless operation", ops)
	}
}

func TestTheStatusListsAnIncidentOfOtherNodesOnce(t *testing.T) {
	recordedBy := func(node string) *api.Status {
		in := api.Incident{ID: "i1", Object: "d", Began: api.At(time.Unix(1000, 0)), RecordedBy: []string{node}}
		return &api.Status{Incidents: []api.Incident{in}}
	}
	st := &api.Status{Node: "a"}
	new(Reporter).addIncidents(st, nil, map[string]*api.Status{"b": recordedBy("b"), "c": recordedBy("c")})
	if len(st.Incidents) != 1 || st.Incidents[0].ID != "i1" || len(st.Incidents[0].RecordedBy) != 2 {
		t.Errorf("got %+v, want i1 as recorded by b and c", st.Incidents)
	}
	if st.Headline == nil {
		t.Error("the status has no headline")
	}
}
