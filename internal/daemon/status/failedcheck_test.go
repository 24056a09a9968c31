package status

import (
	"testing"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
)

func TestAPingIsNoEvidenceThatClientsAreServed(t *testing.T) {
	r := newRig(t)
	r.spec(`check "port" { tcp = "127.0.0.1:80" }`, `check "gateway" { ping = "192.0.2.1" }`)
	v := &api.Service{Name: "db", State: api.StateActive, Active: "a"}
	addChecksNotRun(v, []api.Alarm{{Code: alarm.CheckNotRun.Code, Object: "db/port", Member: "a"}}, r.State(), time.Now())
	if v.Protection != api.Degraded {
		t.Errorf("the protection is %q, want degraded", v.Protection)
	}
}
