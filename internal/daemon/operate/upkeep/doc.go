// Package upkeep handles the operations on checks, alarms, keys, upgrades and backups, and the recovery
// of a cluster that has lost its quorum.
package upkeep

// Handlers has one method for each operation.
type Handlers struct{ Deps }
