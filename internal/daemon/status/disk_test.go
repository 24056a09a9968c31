package status

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/claim"
	"github.com/hanode/hanode/internal/api"
)

func TestTheRemedyForASharedDiskDoesNotClaimThatNothingIsLost(t *testing.T) {
	o := &outage{service: "san", self: "a", loss: claim.Promotion{Spec: &cluster.ServiceSpec{Disks: make([]cluster.DiskSpec, 1)}, InSync: true}.Loss()}
	o.unblockWith("Power b off", api.OpFenceConfirm.Command(api.FenceRequest{Node: "b"}))
	if got := o.unblocking().Text; !strings.Contains(got, "not fsynced may be lost") {
		t.Error(got)
	}
}
