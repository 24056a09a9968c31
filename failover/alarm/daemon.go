package alarm

import "time"

// Alarms about the daemon that raises them.
var (
	Late = declare(Kind{Code: "late", Severity: Warn,
		Text: "{object} is responding too slowly: {note}",
		Remedy: "check for high load, a paused virtual machine or a slow console; collect diagnostics with " +
			"hanode debug bundle",
		Section: DaemonSection,
		Meaning: "The daemon keeps missing its timers, missed one by more than half a lease, or its Raft disk has " +
			"stalled. The node moves its services to the standby if the standby is healthier. If the problem " +
			"persists, it moves them immediately, even if the standby has also missed a timer once.",
		Action: "Check the load, the hypervisor and the disk of that machine."})

	NotRealtime = declare(Kind{Code: "not-realtime", Severity: Warn, Stays: true,
		Text: "cannot enable real-time scheduling or lock memory: {error}",
		Remedy: "grant the daemon these privileges, or use profile normal or slower; see " +
			"docs/getting-started/install.md",
		Section: DaemonSection,
		Meaning: "The daemon cannot use real-time scheduling or lock its memory.",
		Action:  "See [Without real-time scheduling](../getting-started/install.md#without-real-time-scheduling)."})
	NotHurried = variant(NotRealtime,
		"cannot enable real-time scheduling: {error}",
		"restart hanode on this node; see docs/getting-started/install.md")

	Guard = declare(Kind{Code: "guard", Severity: Crit, Lasts: 10 * time.Minute,
		Text:    "the guard process exited or stopped responding, and was restarted",
		Remedy:  "check the log for the guard's messages",
		Section: DaemonSection,
		Meaning: "The guard process died or did not respond for 4 s, and was restarted.",
		Action:  "Check `dmesg` for a memory shortage. If it happens again, drain the node."})

	Spec = declare(Kind{Code: "spec", Severity: Crit,
		Text:    "part of the spec could not be applied on this node: {errors}",
		Remedy:  "fix the reported problem; hanode retries every {time}",
		Section: DaemonSection,
		Meaning: "Part of the spec could not be applied on this node. The other services keep running.",
		Action:  "Fix the reported problem. hanode retries every 5 s."})

	StoreStalled = declare(Kind{Code: "store-stalled", Severity: Warn,
		Text:    "{what}",
		Remedy:  "check the disk that holds the state directory",
		Section: DaemonSection,
		Meaning: "A write to the Raft log is overdue. Until it completes, this member neither leads nor votes. " +
			"Services keep running.",
		Action: "Check the disk that holds the state directory.",
		Clears: "When the write completes"})

	StoreHopeless = declare(Kind{Code: "store-hopeless", Severity: Crit,
		Text: "{what}",
		Remedy: "check the disk that holds the state directory. The daemon hands over its services and exits " +
			"as soon as the other members can continue without it",
		Section: DaemonSection,
		Meaning: "A write to the Raft log has been stalled for 10 s. The daemon hands over its services and exits, unless " +
			"the other members cannot commit without it.",
		Action: "Check the disk that holds the state directory, and replace it if it is faulty."})

	StoreDiskFull = declare(Kind{Code: "store-disk-full", Severity: Warn, Stays: true,
		Text:    "{what}",
		Remedy:  "free up space on the disk that holds the state directory",
		Section: DaemonSection,
		Meaning: "The file system of the state directory is full, and the daemon has deleted its reserve file " +
			"(`ballast`) to keep working.",
		Action: "Free up disk space immediately."})

	StoreBallast = declare(Kind{Code: "store-ballast", Severity: Warn, Stays: true,
		Text:    "{what}",
		Remedy:  "free up space on the disk that holds the state directory",
		Section: DaemonSection,
		Meaning: "The reserve file could not be created.",
		Action:  "Free up 64 MiB on a node, or 4 MiB on a witness."})

	// LastCopy names a service, but is sent as urgently as an alarm about the cluster, because the daemon exits
	// within a minute.
	LastCopy = declare(Kind{Code: "last-copy", Severity: Crit, Stays: true,
		Text: "{node} is shutting down but has the only complete replica of {object}. It keeps running for up to " +
			"{time} while another replica catches up ({copy})",
		Remedy: "if the daemon exits before then, start hanode on {node} again, because no other node can run " +
			"{object}",
		Section: DaemonSection,
		Meaning: "The daemon is shutting down on the node that has the only complete replica of a service, while " +
			"another replica is catching up. It waits for up to a minute, then hands over.",
		Action: "No action is needed if the other replica catches up in time. Otherwise, start hanode on that node " +
			"again."})
)
