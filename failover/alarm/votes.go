package alarm

// WitnessUnreachable replaces WitnessLost while the other voters can tolerate a further failure.
var WitnessUnreachable = declare(Kind{Code: "witness-unreachable", Severity: Warn, Ends: WithMember,
	Text:   "witness {object} is unreachable; the other voters can still tolerate one more failure",
	Remedy: "check power and network on {object}; if it is permanently lost, run hanode member replace {object}"})
