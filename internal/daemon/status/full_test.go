package status

import (
	"testing"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
)

func TestAServiceWithAFullVolumeIsNotProtected(t *testing.T) {
	st := &api.Status{Node: "b", Cluster: api.Cluster{Quorum: true},
		Alarms:    []api.Alarm{{Code: "disk-full", Object: "db", Member: "a", AckedBy: "root"}},
		Incidents: []api.Incident{{Title: "An earlier failover.", Affected: 1}}}
	for _, name := range []string{"db", "web"} {
		v := api.Service{Name: name, State: api.StateActive, Active: "a", StandbyState: "in-sync", Protection: api.Protected}
		addFullVolume(&v, st.Alarms)
		st.Services = append(st.Services, v)
	}
	if db := st.Service("db"); reached(db, api.WaitProtected) || !reached(db, api.WaitInSync) {
		t.Errorf("db must be in sync but not protected: %s %v", db.Protection, db.ProtectionReasons)
	}
	const want = "db ran out of disk space. db is running, but writes are failing. web is serving clients."
	if h := incident.Headline(st); h.Line() != want || h.Level != api.LevelCrit {
		t.Errorf("the headline is %q, level %s", h.Line(), h.Level)
	}
}

func TestAServiceAtItsFailoverLimitCanBeInSync(t *testing.T) {
	for standby, want := range map[string]bool{"in-sync": true, "down": false} {
		db := &api.Service{State: api.StateActive, Protection: api.Degraded, ProtectionReasons: []string{api.ReasonHeld}, StandbyState: standby}
		if reached(db, api.WaitInSync) != want || reached(db, api.WaitProtected) {
			t.Errorf("standby %s: want in sync = %t, and not protected", standby, want)
		}
	}
}
