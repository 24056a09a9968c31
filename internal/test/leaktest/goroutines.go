package leaktest

import (
	"fmt"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/hanode/hanode/internal/test/tier"
)

// Main runs the tests of a package, and fails if they leave goroutines behind.
func Main(m *testing.M) {
	code := m.Run()
	if code == 0 {
		if err := goroutines(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			code = 1
		}
	}
	os.Exit(code)
}

// Goroutines requires that all goroutines started from now on have ended when the returned function is called.
// The test must not be parallel.
func Goroutines(t testing.TB) (check func()) {
	before := goleak.IgnoreCurrent()
	return func() {
		t.Helper()
		if err := goroutines(before); err != nil {
			t.Error(err)
		}
	}
}

// goroutines waits for goroutines to end. goleak alone waits for half a second, which is too short on a busy machine.
func goroutines(options ...goleak.Option) error {
	for end := time.Now().Add(tier.Hang); ; {
		if err := goleak.Find(options...); err == nil || time.Now().After(end) {
			return err
		}
	}
}
