package status

import (
	"strings"
	"testing"
)

func TestTheRemedyForASharedDiskDoesNotClaimThatNothingIsLost(t *testing.T) {
	o := &outage{service: "san", self: "a", hasDisk: true}
	o.unblockWith("Power b off", "fence", "confirm", "b")
	if got := o.unblocking().Text; !strings.Contains(got, "not fsynced may be lost") {
		t.Error(got)
	}
}
