package image

import "github.com/hanode/hanode/cluster"

// KeepsLog reports whether a standby keeps its message log when a catch-up ends with the image sent. held is the image that it had before.
// Tenures are named by the epoch of their Grant: tenure is that of the active node, and logTenure that of the standby's last catch-up, or 0 if none is recorded.
//
// The log is kept exactly if it continues the same image in the same tenure. It is then a prefix of the active node's log, and may contain acknowledged
// records. A different image covers all acknowledged records, and the records of another tenure may be unknown to the active node.
func KeepsLog(held, sent Head, logTenure, tenure cluster.Epoch) bool {
	if logTenure == 0 { // the file was written by a release that does not record the tenure
		return held.Same(sent) && held.Epoch >= tenure
	}
	return held.Same(sent) && logTenure == tenure
}
