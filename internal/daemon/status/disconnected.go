package status

import (
	"slices"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
)

// addDisconnectedActive explains why no standby can connect after a disconnected replica was promoted.
func addDisconnectedActive(v *api.Service, alarms []api.Alarm) {
	if !slices.ContainsFunc(alarms, func(a api.Alarm) bool {
		return a.Code == alarm.Disconnected.Code && a.Object == v.Name && a.Member == v.Active
	}) {
		return
	}
	for _, volume := range v.Volumes {
		for i := range volume.Copies {
			if c := &volume.Copies[i]; c.State == "away" {
				c.Why = "not replicating, because an operator disconnected " + v.Active
			}
		}
	}
}
