package supervise

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/failover/supervise/storage"
	"github.com/hanode/hanode/failover/supervise/unit"
	"github.com/hanode/hanode/internal/base/cgroup"
)

func TestCheckNamesEachProblemOfAProcess(t *testing.T) {
	replace(t, &unitsUsable, func() error { return errors.New("no systemd") })
	g := newFakeCgroup(t, cgroup.Simulated(t.TempDir()), "svc")
	for want, spec := range map[string]cluster.ProcessSpec{
		"cannot be combined with standby": {OCF: "test:x", Standby: "hot"},
		"no systemd; use start":           {Systemd: "db.service"},
		"runs only on the active node":    {Systemd: "db.service", Standby: "hot"},
		`ready = "soon"`:                  {Ready: "soon"},
		"cannot be negative":              {FilesMax: -1},
		"memory_max: ":                    {MemoryMax: 1},
		"not found in $PATH in /nowhere":  {Stop: []string{"true"}, Env: map[string]string{"PATH": "/nowhere"}},
	} {
		wantError(t, Check(&spec, g.Group), want)
	}
}

func TestOnlyRootCanRunAProcessAsAnotherUser(t *testing.T) {
	if os.Geteuid() == 0 {
		if err := syscall.Seteuid(4242); err != nil {
			t.Skip("needs root outside a user namespace")
		}
		defer syscall.Seteuid(0)
	}
	spec := sh("p", "")
	spec.User = strconv.Itoa(os.Geteuid())
	must(t, Check(&spec, nil))
	spec.User = "0"
	wantError(t, Check(&spec, nil), "not running as root")
}

func TestExecChildSelectsTheHelperByItsFirstArgument(t *testing.T) {
	for flag, want := range map[string]string{
		unit.Condition: "that only systemd runs\n127", storage.Flag: "of the daemon\n3", "other": "of the daemon\n127",
	} {
		cmd := exec.Command("/proc/self/exe", launch.Subcommand, flag)
		out, _ := cmd.CombinedOutput()
		if got := fmt.Sprint(string(out), cmd.ProcessState.ExitCode()); !strings.HasSuffix(got, want) {
			t.Errorf("%s: the output and status are %q", flag, got)
		}
	}
}
