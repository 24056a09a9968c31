// Package services handles the operations on services: start, stop, restart, switchover, failover,
// force, rewind, approvals, pauses and scheduled moves.
package services

// Handlers has one method for each operation.
type Handlers struct{ Deps }
