package member

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/test/tier"
)

// A daemon that exits is restarted. One that hangs stays unreachable until an operator kills it.
func TestAPanicOnTheLoopEndsTheProcess(t *testing.T) {
	const inChild = "HANODE_TEST_PANIC"
	if os.Getenv(inChild) != "" {
		_ = idle(t).m.On(func(*decide.Core) { panic("planted on the loop") })
		return
	}
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), tier.Hang)
	defer cancel()
	child := exec.CommandContext(ctx, os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), inChild+"=1", "TMPDIR="+t.TempDir())
	if out, err := child.CombinedOutput(); err == nil || !strings.Contains(string(out), "panic: planted on the loop") {
		t.Errorf("the process did not report the panic: %v\n%s", err, out)
	}
}
