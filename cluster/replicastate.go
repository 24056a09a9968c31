package cluster

// ReplicaState is what a node knows about its own replica of a service's volumes. A Grant leaves only its target in sync, so it must wait
// until the target has opened its replica and knows that no write is missing (D21).
type ReplicaState uint8

// The values are sent in heartbeats. Older versions send none, which counts as ReplicaOpen.
const (
	ReplicaOpen       ReplicaState = iota // it can be promoted
	ReplicaClosed                         // its volume server is starting, or belongs to a tenure and exits with it
	ReplicaFailed                         // it cannot be opened, or that takes too long
	ReplicaRemounted                      // it is open, but has lost the writes that were not synced
	ReplicaDistrusted                     // it is open, but is not what its node last stored (D23); needs feature level 6
)
