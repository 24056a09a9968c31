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

	RewindSpace = declare(Kind{Code: "rewind-space", Severity: Warn, Ends: WithService,
		Text:    "the archive of {object} on {node} is running out of space: {why}",
		Remedy:  "add disk space, or raise max_size in the rewind block if that is the limit; after an accident, restore what you need first",
		Section: ArchiveSection,
		Meaning: "The history is near or above its limit, or has less space than the volumes take. Restore points may soon expire early.",
		Action:  "See [Rewind](../guides/rewind.md#disk-space).",
		Clears:  "When the history has enough space again"})

	RewindShort = declare(Kind{Code: "rewind-short", Severity: Warn, Ends: WithService,
		Text:    "restore points of {object} expire early on {node}: {why}",
		Remedy:  "add disk space, raise max_size or lower keep in the rewind block",
		Section: ArchiveSection,
		Meaning: "Restore points were deleted before `keep` had passed, because of `max_size` or `min_free`.",
		Action:  "See [Rewind](../guides/rewind.md#disk-space).",
		Clears:  "One hour after the last early deletion"})

	RewindDamaged = declare(Kind{Code: "rewind-damaged", Severity: Crit, Ends: WithService,
		Text:    "the archive of {object} on {node} is damaged: {why}",
		Remedy:  "check that node's disk; until the archive is repaired, restore from another node (see hanode rewind list {object})",
		Section: ArchiveSection,
		Meaning: "A part of the archive failed its checksum or is missing, or the mirror differed from the replica. The text says whether it was repaired.",
		Action:  "See [Damaged archives](../troubleshooting/storage-failures.md#damaged-archives).",
		Clears:  "When a later scrub finds no damage, which is an hour after a repair, or the archive is recreated"})
)
