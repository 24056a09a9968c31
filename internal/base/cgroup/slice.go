package cgroup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// What systemd runs for a service is outside the daemon's own cgroup: each unit has a slice that is named after the group of its process, in the slice of the service, in that
// of the node. A slice is frozen and killed as any group; systemd makes and removes it.

// SliceName is the slice of systemd that belongs to g: hanode-a-web.slice for the service web of node a, or with below, hanode-a-web-nginx.slice for its process nginx.
func (g *Group) SliceName(below ...string) string {
	return sliceName(strings.Join(append([]string{g.mark}, below...), "/"))
}

// NodeSlice is the slice that contains the slices of all services of a node.
func NodeSlice(node string) string { return sliceName("hanode-" + node) }

func sliceName(mark string) string {
	parts := strings.Split(strings.TrimPrefix(mark, "hanode-"), "/")
	for i, p := range parts {
		parts[i] = strings.NewReplacer("-", `\x2d`, "@", `\x40`).Replace(p)
	}
	return "hanode-" + strings.Join(parts, "-") + ".slice"
}

// SliceParents are a slice and those in which it lies, the outermost first.
func SliceParents(slice string) (out []string) {
	stem := strings.TrimSuffix(slice, ".slice")
	for i, c := range stem {
		if c == '-' {
			out = append(out, stem[:i]+".slice")
		}
	}
	return append(out, slice)
}

// Slice opens the cgroup of a slice that is there. Never call Remove for it.
func Slice(name string) (*Group, error) {
	info, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return nil, fmt.Errorf("cannot read the mount table: %w", err)
	}
	dir, ok := mountedAt(string(info), "/"+filepath.Join(SliceParents(name)...))
	if !ok {
		return nil, errors.New("cgroup2 is not mounted")
	}
	if err := isCgroup2(dir); err != nil {
		return nil, fmt.Errorf("cannot use the cgroup of %s: %w", name, err)
	}
	return &Group{root: &Root{dir: filepath.Dir(dir)}, mark: name, dirs: []string{dir}, run: dir}, nil
}

// Slice opens the slice in which is what systemd runs for this node; nil: there is none.
func (r *Root) Slice() *Group {
	if r.dir == "" {
		return nil
	}
	g, err := Slice(sliceName(r.mark))
	if err != nil {
		return nil
	}
	return g
}
