package alarm

// RewindFailed is raised by a node whose promotion cannot apply a committed patch.
var RewindFailed = declare(Kind{Code: "rewind-failed", Severity: Crit,
	Text:   "{object} is down because its rewind cannot be completed: {why}",
	Remedy: "fix the cause on this node, for example by freeing disk space; hanode retries automatically. To see the attempts, run hanode explain {object}"})
