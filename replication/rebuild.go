package replication

// RebuildAdvice ends the error of a replica that cannot be repaired in place. It names no command, because a volume server
// does not know whether another node has the data. The daemon's alarm has the command.
const RebuildAdvice = "rebuild this replica from another node"
