package agent

import (
	"fmt"
	"os"
	"testing"

	"github.com/hanode/hanode/failover/supervise"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/test/leaktest"
)

// The test binary is its own exec step.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == launch.Subcommand {
		fmt.Fprintln(os.Stderr, supervise.ExecChild(os.Args[2:]))
		os.Exit(127)
	}
	leaktest.Main(m)
}
