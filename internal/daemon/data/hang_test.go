package data

import (
	"testing"

	"github.com/hanode/hanode/failover/decide"
)

// The core needs these reports to keep a service in place when the disks of both nodes hang.
func TestTheCoreLearnsWhetherADiskHangsOrHasFailed(t *testing.T) {
	withRig(t, func(r *rig) {
		r.launched.Events.Stalled(true)
		r.equal("report of a stall", lastEvent[decide.DiskStalled](r), decide.DiskStalled{Service: 1, Stalled: true})
		r.restart()
		r.equal("report after a restart", lastEvent[decide.DiskStalled](r), decide.DiskStalled{Service: 1})

		r.must(r.lead())
		r.launched.Events.Hung("no response")
		r.equal("Hung after a hang", lastEvent[decide.DiskFailed](r).Hung, true)
		r.launched.Events.Failed("input/output error")
		r.equal("Hung after an error", lastEvent[decide.DiskFailed](r).Hung, false)
	})
}
