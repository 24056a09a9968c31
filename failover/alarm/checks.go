package alarm

// Results of checks that are neither a success nor a failure. The object is SERVICE/CHECK.
var (
	CheckWarning = declare(Kind{Code: "check-warning", Severity: Warn, Ends: WithService,
		Text:   "check {object} on {node} reports a {output}",
		Remedy: "correct what the check reports, then repeat it with hanode check run {object}. A warning does not restart or move the service"})
	CheckNotRun = declare(Kind{Code: "check-not-run", Severity: Warn, Ends: WithService,
		Text:   "check {object} on {node} was {output}",
		Remedy: "fix the check or its arguments, because it may miss a failure until then; hanode check run {object} tests it"})
)
