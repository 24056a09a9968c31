package status

import (
	"slices"
	"strings"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
)

// addVerifyFailures degrades each running service whose standby has failed a check, or whose failover needs a member that could
// not take part. It changes no decision: a failover is still attempted, because the cause may have been fixed since.
func addVerifyFailures(st *api.Status, failures []api.VerifyFinding) {
	for i := range st.Services {
		v := &st.Services[i]
		if v.Protection == api.Down || v.Active == "" || v.Standby == "" {
			continue
		}
		degrade := func(reason string) {
			doubtFailover(v, "fail")
			v.Protection, v.ProtectionReasons = api.Degraded, append(v.ProtectionReasons, reason)
		}
		if quorumAtRisk(st, v) {
			degrade(api.ReasonQuorumAtRisk)
		}
		if slices.ContainsFunc(failures, func(f api.VerifyFinding) bool { return f.Service == v.Name && f.Member == v.Standby }) {
			degrade(api.ReasonVerifyFailed)
			v.ProtectionReasons = slices.DeleteFunc(v.ProtectionReasons, func(r string) bool { return r == api.ReasonVerifyPending })
		}
	}
}

// quorumAtRisk reports whether a voter cannot vote, or two members that a failover of the service involves cannot connect.
// Acknowledging the alarm does not change that.
func quorumAtRisk(st *api.Status, v *api.Service) bool {
	involved := func(name string) bool {
		m := st.Member(name)
		return name == v.Active || name == v.Standby || m != nil && m.Vote
	}
	return slices.ContainsFunc(st.Alarms, func(a api.Alarm) bool {
		if a.Code != alarm.ConnectionFailed.Code {
			return a.Code == alarm.CannotVote.Code
		}
		one, other, _ := strings.Cut(a.Object, "/")
		return involved(one) && involved(other)
	})
}
