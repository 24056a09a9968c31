package api

// ReasonCheckFailed is the reason for which a service is not protected if a check fails without causing a restart or a move.
const ReasonCheckFailed = "check-failed"

// ReasonCheckNotRun is the reason for which a service is not protected if none of its checks can run on the active node.
const ReasonCheckNotRun = "check-not-run"

// These reasons describe a standby that reports itself as ready.
const (
	ReasonStartFailed = "start-failed" // the service failed there at its last start or in a drill
	ReasonCheckPaused = "check-paused" // one of its checks is paused
)

// StandbyDoubts are the reasons that concern the start on a standby, and not its replica.
var StandbyDoubts = []string{ReasonVerifyFailed, ReasonVerifyPending, ReasonStartFailed, ReasonCheckPaused}

// HasAsyncStandby reports whether the standby receives the writes, but never counts as in sync because of the mode async.
func (s *Service) HasAsyncStandby() bool {
	if s.StandbyState == "behind" && len(s.Volumes) > 0 {
		for _, c := range s.Volumes[0].Copies {
			if c.Member == s.Standby {
				return c.Async
			}
		}
	}
	return false
}
