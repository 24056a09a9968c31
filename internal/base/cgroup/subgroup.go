package cgroup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// A cgroup can pass controllers to its children only while it has no processes of its own, and accepts no process while it does.
// The daemon therefore moves from the cgroup of its systemd unit into a subgroup. After it has exited, the controllers must be disabled
// again, or systemd could not start the next daemon while any child of the last one is left. DelegateSubgroup= would make both steps
// unnecessary, but needs systemd 254.

const (
	// SubgroupVariable is set to 1 by a unit that runs ResetCommand in ExecStopPost=.
	SubgroupVariable = "HANODE_SUBGROUP"
	// ResetCommand is the internal command that calls Reset.
	ResetCommand = "reset-cgroup"

	daemonGroup  = "daemon"
	controlGroup = ".control" // where systemd runs ExecStopPost= of a unit with Delegate=
)

// EnterSubgroup moves this process out of its unit's cgroup, if the unit asks for that. It must precede the start of any child.
func EnterSubgroup() error {
	if os.Getenv(SubgroupVariable) != "1" {
		return nil
	}
	return withOwn(enterSubgroup)
}

// Reset disables all controllers below the cgroup of the unit that runs this process in ExecStopPost=.
func Reset() error { return withOwn(reset) }

func withOwn(f func(own string) error) error {
	own, mount, err := findOwn()
	if err != nil {
		return nil // without cgroup v2 there are no controllers to pass on
	}
	if mount != nil {
		defer mount.Close()
	}
	return f(own)
}

func enterSubgroup(own string) error {
	if !strings.HasSuffix(own, ".service") { // systemd has done it, or this process has only inherited the variable
		return nil
	}
	dir := filepath.Join(own, daemonGroup)
	if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("cannot create the cgroup %s: %w", dir, err)
	}
	return write(dir, "cgroup.procs", "0")
}

func reset(own string) error {
	if filepath.Base(own) != controlGroup {
		return fmt.Errorf("%s is an internal command for ExecStopPost= in a unit with Delegate=, but it runs in the cgroup %s", ResetCommand, own)
	}
	var dirs []string
	_ = filepath.WalkDir(filepath.Dir(own), func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() { // a cgroup that has just been removed needs nothing
			dirs = append(dirs, path)
		}
		return nil
	})
	var errs error
	for _, dir := range slices.Backward(dirs) { // a controller cannot be disabled while a child passes it on
		enabled, _ := readShort(filepath.Join(dir, "cgroup.subtree_control"))
		if names := strings.Fields(string(enabled)); len(names) > 0 {
			if err := write(dir, "cgroup.subtree_control", "-"+strings.Join(names, " -")); !isGone(err) {
				errs = errors.Join(errs, err)
			}
		}
	}
	return errs
}
