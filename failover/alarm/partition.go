package alarm

// Excluded is raised by a node on which a service with on_partition = "stop" must not run.
var Excluded = declare(Kind{Code: "excluded", Severity: Warn, Ends: WithService,
	Text:   "{object} is stopped on {node} because {why}",
	Remedy: "restore the network between the nodes; {object} then starts again automatically"})
