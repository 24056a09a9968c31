// Package tier tells a test in which tier it runs.
//
// The gate ("make test", or a plain "go test") must give the same answer on a busy machine as on an
// idle one. The cluster tier ("make test-cluster") adds the tests of real daemons and the larger
// runs of seeded tests. Only the timing suite, which runs alone, enforces bounds on real time.
package tier

import (
	"os"
	"testing"
	"time"
)

// Variable is the environment variable that selects the tier: "cluster", "timing", or empty for the gate.
const Variable = "HANODE_TIER"

// Hang is how long a test waits for an event before it reports a hang.
const Hang = 2 * time.Minute

// These are the only reasons for a skip that do not fail a suite.
const (
	NotSelected = "not selected" // the user did not ask for this scenario
	Replayed    = "inconclusive because the machine stalled; the situation is played again"
)

// IsGate reports whether the test runs in the gate.
func IsGate() bool { return os.Getenv(Variable) == "" }

// IsTiming reports whether bounds on real time are enforced.
func IsTiming() bool { return os.Getenv(Variable) == "timing" }

// Cluster skips a test in the gate.
func Cluster(t testing.TB) {
	t.Helper()
	if IsGate() {
		t.Skip("runs in make test-cluster")
	}
}

// Timing skips a test outside the timing suite. It is for tests that only measure time.
func Timing(t testing.TB) {
	t.Helper()
	if !IsTiming() {
		t.Skip("runs in make suite NAME=timing")
	}
}

// AtMost fails a test of the timing suite if something took longer than its limit.
func AtMost(t testing.TB, what string, took, limit time.Duration) {
	t.Helper()
	if IsTiming() && took > limit {
		t.Errorf("%s took %v; the limit is %v", what, took, limit)
	}
}

// Size returns the amount of work for a seeded test: gate in the gate, and full in the other tiers.
func Size[T any](gate, full T) T {
	if IsGate() {
		return gate
	}
	return full
}
