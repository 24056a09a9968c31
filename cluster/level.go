package cluster

import "strings"

// Feature levels that a spec can need. A member of an older version decodes the compiled spec without the keys that it does not know,
// so a spec may use a key only when the cluster's level guarantees that every member knows it.
// The key table in cluster/spec has the level of each key.
const (
	LevelSites    = 4 // second sites and DNS names
	LevelMachines = 5 // accounts for hooks and checks, explicit MAC addresses, addresses behind NAT
	LevelEvidence = 6 // decisions from what the replicas have recorded
)

// IsEmailUser reports whether a user name is an email address. Such a user logs in with single sign-on, and needs no account on the nodes.
func IsEmailUser(name string) bool { return strings.Contains(name, "@") }
