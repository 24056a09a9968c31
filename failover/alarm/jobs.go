package alarm

// Alarms about drills and backups. The object is SERVICE/drill or SERVICE/backup/NAME.
var (
	JobFailed = declare(Kind{Code: "job-failed", Severity: Warn, Ends: WithService,
		Text:   "the {job} failed on {node}: {reason}",
		Remedy: "read the report with {show}, fix the cause, then run {run}"})
	JobOverdue = declare(Kind{Code: "job-overdue", Severity: Warn, Ends: WithService,
		Text:   "the {job} has not succeeded for more than twice its interval ({since})",
		Remedy: "run {run}, which reports why no node can run it"})
)
