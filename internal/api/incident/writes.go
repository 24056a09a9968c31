package incident

import (
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
)

// This file has the headlines for services that are running, but cannot write.

func (r *reading) fullVolumes() *api.Headline {
	if len(r.full) == 0 {
		return nil
	}
	h := &api.Headline{Level: api.LevelCrit, Cause: api.CauseAlarm, Object: r.full[0], Title: services(r.full) + " ran out of disk space."}
	for _, a := range r.Alarms {
		if a.Code == alarm.DiskFull.Code && a.Object == h.Object {
			h.Incident, h.Detail, h.Action = a.Incident, period(clip(a.Text)), instruction(a.Remedy)
		}
	}
	return h
}

func (r *reading) blockedCommits() *api.Headline {
	if len(r.blocked) == 0 {
		return nil
	}
	return &api.Headline{Level: api.LevelCrit, Cause: api.CauseDegraded, Object: r.blocked[0],
		Title:  services(r.blocked) + agree(r.blocked, " has", " have") + " no standby in sync.",
		Detail: "In mode strict, commits wait until a standby has caught up.", Action: "Run hanode status " + r.blocked[0] + " to see the state of each replica."}
}
