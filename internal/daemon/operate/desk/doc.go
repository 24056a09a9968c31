// Package desk is what all of the operator's side shares. It reads the deciding core on the core's loop, has
// commands committed, reaches the other nodes, and gives an order again whose refusal passes by itself.
// It knows its node by what stands in Config.
package desk
