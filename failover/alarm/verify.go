package alarm

// VerifyFailed is raised for each failure that a scheduled verification finds.
var VerifyFailed = declare(Kind{Code: "verify-failed", Severity: Warn,
	Text:   "the scheduled verification found a problem with {subject}: {what}",
	Remedy: "{remedy}; then run hanode verify"})
