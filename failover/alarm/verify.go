package alarm

// VerifyFailed is raised for each failure that a scheduled verification finds, and for any that blocks a move.
var VerifyFailed = declare(Kind{Code: "verify-failed", Severity: Warn,
	Text:   "a verification found a problem with {subject}: {what}",
	Remedy: "{remedy}; then run hanode verify"})
