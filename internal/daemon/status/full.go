package status

import (
	"slices"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
)

// addFullVolume degrades a running service whose writes fail for lack of space. Acknowledging the alarm does not change that.
func addFullVolume(v *api.Service, alarms []api.Alarm) {
	full := slices.ContainsFunc(alarms, func(a api.Alarm) bool {
		return a.Code == alarm.DiskFull.Code && a.Object == v.Name && a.Member == v.Active
	})
	if full && v.Protection != api.Down {
		v.Protection, v.ProtectionReasons = api.Degraded, append([]string{api.ReasonDiskFull}, v.ProtectionReasons...)
	}
}
