package verification

import (
	"slices"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/verify"
)

func TestANodeOutsideAServiceGetsTheSameResults(t *testing.T) {
	sp := &cluster.Spec{Services: []cluster.ServiceSpec{{Name: "db", Nodes: []string{"a", "b"},
		Volumes: []cluster.VolumeSpec{{Name: "data"}}, Processes: []cluster.ProcessSpec{{Name: "app"}}}}}
	st := &api.Status{Node: "d", Services: []api.Service{{Name: "db", State: api.StateActive, Active: "a", InSync: []string{"a", "b"}}}}
	active := &api.Status{Node: "a", Services: []api.Service{{Name: "db",
		Processes: []api.Process{{Name: "app", Restarts: 3}}, Checks: []api.Check{{Name: "port", State: "failing", From: "a"}}}}}
	completeStatus(st, map[string]*api.Status{"a": active})

	checks := verify.Evaluate(&verify.Facts{Spec: sp, Status: st}).Checks
	for id, want := range map[string]string{"volume.in-sync": api.VerifyOK, "service.restarts": api.VerifyWarn, "service.checks-succeed": api.VerifyWarn} {
		if got := checks[slices.IndexFunc(checks, func(c api.VerifyCheck) bool { return c.ID == id })]; got.State != want {
			t.Errorf("%s: got %+v, want %s", id, got, want)
		}
	}
}
