// Package specs handles the operations on the spec. It validates a spec on every node and at both sites,
// applies it, and copies the blocks of shared services from the other site.
package specs

// Handlers has one method for each operation.
type Handlers struct {
	Deps

	blocks BlockCache
}
