// Package service runs one service on one node: it starts, checks, moves and ends what the deciding core orders, and says what has become of it.
//
// It never decides who is active, and nothing acts longer because of it. What must be at once, when the core extends or ends a tenure, is done on the loop by one
// system call each: the deadline page and the kernel's gate (tenure.go). Everything else is put in line for the service's own goroutine (orders.go), which carries out
// one order after the other and may take as long as processes take to start and stop.
//
// # Why it is right
//
// An order to open carries the epoch of its tenure, and is passed over when that is over. An order to shut has closed page and gate before it is in line; it is
// answered (decide.Shut) only when everything of the service stands still or is dead, and its data are fenced. Each order that somebody waits for is answered, also
// when the runner has ended. Where a process, the data or the gate do not obey, the answer carries the error, and the core waits until the lease has run out.
//
// The caller makes a Runner with New, gives it its data with UseData, and calls Run; the loop calls the methods of tenure.go. What a service needs of its node stands in
// World.
//
// # Files
//
//   - tenure.go. Beginning, extending and ending a tenure, on the loop.
//   - orders.go. The queue of operations and its goroutine.
//   - start.go, stop.go. Starting, promoting, stopping, freezing and killing processes. failover/supervise/stop.go
//     enforces stop_timeout.
//   - change.go, crew.go. Applying a changed spec: in place, by replacing the processes, or by recreating the
//     service.
//   - addresses.go, data.go, hooks.go. Claiming addresses, promoting and fencing volumes, and running hooks.
//   - checks.go, heartbeat.go, needs.go. Checks, application heartbeats and missing prerequisites.
//   - serving.go, arrival.go. Whether clients may be sent here, and whether the service has just arrived from the
//     other site.
//   - health.go, flaps.go, timeline.go. Reporting to the core, the status and the log.
package service
