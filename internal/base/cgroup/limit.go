package cgroup

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

const updateUnit = "add Environment=" + SubgroupVariable + "=1 and ExecStopPost=-/usr/bin/hanode " + ResetCommand + " to hanode.service and restart it"

// LimitMemory sets the hard limit (memory.max, bytes) of all processes of g together. Where the memory controller is not
// on cgroup v2 it is refused with the reason: a limit that is only believed in is worse than none, and the limits of
// setrlimit(2) count something else (address space, one process).
func (g *Group) LimitMemory(limit int64) error {
	if err := g.CanLimitMemory(); err != nil {
		return err
	}
	if err := g.root.enable("memory", g.run); err != nil {
		return err
	}
	if err := write(g.run, "memory.max", strconv.FormatInt(limit, 10)); err != nil {
		return fmt.Errorf("cannot set the memory limit: %w", err)
	}
	return nil
}

// LimitTasks lets a service use three quarters of the task limit that it shares with hanode and the other services
// (TasksMax in systemd), so that a leak leaves them the rest. It does nothing if there is no such limit.
func (g *Group) LimitTasks() error {
	if !slices.Contains(g.root.report.Controllers, "pids") {
		return nil
	}
	top := filepath.Dir(g.root.dir)
	text, _ := readShort(filepath.Join(top, "pids.max")) // the root cgroup has none
	shared, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		return nil
	}
	// The kernel would accept this controller and make top a thread root, whose child cgroups cannot have processes.
	if hasOwnProcesses(top) {
		return fmt.Errorf("the daemon runs directly in the cgroup %s; %s", top, updateUnit)
	}
	if err := g.root.enable("pids", g.Path()); err != nil {
		return err
	}
	return write(g.Path(), "pids.max", strconv.Itoa(shared-shared/4))
}

// enable passes a controller down from the parent of the root to dir, which is the root or below it.
func (r *Root) enable(controller, dir string) error {
	parent := filepath.Dir(dir)
	if len(dir) > len(r.dir) {
		if err := r.enable(controller, parent); err != nil {
			return err
		}
	}
	if err := write(parent, "cgroup.subtree_control", "+"+controller); err != nil {
		return fmt.Errorf("cannot enable the %s controller: %w (this fails if the cgroup contains processes); %s", controller, err, updateUnit)
	}
	return nil
}

// CanLimitMemory says, with the reason, when LimitMemory is sure to be refused.
func (g *Group) CanLimitMemory() error {
	switch {
	case g.dirs == nil:
		return fmt.Errorf("cannot limit memory: %s", g.root.report.NotCovered)
	case !slices.Contains(g.root.report.Controllers, "memory"):
		return fmt.Errorf("a memory limit requires the cgroup v2 memory controller, but %s has only %v; boot with systemd.unified_cgroup_hierarchy=1, or remove memory_max",
			filepath.Dir(g.root.dir), g.root.report.Controllers)
	case hasOwnProcesses(filepath.Dir(g.root.dir)):
		return fmt.Errorf("cannot limit memory because the daemon runs directly in the cgroup %s; %s, or remove memory_max", filepath.Dir(g.root.dir), updateUnit)
	}
	return nil
}

// hasOwnProcesses reports whether processes keep a cgroup from enabling controllers for its children. The root cgroup,
// which has no cgroup.type, is exempt from that rule.
func hasOwnProcesses(dir string) bool {
	if _, err := os.Stat(filepath.Join(dir, "cgroup.type")); err != nil {
		return false
	}
	b, _ := readShort(filepath.Join(dir, "cgroup.procs"))
	return len(b) > 0
}
