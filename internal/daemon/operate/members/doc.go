// Package members handles the operations on members: joining, remote operators, addresses, drains,
// removals, leadership, fencing and certificates.
package members

// Handlers has one method for each operation.
type Handlers struct{ Deps }
