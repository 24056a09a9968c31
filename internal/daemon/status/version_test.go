package status

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == launch.Subcommand {
		fmt.Fprintln(os.Stderr, launch.Child(os.Args[2:]))
		os.Exit(127)
	}
	os.Exit(m.Run())
}

type emptyCluster struct{ snapshot.Source }

func (emptyCluster) Snapshot() *snapshot.Snapshot { return snapshot.Unavailable(nil).Snapshot }

// The test runs in a copy of the test binary, which it replaces as a package upgrade would.
func TestVersionReportsAnUpgradeThatAwaitsARestart(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	const variable = "HANODE_TEST_REPLACEABLE_BINARY"
	path := os.Getenv(variable)
	if path == "" {
		binary, err := os.ReadFile("/proc/self/exe")
		must(err)
		path = filepath.Join(t.TempDir(), "hanode")
		must(os.WriteFile(path, binary, 0o700))
		cmd := exec.CommandContext(t.Context(), path, "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), variable+"="+path)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	_ = rt.Hurry(rt.Priority) // without the privilege, the last case shows nothing
	b := &Reporter{Deps: Deps{Release: "1.0", Cluster: emptyCluster{}}}
	for _, c := range []struct{ script, want string }{
		{`echo '{"command": {"version": "1.1"}}'`, "1.1"},
		{`echo '{"command": {"version": "1.0"}}'`, ""},
		{`echo '{"command": {"version": "1.1"}}'; exit 1`, ""},
		{`echo 'a warning' >&2; echo '{"command": {"version": "1.1"}}'`, "1.1"},
		{`echo nonsense`, ""},
		{`printf '{"command": {"version": "policy %s"}}' $(cut -d' ' -f41 /proc/self/stat)`, "policy 0"}, // SCHED_OTHER
	} {
		must(os.Remove(path))
		must(os.WriteFile(path, []byte("#!/bin/sh\n"+c.script+"\n"), 0o700))
		// The fake clock stands still while the script runs, so a busy machine cannot cause a timeout.
		synctest.Test(t, func(t *testing.T) {
			if v, err := b.Version(t.Context()); err != nil || v.Version != "1.0" || v.Installed != c.want {
				t.Errorf("%s: got %+v, %v; want the installed version %q", c.script, v, err, c.want)
			}
		})
	}
}
