// Package status describes a cluster: its status, explanations, events and incidents. It can also wait
// until the status meets a condition. It changes nothing in the cluster.
//
// The Reporter gathers a snapshot, this node's observations and the reports of its peers. The status is
// a function of those inputs; see compose.go.
package status
