package status

import (
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/remedy"
	"github.com/hanode/hanode/internal/api"
)

// addFailedCheck degrades an active service that has a failed check on which hanode does not act.
func addFailedCheck(v *api.Service, alarms []api.Alarm) {
	failed := func(a api.Alarm) bool {
		return a.Code == alarm.CheckFailed.Code && strings.HasPrefix(a.Object, v.Name+"/")
	}
	if v.State == api.StateActive && v.Protection != api.Down && slices.ContainsFunc(alarms, failed) {
		v.Protection, v.ProtectionReasons = api.Degraded, append(v.ProtectionReasons, api.ReasonCheckFailed)
		// On the active node, it is a ping that no standby passes either, or a changed check that counts from the next start.
		if slices.ContainsFunc(alarms, func(a api.Alarm) bool { return failed(a) && a.Member == v.Active }) {
			doubtFailover(v, "fail")
		}
	}
}

// addChecksNotRun degrades an active service if none of its unpaused checks can run, because a failure would go unnoticed.
// A ping of another host says nothing about the service.
func addChecksNotRun(v *api.Service, alarms []api.Alarm, st *state.State, now time.Time) {
	s, spec := st.ServiceByName(v.Name), st.Compiled().Service(v.Name)
	if v.State != api.StateActive || v.Protection == api.Down || s == nil || spec == nil {
		return
	}
	notRun := false
	for _, k := range spec.Checks {
		paused := slices.ContainsFunc(s.Paused, func(p state.CheckPause) bool { return p.Check == k.Name && p.Until > now.UnixMilli() })
		if paused || !slices.Contains(k.From, "active") || remedy.TestsNetwork(spec, &k) {
			continue
		}
		if notRun = slices.ContainsFunc(alarms, func(a api.Alarm) bool {
			return a.Code == alarm.CheckNotRun.Code && a.Object == v.Name+"/"+k.Name && (a.Member == v.Active || slices.Contains(v.ServedBy, a.Member))
		}); !notRun {
			return
		}
	}
	if notRun {
		v.Protection, v.ProtectionReasons = api.Degraded, append(slices.Clip(v.ProtectionReasons), api.ReasonCheckNotRun)
	}
}
