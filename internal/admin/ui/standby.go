package ui

import (
	"slices"

	"github.com/hanode/hanode/internal/api"
)

// StandbyState is the state of a service's standby as screens show it. It is empty if there is nothing to add to the
// standby's name. JSON keeps the released values.
func StandbyState(s *api.Status, v *api.Service) string {
	ready := v.StandbyState == "ready" || v.StandbyState == "in-sync"
	switch m := s.Member(v.Standby); {
	case ready && slices.Contains(v.ProtectionReasons, api.ReasonVerifyFailed):
		return api.ReasonVerifyFailed
	case ready && slices.Contains(v.ProtectionReasons, api.ReasonStartFailed):
		return api.ReasonStartFailed
	case v.StandbyState == "in-sync" || v.State == api.StateStopped:
		return ""
	case m != nil && (m.State == api.MemberDrained || m.State == api.MemberDraining):
		return api.MemberDrained
	case len(v.Volumes) > 0 && slices.ContainsFunc(v.Volumes[0].Copies, func(c api.Copy) bool { return c.Held && c.Member == v.Standby }):
		return ReplicaHeld
	case slices.ContainsFunc(s.Alarms, func(a api.Alarm) bool { return a.Code == "disk-failed" && a.Object == v.Name && a.Member == v.Standby }):
		return "failed"
	case v.StandbyState == "away":
		return ReplicaState(v.StandbyState)
	case v.HasAsyncStandby():
		return "async"
	case v.StandbyState != "all" && v.StandbyState != "down":
		return v.StandbyState
	case m != nil && m.State == api.MemberSilent:
		return MemberState(m.State)
	case v.StandbyState == "all" && slices.Contains(v.ProtectionReasons, api.ReasonWitnessLost):
		return ReplicaState(v.StandbyState)
	}
	return "not ready"
}
