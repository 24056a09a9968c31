package api

// ReasonCheckFailed is the reason for which a service is not protected if a check fails without causing a restart or a move.
const ReasonCheckFailed = "check-failed"
