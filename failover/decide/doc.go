// Package decide is what a member decides: everything between what it hears and what it does.
//
// It joins the pure parts: the replicated state machine (cluster/state), the lease (cluster/lease) and the plans (failover/plan). Step and
// Apply take the time and an event and answer actions; there is no clock, socket, goroutine, lock or random number here, so that the simulator
// (internal/sandbox/sim) drives the very code that runs in the field, and any failure can be replayed.
//
// What makes it safe is in cluster/lock and cluster/lease; this package keeps their conditions: a tenure's gates are shut (Close, answered
// by Shut) before its Release is sent; nothing is served on a Grant before the first acknowledgement; a holder that has stopped renewing never begins
// again without a Grant; a restarted member says nothing of leases before the log has admitted its run.
//
// Callers run all of it on one goroutine, carry the actions out in order, and pass on every frame, applied command and answer.
//
// # Files
//
//   - core.go, look.go. What a member knows, following the log, and queries for the status.
//   - step.go, beat.go, msg.go. Events, the voter, failure detection, the kick, heartbeats and frames.
//   - hold.go. The holder: serving, renewing, ending a tenure, and serving without the witness.
//   - order.go. Planned moves, and failed services that no other node can take.
//   - data.go. The in-sync set, failed disks, and a power loss of all nodes.
//   - lead.go, together.go. The leader: verdicts, promises, grants, voter changes, colocation, anti-affinity and
//     capacity.
//   - fence.go. Power fencing: reporting a cleanup, and requesting and executing attempts. failover/residue and
//     failover/power carry them out.
//   - partition.go. Services that run everywhere: which side of a partition continues, and stopping on the other.
//   - ticket.go. The ticket: queries to the other parties, its deadline, and leaving the site.
//   - groups.go. Groups: what the plan knows of the other members, and the stop order.
package decide
