package alarm

// Alarms about power fencing, shared disks and the watchdog.
var (
	FenceFailed = declare(Kind{Code: "fence-failed", Severity: Crit, Ends: WithMember,
		Text: "cannot power off {object}, so {services} cannot fail over: {error}",
		Remedy: "fix the fence device, which is retried automatically. Or power {object} off manually, then run " +
			"hanode fence confirm {object}",
		Section: FenceSection,
		Meaning: "A node could not be powered off. Its services with `fence = \"required\"` stay down.",
		Action:  "See [When fencing fails](../guides/fence-agents.md#when-fencing-fails).",
		Clears:  "When the node has cleaned up or is confirmed to be off"})

	FenceTryFailed = declare(Kind{Code: "fence-try-failed", Severity: Warn, Ends: WithMember,
		Text:    "cannot power off the unreachable node {object}, but no failover depends on that: {error}",
		Remedy:  "check {object} manually, fix its fence device, and run hanode fence test",
		Section: FenceSection,
		Meaning: "A node could not be powered off after a failover with `fence = \"try\"`.",
		Action:  "Check the node and its fence device.",
		Clears:  "When the node is reachable again"})

	FenceTestFailed = declare(Kind{Code: "fence-test-failed", Severity: Warn, Worst: Crit,
		Text:    "{node} cannot query the power of {target} with fence device {device}: {error}",
		Remedy:  "check the device, its network and the secrets file on {node}, then run hanode fence test",
		Section: FenceSection,
		Meaning: "The periodic status query to a fence device failed. The alarm is critical if a failover depends on " +
			"the device.",
		Action: "See [Test the devices](../guides/fence-agents.md#test-the-devices).",
		Clears: "When a test passes"})

	CleanupFailed = declare(Kind{Code: "cleanup-failed", Severity: Crit,
		Text: "{node} cannot release the shared resources of {object}, so no other node can run it: {error}",
		Remedy: "stop whatever still uses them on {node}. If another node is waiting for the service, {node} will be " +
			"powered off. To gain time, run hanode service stop {object}",
		Section: FenceSection,
		Meaning: "A node cannot unmount a shared disk, or cannot stop an OCF agent whose effect outlives its " +
			"processes.",
		Action: "See [When a disk cannot be unmounted](../guides/fence-agents.md#when-a-disk-cannot-be-unmounted).",
		Clears: "When a retry succeeds"})

	WatchdogFailed = declare(Kind{Code: "watchdog-failed", Severity: Warn,
		Text:    "the watchdog of {object} does not work: {error}",
		Remedy:  "load its driver and make sure that no other program uses it, or remove watchdog from the node block",
		Section: FenceSection,
		Meaning: "The watchdog device cannot be opened or written to.",
		Action:  "See [Add a watchdog](../guides/fence-agents.md#add-a-watchdog)."})
)
