package ticket

import "github.com/hanode/hanode/cluster"

// TermOf is the term in which an epoch was granted.
func TermOf(e cluster.Epoch) uint64 { return uint64(e >> termShift) }
