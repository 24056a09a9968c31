package alarm

// Alarms about a database that replicates its own data.
var (
	ReplicationFailed = declare(Kind{Code: "replication-failed", Severity: Crit, Ends: WithCopy,
		Text:    "the replication of {object} has a problem on {node}: {why}",
		Remedy:  "fix the reported problem; hanode retries automatically, and hanode service logs {object} shows the database's output",
		Section: VolumeSection,
		Meaning: "The database on this node cannot be started, cloned or attached to the primary, or its replication settings cannot be changed.",
		Action:  "Fix the reported problem. See [PostgreSQL replication](../guides/postgres-replication.md#troubleshooting), or [MariaDB and Redis replication](../guides/other-replication.md#mariadb-and-redis)."})

	CommitsBlocked = declare(Kind{Code: "commits-blocked", Severity: Crit, Ends: WithCopy, Part: Consequence,
		Text:    "commits of {object} are waiting, because it has no standby and its replication mode is strict",
		Remedy:  `bring a standby back, or continue on one node: set mode = "sync", remove the unreachable nodes from nodes, and run hanode apply`,
		Section: VolumeSection,
		Meaning: "In mode `strict`, the database answers queries but completes no commit while it has no standby.",
		Action:  "Bring a standby back, or change the mode to `sync`, which restarts the database. The same `apply` must remove unreachable nodes from `nodes`.",
		Clears:  "When a standby has caught up"})

	DatabaseBehind = variant(StandbyBehind,
		"the database of {object} is not in sync on {nodes}",
		"keep the primary running until a standby has caught up, because it may have the only complete data; see hanode status {object}")

	ReadersOutdated = variant(NotReady,
		"the readers of {object} get no current data on {node}: {why}",
		"see hanode status for the state of the database; {object} moves as soon as another node has current data")

	DivergentWAL = variant(Divergent,
		"{node} has saved data of {object} that the primary does not have, in {path}",
		"review it as described in docs/guides/postgres-replication.md or other-replication.md, then delete it")
)
