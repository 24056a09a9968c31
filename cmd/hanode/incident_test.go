package main

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

func TestTheStatusOfAServiceOmitsTheEndedIncidentsOfOthers(t *testing.T) {
	s := &api.Status{Services: []api.Service{{Name: "db"}, {Name: "web"}}}
	for _, v := range s.Services {
		s.Incidents = append(s.Incidents, api.Incident{ID: v.Name, Cause: api.CauseNode, Ended: api.At(time.Now()), Affected: 1, Unserved: []api.Unserved{{Service: v.Name}}})
	}
	if err := narrow(s, "db"); err != nil || len(s.Incidents) != 1 || s.Incidents[0].ID != "db" {
		t.Errorf("got %+v, %v", s.Incidents, err)
	}
}

func TestAnIncidentStatesALongLossOnce(t *testing.T) {
	const lost = "unknown, because hanode stores no data for this service"
	var out strings.Builder
	ui.Incident(&out, &api.Incident{Lost: "Data lost: " + lost + ".", Services: []api.IncidentService{{Name: "web", To: "b", Lost: lost}}}, false, ui.Options{})
	if strings.Count(out.String(), "stores") != 1 {
		t.Error(out.String())
	}
}
