// Package preflight checks whether this machine can run a service: its programs, users, units, agents,
// addresses, disks and fence devices. Apply, standby readiness and verify share these checks.
package preflight

// Checker runs the checks that also depend on the state of the cluster.
type Checker struct{ Deps }
