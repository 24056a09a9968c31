package alarm

// Alarms about the volumes and memory regions of a service.
var (
	Volume = declare(Kind{Code: "volume", Severity: Crit, Ends: WithCopy,
		Text:    "the data of {object} is not available on this node: {error}",
		Remedy:  "fix the reported problem; hanode retries automatically",
		Section: VolumeSection,
		Meaning: "The volumes of the service are not available on this node. The alarm gives the reason.",
		Action:  "Fix the reported problem. hanode retries automatically."})

	DiskFailed = declare(Kind{Code: "disk-failed", Severity: Crit, Ends: WithCopy,
		Text: "this node cannot serve the data of {object}: {why}",
		Remedy: "check the disk and the log on this node, remount its file system if that has shut down, then run " +
			"hanode volume status {object}",
		Section: VolumeSection,
		Meaning: "A replica is out of service. Its disk reports errors, is full or has not responded for 2 s, or its " +
			"volume server was killed by a signal or has not responded for 3 s. The service moves if another " +
			"replica is in sync, and otherwise restarts on the same node.",
		Action: "Fix the reported problem. If the " +
			"[disk is full](../troubleshooting/storage-failures.md#a-volumes-disk-is-full), free up space. After " +
			"losing a disk, run `hanode volume replace SERVICE --node NODE`.",
		Clears: "When the replica is back in service"})
	CopyFailed = variant(DiskFailed,
		"the replica of {object} on this node has failed: {why}",
		DiskFailed.Remedy)
	WriteFailed = variant(DiskFailed,
		"this node cannot write the data of {object}: {why}",
		"check the disk on this node")

	DiskSlow = declare(Kind{Code: "disk-slow", Severity: Warn, Ends: WithCopy,
		Text:    "{what}",
		Remedy:  "hanode volume status {object}",
		Section: VolumeSection,
		Meaning: "The disk of a replica has not responded for 200 ms.",
		Action:  "Check that disk.",
		Clears:  "5 s after the last slow request"})

	DiskFull = declare(Kind{Code: "disk-full", Severity: Crit, Ends: WithCopy,
		Text:    "writes to {object} are failing because {disk}",
		Remedy:  "free up space on that file system or enlarge it; see hanode volume status {object}",
		Section: VolumeSection,
		Meaning: "The disk of the active node has no free space or inodes, so writes fail. The service moves if " +
			"another node is ready. The alarm is also raised when the image of a volume is full, which moves " +
			"nothing.",
		Action: "Free up disk space. `hanode volume status` shows the free space on the standby. For an image, " +
			"delete files or raise its `size`."})

	ImageGrowthFailed = declare(Kind{Code: "image-growth-failed", Severity: Warn, Ends: WithCopy,
		Text:    "{what}",
		Remedy:  "check the kernel log of the active node; the volume keeps its size, and the attempt is repeated",
		Section: VolumeSection,
		Meaning: "The `size` of a volume with the image layout was raised, but its file system could not be enlarged. " +
			"The volume remains usable at its old size.",
		Action: "Check the kernel log of the active node. hanode tries again every 30 s."})

	StandbySlow = declare(Kind{Code: "standby-slow", Severity: Warn, Ends: WithService, Part: Consequence,
		Text: "writes to {service} are waiting for the replica on {node}",
		Remedy: "check the disk of {node} and the links to it; after {time}, the service continues without that " +
			"replica",
		Section: VolumeSection,
		Meaning: "Writes have waited more than 200 ms for a replica. After 1.7 s (20 s while the active node is " +
			"shutting down), the service continues without that replica.",
		Action: "Check the disk of that node and the links to it.",
		Clears: "5 s after the last slow write"})

	StandbyBehind = declare(Kind{Code: "standby-behind", Severity: Warn, Ends: WithCopy, Part: Consequence,
		Text: "the replica of {object} on {state}",
		Remedy: "keep this node running until the replica has caught up, because it may have the only complete data; " +
			"see hanode volume status {object}",
		Section: VolumeSection,
		Meaning: "A replica is not in sync and cannot take over.",
		Action: "Wait for it to catch up, which it does automatically. Follow its progress with " +
			"`hanode volume status SERVICE`.",
		Clears: "When the replica is in sync"})

	Lag = declare(Kind{Code: "lag", Severity: Warn, Ends: WithCopy, Part: Consequence,
		Text:    "the replica of {object} on {state}",
		Remedy:  "check the disk of that node and the link to it; see hanode volume status {object}",
		Section: VolumeSection,
		Meaning: "In mode `async`, the replication lag exceeds `max_lag`, or writes are being throttled to stay " +
			"within it.",
		Action: "Check the link to that node."})

	CheckpointLate = declare(Kind{Code: "checkpoint-late", Severity: Warn, Ends: WithCopy,
		Text: "{what}",
		Remedy: "check whether that process is hung; check that it marks its changes with hanode_begin and " +
			"hanode_end in C, or update in Python (see docs/guides/replicated-memory.md)",
		Section: VolumeSection,
		Meaning: "An application has stopped checkpointing a `timed` memory region. A failover would lose the changes " +
			"since the last checkpoint.",
		Action: "Check whether the process is hung, and whether it " +
			"[marks its changes](../guides/replicated-memory.md#checkpoint-modes)."})

	ReplicaDistrusted = declare(Kind{Code: "replica-distrusted", Severity: Crit, Ends: WithCopy,
		Text: "{node} cannot run {object} from its replica, because {why}",
		Remedy: "unless the replica is held, it is repaired automatically while {object} runs on another node; " +
			"if no other node can run it, hanode status shows how to start it",
		Section: VolumeSection,
		Meaning: "A replica is not what its node last stored, for example because its backing directory was restored from a backup.",
		Action:  "See [A replica is distrusted](../troubleshooting/storage-failures.md#a-replica-is-distrusted)."})

	ReplicaHeld = declare(Kind{Code: "replica-held", Severity: Crit, Ends: WithCopy,
		Text: "{node} has stopped replicating {object}: {why}",
		Remedy: "to see what exists only on this replica and how to keep it, run hanode volume resync {object} " +
			"--node {node} --plan; to overwrite it, run hanode volume resync {object} --node {node} --discard " +
			"{object}",
		Section: VolumeSection,
		Meaning: "A replica has stopped replicating from the active node, because continuing would destroy writes " +
			"that exist nowhere else.",
		Action: "[Keep or discard those writes](../troubleshooting/storage-failures.md#a-replica-is-held)."})

	RewindFailed = declare(Kind{Code: "rewind-failed", Severity: Crit, Ends: WithCopy,
		Text: "{object} is down because its rewind cannot be completed: {why}",
		Remedy: "fix the cause, for example by freeing disk space or by starting the node that has the restore point; hanode retries automatically. To see " +
			"the attempts, run hanode explain {object}",
		Section: VolumeSection,
		Meaning: "A rewind is committed, but this node cannot apply it, so the service stays down.",
		Action:  "See [Point-in-time recovery](../guides/rewind.md#the-alarm-rewind-failed).",
		Clears:  "When the rewind has finished"})

	Divergent = declare(Kind{Code: "divergent", Severity: Warn, Ends: WithCopy, Part: Consequence,
		Text:    "{node} has divergent writes of {object} that are not in the service's current data: {operations}",
		Remedy:  "review them with hanode volume divergent list {object}",
		Section: VolumeSection,
		Meaning: "Writes that no other node has were saved as a divergent set.",
		Action: "Run `hanode volume divergent list SERVICE/VOLUME`. See " +
			"[Divergent writes](../troubleshooting/divergent-writes.md).",
		Clears: "When the node has no divergent sets left"})

	CopiesDiffer = declare(Kind{Code: "copies-differ", Severity: Crit, Ends: WithCopy,
		Text: "{object} has files that differ from the active node ({count} on {node}). The first is {path}: {what}",
		Remedy: "list the differences with hanode volume verify {object} --node {node}; either replica may be the " +
			"damaged one, so inspect the files and disks of both nodes before you overwrite one with hanode volume resync",
		Section: VolumeSection,
		Meaning: "A scrub found files that differ from those on the active node. No data was changed.",
		Action: "List them with `hanode volume verify SERVICE/VOLUME`. Check the disks and memory of both nodes to " +
			"find out which side is correct, then run `hanode volume disconnect`, `resync` and `connect` for the " +
			"other side."})

	// Disconnected persists across restarts, like the disconnection.
	Disconnected = declare(Kind{Code: "disconnected", Severity: Warn, Ends: WithService,
		Text:    "the replica of {object} on this node was disconnected by an operator",
		Remedy:  "hanode volume connect {object} --node {node}",
		Section: VolumeSection,
		Meaning: "An operator has disconnected a replica.",
		Action:  "Run `hanode volume connect SERVICE --node NODE`.",
		Clears:  "When the replica is reconnected"})

	DeadMount = declare(Kind{Code: "dead-mount", Severity: Warn, Ends: WithService,
		Text: "a container on {node} has a stale mount of a volume of {object} and cannot access its files: " +
			"{holders}",
		Remedy: "restart that container; to prevent this, run it as a process of {object}, or mount the parent " +
			"directory with rslave propagation",
		Section: VolumeSection,
		Meaning: "A container still has a volume mounted from before a move, and gets " +
			"`Transport endpoint is not connected`.",
		Action: "Restart the container. See " +
			"[Containers](../guides/containers.md#containers-that-hanode-does-not-run)."})
)
