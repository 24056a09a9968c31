package cgroup

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// LimitMemory sets the hard limit (memory.max, bytes) of all processes of g together. Where the memory controller is not
// on cgroup v2 it is refused with the reason: a limit that is only believed in is worse than none, and the limits of
// setrlimit(2) count something else (address space, one process).
func (g *Group) LimitMemory(limit int64) error {
	if err := g.CanLimitMemory(); err != nil {
		return err
	}
	// Pass the controller down from the parent of the root to the parent of g.
	top := filepath.Dir(g.root.dir)
	rel, err := filepath.Rel(top, filepath.Dir(g.run))
	if err != nil {
		return fmt.Errorf("cannot set the memory limit of %s: %w", g.run, err)
	}
	dir := top
	for _, part := range append([]string{"."}, strings.Split(rel, "/")...) {
		dir = filepath.Join(dir, part)
		if err := os.WriteFile(filepath.Join(dir, "cgroup.subtree_control"), []byte("+memory"), 0); err != nil {
			return fmt.Errorf("cannot enable the memory controller below %s: %w (this fails if the cgroup contains processes; set Delegate=yes and DelegateSubgroup=daemon in the unit)", dir, err)
		}
	}
	if err := write(g.run, "memory.max", strconv.FormatInt(limit, 10)); err != nil {
		return fmt.Errorf("cannot set the memory limit: %w", err)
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
		return fmt.Errorf("cannot limit memory because the daemon runs directly in the cgroup %s; with systemd 254 or later, set DelegateSubgroup=daemon in a drop-in for hanode.service "+
			"and restart it; otherwise run the program as a systemd unit with MemoryMax=, or remove memory_max", filepath.Dir(g.root.dir))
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
