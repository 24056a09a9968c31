package node

import (
	"context"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/netid/name"
)

func TestNamesAreKeptOnlyWhileTheServiceIsServed(t *testing.T) {
	withMember(t, func(r *rig, _ *Node) {
		// Without its key file, a record fails before it contacts a server.
		s := r.host(cluster.ServiceSpec{Name: "db", DNS: []cluster.DNSSpec{{Name: "db.example", Key: r.TempDir() + "/key"}}})
		r.equal("names on a standby", namesOf(s), "[]")
		r.activate(s)
		r.contains(namesOf(s), "db.example", "Done:false", "cannot read the key file")
		pass(2 * nameGrace)
		r.wantAlarm(alarm.DNSLate, "db/db.example", "copy the key file")
		r.do(decide.Close{Service: s.No, Epoch: 1})
		r.equal("names after the tenure", namesOf(s), "[]")
		r.wantNoAlarm(alarm.DNSLate)
	})
}

func TestNamesRecordTheirFirstLastingFailureAndTheirFirstSuccess(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		s, failed := r.host(cluster.ServiceSpec{Name: "db"}), name.State{Problem: &name.Problem{What: "refused"}}
		n.keepName(n.ctx, s, "db.example", func(_ context.Context, report func(name.State)) {
			failForLong := func(severity string) {
				report(failed)
				pass(nameGrace - 1)
				report(failed)
				r.wantNoAlarm(alarm.DNSLate)
				pass(1)
				report(failed)
				r.wantAlarm(alarm.DNSLate, severity, "refused")
			}
			failForLong(alarm.Crit)
			r.contains(r.takeSteps(), "may not resolve")
			report(name.State{Since: time.Now()})
			r.contains(r.takeSteps(), "has resolved")
			failForLong(alarm.Warn)
			r.equal("further steps", r.takeSteps(), "[]")
		})
	})
}
