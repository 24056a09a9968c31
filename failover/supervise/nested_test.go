package supervise

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
)

// podman run --cgroups=split moves itself into a cgroup below its own, and creates one more for each container.
func TestCgroupsThatAProgramCreatesAreRemovedWhenItIsKilled(t *testing.T) {
	spec := sh("podman", `mkdir -p "$RUN/payload-$$/inner" && echo $$ >"$RUN/payload-$$/inner/cgroup.procs" && echo moved; `+forever)
	spec.Env = map[string]string{}
	w := newWorld(t, func(c *Config) { spec.Env["RUN"] = filepath.Join(c.Group.Path(), "run", "podman") }, spec)
	if !w.group.Cgroups() {
		t.Skip("needs cgroup v2")
	}
	w.start(Active)
	w.line("podman: moved")
	if err := w.Freeze(within(t, tier.Timeout(10*time.Second))); err != nil {
		t.Fatal(err)
	}
	if err := w.Kill(within(t, tier.Timeout(10*time.Second))); err != nil {
		t.Fatal(err)
	}
	w.event(Stopped, 1)
	entries, err := os.ReadDir(spec.Env["RUN"])
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if e.IsDir() {
			t.Errorf("the cgroup %s is left", e.Name())
		}
	}
}
