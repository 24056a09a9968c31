package status

import (
	"slices"
	"strings"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
)

// addFailedCheck degrades an active service that has a failed check on which hanode does not act.
func addFailedCheck(v *api.Service, alarms []api.Alarm) {
	if v.State == api.StateActive && v.Protection != api.Down && slices.ContainsFunc(alarms, func(a api.Alarm) bool {
		return a.Code == alarm.CheckFailed.Code && strings.HasPrefix(a.Object, v.Name+"/")
	}) {
		v.Protection, v.ProtectionReasons = api.Degraded, append(v.ProtectionReasons, api.ReasonCheckFailed)
	}
}
