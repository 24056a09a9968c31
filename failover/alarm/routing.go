package alarm

// Alarms about the interfaces and routes of a service.
var (
	AlternateInterface = declare(Kind{Code: "alternate-interface", Severity: Warn,
		Text:   "on {node}, {what}",
		Remedy: "check the cable and switch port of that interface"})
	RouteFailed = declare(Kind{Code: "route-failed", Severity: Crit,
		Text:   "{object} is active on {node} with incomplete routing: {what}",
		Remedy: "correct the routes and rules in the spec, or the network configuration of that node"})
)
