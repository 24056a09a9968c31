package image

import "github.com/hanode/hanode/cluster"

// KeepsLog reports whether a standby keeps its message log when it catches up with an active node. A tenure is named by its first epoch: tenure is
// that of the active node, and logTenure the last one in which the standby has caught up or was active, or 0. held is the standby's image before the catch-up.
//
// A log of the same tenure agrees with the active node's log, and may contain acknowledged records. A log of another tenure may contain records
// that the active node does not have. The epoch of the image decides for files of releases that do not record logTenure.
func KeepsLog(held Head, logTenure, tenure cluster.Epoch) bool {
	return logTenure == tenure || logTenure == 0 && held.Epoch >= tenure
}
