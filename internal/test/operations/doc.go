// Package operations tests the daemon through its API, on the simulated clusters of package bubble.
//
// TestOperations has one row for each operation of internal/api, or for each of its actions. A row covers the plan,
// the success, refusals and a lost quorum, and TestEveryOperationHasARow fails if one is missing. The other tests are
// scenarios with several steps.
//
// The flag -answers prints every answer in the notation of the expectations, and -daemon-log the daemons' logs.
package operations
