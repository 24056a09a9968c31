package alarm

// Alarms about drills and backups. The object is SERVICE/drill or SERVICE/backup/NAME.
var (
	JobFailed = declare(Kind{Code: "job-failed", Severity: Warn, Ends: WithService,
		Text:    "the {job} failed on {node}: {reason}",
		Remedy:  "read the report with {show}, fix the cause, then run {run}",
		Section: JobSection,
		Meaning: "A drill or backup failed, and has not succeeded since. The service is not affected.",
		Action: "Read the report that the alarm names, fix the cause, and run the job again. See " +
			"[Drills](../guides/testing-failover.md#running-a-drill) and " +
			"[Backing up volumes](../guides/backup.md#backing-up-volumes).",
		Clears: "When the job succeeds"})

	JobOverdue = declare(Kind{Code: "job-overdue", Severity: Warn, Ends: WithService,
		Text:    "the {job} has not succeeded for more than twice its interval ({since})",
		Remedy:  "run {run}, which reports why no node can run it",
		Section: JobSection,
		Meaning: "A scheduled drill or backup has not succeeded for more than twice its interval.",
		Action: "Run the job by hand. The command reports why no node can run it. See " +
			"[Schedules](../guides/testing-failover.md#schedules).",
		Clears: "When the job succeeds"})
)
