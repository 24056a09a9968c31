package alarm

// Alarms about a service.
var (
	Down = declare(Kind{Code: "down", Severity: Crit, Ends: WithService, Part: Outage,
		Text:    "{what}",
		Remedy:  "{orders}",
		Section: ServiceSection,
		Meaning: "No node is serving the service, or it is not running on its active node because its program keeps " +
			"exiting, is hung, or was not ready within `start_timeout`. The alarm includes the last line of the program's " +
			"output. " +
			"It is also raised for a service that is still starting after 10 s without serving clients, or after " +
			"30 s if an operator moved or restarted it.",
		Action: "Run the command in the alarm for details. See " +
			"[A service fails to start](../troubleshooting/service-failures.md#a-service-fails-to-start).",
		Clears: "When the service is running again"})

	Unreachable = declare(Kind{Code: "unreachable", Severity: Crit, Ends: WithService, Part: Outage,
		Text: "clients cannot reach {object} on {node}: {why}",
		Remedy: "check the cable, the switch and the interface; if the node has moved to another network, change the " +
			"VIP in the spec",
		Section: ServiceSection,
		Meaning: "On the active node, the interface of a virtual IP has no carrier, is down or is missing. The " +
			"service moves if another node is ready.",
		Action: "Check the cable, switch and interface. If the node has moved to another network, change the virtual " +
			"IP in the spec."})

	NotReady = declare(Kind{Code: "not-ready", Severity: Warn, Ends: WithService,
		Text:    "{node} is not ready to run {object}: {why}",
		Remedy:  "fix the cause on {node}; hanode checks again automatically",
		Section: ServiceSection,
		Meaning: "A node would be unable to take over the service. A program, user, directory, kernel setting or the " +
			"network of a virtual IP is missing, another program uses its port, or the disk of a volume is full, " +
			"read-only or not mounted.",
		Action: "Fix the cause on that node. hanode checks again automatically."})

	Excluded = declare(Kind{Code: "excluded", Severity: Warn, Ends: WithService, Part: Consequence,
		Text:    "{object} is stopped on {node} because {why}",
		Remedy:  "restore the network between the nodes; {object} then starts again automatically",
		Section: ServiceSection,
		Meaning: "A service with `on_partition = \"stop\"` is stopped on this node, because the node is isolated or " +
			"the other side of a network partition was kept.",
		Action: "Restore the network. If the other side is permanently lost, see " +
			"[Active/active services](../guides/other-replication.md#what-is-guaranteed).",
		Clears: "When the node reaches the kept side again"})

	Held = declare(Kind{Code: "held", Severity: Crit, Ends: WithService, Part: Outage,
		Text:    "{object} is held: {why}",
		Remedy:  "find out why the service keeps failing, then run hanode service clear {object}",
		Section: ServiceSection,
		Meaning: "A leader that runs an earlier release has held the service at its failover limit.",
		Action:  "See [Failover limit reached](../troubleshooting/service-failures.md#failover-limit-reached).",
		Clears:  "After `hanode service clear`"})

	FailedOver = declare(Kind{Code: "failed-over", Severity: Warn, Ends: WithService, Part: Outage,
		Text:    "{object} failed over automatically from {from} to {to}: {sentence}",
		Remedy:  "review hanode explain {decision}, then run hanode alarm ack failed-over",
		Section: ServiceSection,
		Meaning: "The service was moved to another node because of a fault. A drain, a failback or a graceful stop of " +
			"the daemon does not raise this alarm.",
		Action: "Review `hanode explain`, then run `hanode alarm ack failed-over`.",
		Clears: "When it is acknowledged"})

	SwitchoverMissed = declare(Kind{Code: "switchover-missed", Severity: Warn, Ends: WithService,
		Text: "the switchover of {object} to {node} scheduled for {time} did not take place: {why}",
		Remedy: "run hanode switchover {object} now, or reschedule it; to clear this alarm, run " +
			"hanode switchover {object} --cancel",
		Section: ServiceSection,
		Meaning: "A [scheduled switchover](../guides/maintenance.md#scheduling-a-switchover) did not take place.",
		Action:  "Run the switchover now, or reschedule it.",
		Clears:  "After `hanode switchover SERVICE --cancel`, or when it is rescheduled"})

	HookFailed = declare(Kind{Code: "hook-failed", Severity: Warn, Ends: WithService,
		Text:    "{error} (on {node})",
		Remedy:  "fix the hook's program, then run hanode alarm ack hook-failed",
		Section: ServiceSection,
		Meaning: "A hook failed or timed out.",
		Action:  "See [Hooks](../guides/changing-the-spec.md#timeouts-and-failures)."})

	DNSLate = declare(Kind{Code: "dns-late", Severity: Warn, Worst: Crit, Ends: WithService,
		Text:    "{state}",
		Remedy:  "{remedy}; hanode retries every 5 s",
		Section: ServiceSection,
		Meaning: "hanode cannot confirm that a name server returns the addresses of the site that runs the service.",
		Action:  "See [A DNS name](../guides/dns-and-routing.md#a-dns-name)."})

	Gate = declare(Kind{Code: "gate", Severity: Crit, Ends: WithService,
		Text:    "cannot update the lease deadline in the kernel packet gate: {error}",
		Remedy:  "restart hanode on this node",
		Section: ServiceSection,
		Meaning: "The kernel did not accept a new lease deadline. The packet gate blocks traffic automatically at the " +
			"previous deadline.",
		Action: "Run `systemctl restart hanode` on that node. Look for a program that flushes nftables or detaches " +
			"eBPF programs."})

	NotShut = declare(Kind{Code: "not-shut", Severity: Crit, Ends: WithService,
		Text:    "cannot confirm that the service was fenced: {error}",
		Remedy:  "check the service's processes on this node; the lease will expire automatically",
		Section: ServiceSection,
		Meaning: "When the node gave up the service, a process could not be frozen or killed, or the packet gate did " +
			"not block traffic. The lease was left to expire instead of being released.",
		Action: "Check that node's log, and look for processes in state D. Reboot the node if they remain."})
	NotLowered = variant(NotShut,
		"cannot shorten the lease deadline in a gate: {error}",
		"check the log on this node; automatic failover will be possible again in {time}")

	NoGuard = declare(Kind{Code: "no-guard", Severity: Warn, Stays: true, Ends: WithService,
		Text: "the guard cannot freeze or kill the processes of {object}, because cgroup v2 is not available on " +
			"this node",
		Remedy:  "mount cgroup2, or set Delegate=memory pids in hanode.service",
		Section: ServiceSection,
		Meaning: "The node has no cgroup v2, so the processes of the service are not killed at the lease deadline if " +
			"the daemon hangs. The packet gate still works. A service with processes is not PROTECTED.",
		Action: "Mount cgroup2, and set `Delegate=memory pids` in the unit."})

	FenceUnverified = declare(Kind{Code: "fence-unverified", Severity: Crit, Ends: WithService,
		Text:    "{node} may be unable to fence {object}, so it could run on two nodes after a failover: {why}",
		Remedy:  "fix the cause on {node}; see docs/concepts/fencing.md",
		Section: ServiceSection,
		Meaning: "A node may be unable to fence the service, so it could run on two nodes after a failover. The " +
			"service is not PROTECTED.",
		Action: "Follow the remedy in the alarm. See [Fencing](../concepts/fencing.md)."})

	Processes = declare(Kind{Code: "processes", Severity: Crit, Ends: WithService,
		Text:    "{error}",
		Remedy:  "check the service's processes on this node",
		Section: ServiceSection,
		Meaning: "Process supervision for the service failed on this node.",
		Action:  "Check the log on that node, then run `systemctl restart hanode`."})

	OldCode = declare(Kind{Code: "old-code", Severity: Info, Ends: WithService,
		Text:    "{object} is still running old code on {node}, because {file} was replaced after it started",
		Remedy:  "{command}",
		Section: ServiceSection,
		Meaning: "A process of the service is still running an executable or library that has been replaced.",
		Action:  "Run the command in the alarm. See [Package upgrades](../guides/systemd.md#package-upgrades)."})

	Checks = declare(Kind{Code: "checks", Severity: Warn, Ends: WithService,
		Text:    "cannot run the checks: {error}",
		Remedy:  "fix the checks in the spec",
		Section: ServiceSection,
		Meaning: "The checks of the service cannot be run.",
		Action:  "Fix the check in the spec."})

	// The object of CheckWarning, CheckFailed and CheckNotRun is SERVICE/CHECK.
	CheckWarning = declare(Kind{Code: "check-warning", Severity: Warn, Ends: WithService,
		Text: "check {object} on {node} reports a {output}",
		Remedy: "correct what the check reports, then repeat it with hanode check run {object}. A warning does not " +
			"restart or move the service",
		Section: ServiceSection,
		Meaning: "A check reports a [warning](../guides/checks.md#warnings-and-missing-results), such as a degraded " +
			"RAID array.",
		Action: "Fix the cause. The service keeps running."})

	CheckFailed = declare(Kind{Code: "check-failed", Severity: Warn, Ends: WithService,
		Text:    "the standby {node} cannot use the service at its virtual IP, so clients may be affected too: check {name}: {output}",
		Remedy:  "check the firewall and the listen address on the active node, and the network between the nodes",
		Section: ServiceSection,
		Meaning: "A check fails without causing a restart or a move. A node cannot ping its gateway, a standby checks the virtual IP, or the " +
			"check has not passed since it was [changed](../guides/checks.md#changing-a-check).",
		Action: "Test the service from a client. Fix the network or the check."})
	CheckUnproven = variant(CheckFailed,
		"a changed check has never passed on {node}, and would fail the next start of the service: check {name}: {output}",
		"correct the check with hanode spec edit")
	CheckOfNetwork = variant(CheckFailed,
		"{node} cannot reach {host}, so clients may be affected: check {name}: {output}",
		"check that host and the network. The service keeps running, and moves only to a node that passes the check")

	CheckNotRun = declare(Kind{Code: "check-not-run", Severity: Warn, Ends: WithService,
		Text: "check {object} on {node} was {output}",
		Remedy: "if the server refuses other clients too, fix the server. Otherwise fix the check, and test it with hanode check run {object}. " +
			"It may miss a failure until then",
		Section: ServiceSection,
		Meaning: "A check cannot run, or the server refuses it, so it may miss a failure.",
		Action:  "Fix the server if it refuses other clients too. Otherwise fix the check, and test it with `hanode check run`."})
	CheckRefused = variant(CheckNotRun,
		"check {object} on {node} was {output}",
		"the server is running, but may refuse clients too: fix the cause in the message, such as its certificate or a login rule; hanode check run {object} tests it")
)
