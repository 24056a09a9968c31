package main

import (
	"slices"
	"strings"

	"github.com/hanode/hanode/internal/admin/ssh"
	"github.com/hanode/hanode/internal/api"
)

// unready returns why an upgrade must not restart any member now, and the remedy. It is the zero value if the upgrade can continue.
func unready(st *api.Status, skipVerify bool) ssh.Trouble {
	if !st.Cluster.Quorum {
		return ssh.Trouble{Text: "the cluster has no quorum", Do: "hanode status"}
	}
	voters := 0
	for _, m := range st.Members {
		if m.Vote {
			voters++
		}
	}
	for _, m := range st.Members {
		switch {
		case m.State == api.MemberUp, m.State == api.MemberDrained:
		case m.State == api.MemberJoining && voters >= 3: // an older daemon says so of a fourth member, which gets no vote
		case m.State == api.MemberSilent:
			return ssh.Trouble{Text: m.Name + " is unreachable", Do: "bring the member back online, or remove it: hanode member remove " + m.Name}
		default:
			return ssh.Trouble{Text: m.Name + " is " + m.State, Do: "bring the member back online, or remove it: hanode member remove " + m.Name}
		}
	}
	for _, s := range st.Services {
		if s.State == api.StateStopped || s.State == api.StateAway || s.ProtectionWithinSite() == api.Protected {
			continue
		}
		standbyReady := s.StandbyState == "ready" || s.StandbyState == "in-sync"
		why, reasons := s.State, s.ReasonsWithinSite()
		harmless := func(r string) bool { // each move verifies its target
			if r == api.ReasonHeld { // the limit only delays the move of a failed program, unless an older version enforces it
				return s.Outlook == api.OutlookFailover
			}
			return r == api.ReasonDiskFull || r == api.ReasonVerifyPending || r == api.ReasonCheckNotRun || skipVerify && slices.Contains(api.StandbyDoubts, r)
		}
		if slices.ContainsFunc(reasons, harmless) {
			if reasons = slices.DeleteFunc(reasons, harmless); len(reasons) == 0 && s.State == api.StateActive && standbyReady {
				continue
			}
		}
		if len(reasons) > 0 && s.State != api.StateFailed {
			why = strings.Join(reasons, ", ")
		}
		if s.State == api.StateActive && why == api.ReasonApprovalNeeded {
			continue // a planned move asks nobody
		}
		if s.State == api.StateActive && standbyReady &&
			(why == api.ReasonFenceUnverified || why == api.ReasonApprovalNeeded+", "+api.ReasonFenceUnverified) {
			continue // a planned move stops the service gracefully, and a node without cgroup v2 must remain upgradable
		}
		if why == api.ReasonOneVote && len(s.Nodes) > 1 {
			return ssh.Trouble{Text: "the cluster has fewer than three voters, so it has no quorum while one restarts",
				Do: "upgrade manually, the voting node first: move its services away, install the new version, and restart hanode"}
		}
		stop := "stop it during the upgrade: hanode service stop " + s.Name
		drained := slices.IndexFunc(st.Members, func(m api.Member) bool {
			return m.State == api.MemberDrained && slices.Contains(s.Nodes, m.Name)
		})
		do := "hanode explain " + s.Name
		switch {
		case why == api.ReasonVerifyFailed:
			do = "fix what hanode verify reports and run it again, or add --skip-verify"
		case why == api.ReasonHeld:
			why, do = "it has reached its failover limit", "run hanode service clear "+s.Name+". If it keeps failing, "+stop
		case len(s.Nodes) == 1:
			do = "add a second node to the service, or " + stop
		case drained >= 0 && slices.Contains(reasons, api.ReasonNoStandby):
			why, do = st.Members[drained].Name+" is drained", "hanode member undrain "+st.Members[drained].Name
		case s.State != api.StateActive:
			do = "repair it (see " + do + "), or " + stop
		}
		return ssh.Trouble{Text: s.Name + " would not survive the restart of a member: " + why, Do: do}
	}
	return ssh.Trouble{}
}
