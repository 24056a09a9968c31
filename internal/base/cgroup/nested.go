package cgroup

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// RemoveNested removes the cgroups that a program has created inside g, as podman does with --cgroups=split, and
// disables the controllers that it enabled for them. The kernel admits no process to a cgroup with enabled
// controllers, so the next start would fail otherwise. g must be empty.
func (g *Group) RemoveNested() error {
	if g.dirs == nil {
		return nil
	}
	if err := g.RemoveBelow(); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	enabled, _ := os.ReadFile(filepath.Join(g.run, "cgroup.subtree_control")) // an error means that g is gone
	if names := strings.Fields(string(enabled)); len(names) > 0 {
		return write(g.run, "cgroup.subtree_control", "-"+strings.Join(names, " -"))
	}
	return nil
}
