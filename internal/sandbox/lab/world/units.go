package world

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// HideUnits hides the slices in which systemd runs the units of this machine's hanode nodes. A starting node kills
// everything in the slice with its name, and a node in the lab can have the same name as a real one.
// The caller must have a private mount namespace.
func HideUnits() error {
	for _, dir := range []string{"/sys/fs/cgroup/hanode.slice", "/sys/fs/cgroup/unified/hanode.slice"} {
		if _, err := os.Stat(dir); err != nil {
			continue // a node cannot reach it either
		}
		if err := unix.Mount("tmpfs", dir, "tmpfs", unix.MS_RDONLY, ""); err != nil {
			return fmt.Errorf("cannot protect the services in %s from the sandbox; use a machine that is not a node: %w", dir, err)
		}
	}
	return nil
}
