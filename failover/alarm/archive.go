package alarm

// Alarms about the archive of a service on one node.
var (
	RewindGap = declare(Kind{Code: "rewind-gap", Severity: Warn, Ends: WithService,
		Text:    "no restore points of {object} are being recorded on {node}: {why}",
		Remedy:  "fix the reported problem; hanode rewind list {object} shows which nodes are still recording",
		Section: ArchiveSection,
		Meaning: "A node's recorder has no disk space, or has not been recording for 30 s. The service is not " +
			"affected.",
		Action: "See [Rewind](../guides/rewind.md#gaps).",
		Clears: "When the node is recording again"})

	RewindShort = declare(Kind{Code: "rewind-short", Severity: Warn, Ends: WithService,
		Text:    "restore points of {object} expire early on {node}: {why}",
		Remedy:  "add disk space, raise max_size or lower keep in the rewind block",
		Section: ArchiveSection,
		Meaning: "Restore points were deleted before `keep` had passed, because of `max_size` or `min_free`.",
		Action:  "See [Rewind](../guides/rewind.md#disk-space).",
		Clears:  "One hour after the last early deletion"})

	RewindDamaged = declare(Kind{Code: "rewind-damaged", Severity: Crit, Ends: WithService,
		Text:    "the archive of {object} on {node} is damaged: {why}",
		Remedy:  "check that node's disk, and restore from another node (see hanode rewind list {object})",
		Section: ArchiveSection,
		Meaning: "A file of the archive cannot be read, or the mirror differed from the replica.",
		Action:  "See [Rewind](../guides/rewind.md#damage).",
		Clears:  "When the next scrub finds no damage, or the archive is recreated"})
)
