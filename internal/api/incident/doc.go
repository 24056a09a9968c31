// Package incident turns the state of a cluster into causes. It writes the headline that every screen shows first, groups outages
// and alarms into incidents, and renders the report of an incident.
//
// The package is pure: it has no clock, file or goroutine. Nothing in the cluster is decided by it.
package incident
