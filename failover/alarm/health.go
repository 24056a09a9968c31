package alarm

// Alarms about the health of a member.
var (
	SlowLog = declare(Kind{Code: "slow-log", Severity: Warn, Ends: WithMember,
		Text:    "Raft log writes on {object} take {time} (p99), and the limit is {good}",
		Remedy:  "move the state directory of {object} to a dedicated or faster disk",
		Section: HealthSection,
		Meaning: "Writes to the Raft log take more than 10 ms (99th percentile).",
		Action:  "Move the state directory to a dedicated or faster disk.",
		Clears:  "When writes take less than 5 ms"})

	DiskSpace = declare(Kind{Code: "disk-space", Severity: Warn, Worst: Crit, Ends: WithMember,
		Text:    "the state directory of {object} has only {free} MiB ({percent} %) of disk space left",
		Remedy:  "free up disk space on {object}",
		Section: HealthSection,
		Meaning: "The file system of the state directory has less than 10 % and less than 1 GiB free. The alarm is " +
			"critical below 128 MiB.",
		Action: "Free up disk space."})

	Clock = declare(Kind{Code: "clock", Severity: Warn, Ends: WithMember,
		Text: "the clock of {object} differs from the clock of {node} by {offset}",
		Remedy: "check time synchronization (chrony, systemd-timesyncd) on both. Leases do not depend on the clock, " +
			"but logs and certificates do",
		Section: HealthSection,
		Meaning: "The clocks of two members differ by more than 500 ms. Leases do not depend on these clocks.",
		Action:  "Check time synchronization on both members.",
		Clears:  "When the difference is below 250 ms"})

	ProfileNotKept = declare(Kind{Code: "profile-not-kept", Severity: Warn, Ends: WithMember,
		Text:    "the requirements of timing profile {profile} are not met: {why}",
		Remedy:  "fix the cause on {object}, or choose a slower profile",
		Section: HealthSection,
		Meaning: "A member's timers or heartbeats are too late for the current timing profile, or a feature that the " +
			"profile requires is missing.",
		Action: "Fix the cause given in the alarm, or set a slower `profile` in the spec."})

	Unwell = declare(Kind{Code: "unwell", Severity: Warn, Ends: WithMember,
		Text:    "{object} reports a problem: {note}",
		Remedy:  "run hanode status on {object}",
		Section: HealthSection,
		Meaning: "A member reports that it is unhealthy.",
		Action:  "Run `hanode status` on that member."})

	OldDaemon = declare(Kind{Code: "old-daemon", Severity: Info, Ends: WithMember,
		Text: "the daemon on {object} is still running old code, because its executable was replaced after it " +
			"started",
		Remedy: "see hanode upgrade status for the restart sequence; when {object} is next, run systemctl restart " +
			"{unit} there",
		Section: HealthSection,
		Meaning: "A member's executable was replaced, but its daemon has not been restarted.",
		Action:  "Follow `hanode upgrade status`.",
		Clears:  "When the daemon has been restarted"})

	ConnectionFailed = declare(Kind{Code: "connection-failed", Severity: Warn,
		Text: "heartbeats arrive, but new TCP connections fail {directions}, so a failover may be impossible",
		Remedy: "allow that TCP port in both directions in all firewalls, and check the MTU of the path; the log of the " +
			"connecting member has the error",
		Section: HealthSection,
		Meaning: "Two members exchange heartbeats over UDP, but one cannot open a TCP or TLS connection to the other. " +
			"[A failover needs](../concepts/protection.md) such connections.",
		Action: "Allow the cluster's TCP port in both directions, and check the MTU of the path."})

	CannotVote = declare(Kind{Code: "cannot-vote", Severity: Warn, Ends: WithMember,
		Text:    "{object} cannot write to its Raft log, so it cannot vote for a failover",
		Remedy:  "check the disk that holds the state directory on {object}",
		Section: HealthSection,
		Meaning: "Writes to a voter's Raft log have been stalled for 3 s, or its daemon has exited because a write failed.",
		Action:  "Check the disk that holds the state directory on that member."})

	VerifyFailed = declare(Kind{Code: "verify-failed", Severity: Warn,
		Text:    "a verification found a problem with {subject}: {what}",
		Remedy:  "{remedy}; then run hanode verify",
		Section: HealthSection,
		Meaning: "A [scheduled verification](../guides/testing-failover.md#scheduled-runs) found a failure, or any other one " +
			"found a failure that may prevent a start on a standby. The object names the check, the service and the member.",
		Action: "Follow the remedy in the alarm. To accept the finding, add the check to `verify_ignore`.",
		Clears: "When a later verification no longer finds the failure"})

	CertExpires = declare(Kind{Code: "cert-expires", Severity: Info, Worst: Crit, Ends: WithMember,
		Text: "the certificate of {object} {state}",
		Remedy: "make sure that {object} is running and can reach a node, which triggers the renewal; check " +
			"hanode cert status and the log on {object}",
		Section: HealthSection,
		Meaning: "A member's certificate was not renewed in time. The severity is `info` with less than 29 days left, " +
			"`warn` with less than 7 days, and `crit` on the last day.",
		Action: "See [Certificates](../guides/access-control.md#certificates).",
		Clears: "When the certificate is renewed"})
)
