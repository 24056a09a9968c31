package cgroup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// A process can leave its group: pam_systemd moves "su -" into a session scope, and systemd-run and podman create scopes too.
// A scope that holds only processes of one service is adopted. It stays where it is, with its limits and its login session,
// and is frozen, killed and listed with the group that the process came from. From any other cgroup the process is moved back.

// Scope is a cgroup outside a service that has been adopted.
type Scope struct {
	*Group
	ID      uint64 // the kernel's id of the cgroup
	Service uint64 // the id of the watched group
	owner   string // the directory that its first process came from
}

// adoptedBy is the extended attribute that names the root which adopted a scope. The next run of the daemon finds the scope by it.
const adoptedBy = "user.hanode.root"

// watchers maps the directory of each watched group to its *watched. It is global because the same cgroup is opened as several Groups.
var watchers sync.Map

// watched returns the watched group that g is a part of, or nil.
func (g *Group) watched() *watched {
	for dir := g.run; len(dir) > 1; dir = filepath.Dir(dir) {
		if x, ok := watchers.Load(dir); ok {
			return x.(*watched)
		}
	}
	return nil
}

// scopes returns the scopes that belong to g, including those of processes that left a moment ago.
func (g *Group) scopes() []*Group {
	if x := g.watched(); x != nil {
		return x.by.scopesOf(x, g.dirs)
	}
	return nil
}

// withScopes calls f for g, then for its scopes. If a process of the service has moved in the meantime, f may have missed it, so all calls are repeated.
func (g *Group) withScopes(f func(*Group) error) (err error) {
	x := g.watched()
	if x == nil {
		return f(g)
	}
	for range maxPasses {
		before := x.moves()
		err = f(g)
		for _, s := range x.by.scopesOf(x, g.dirs) {
			if e := f(s); !isGone(e) {
				err = errors.Join(err, e)
			}
		}
		if x.moves() == before {
			break
		}
	}
	return err
}

// SubPath is the Path of the group that Sub returns for this name.
func (g *Group) SubPath(name string) string { return filepath.Join(g.run, name) }

// allDirs returns the directories of g and of its scopes.
func (g *Group) allDirs() []string {
	dirs := g.dirs[:len(g.dirs):len(g.dirs)]
	for _, s := range g.scopes() {
		dirs = append(dirs, s.run)
	}
	return dirs
}

func isGone(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENODEV) }

func isWithin(dir, parent string) bool { return dir == parent || strings.HasPrefix(dir, parent+"/") }

// idOf returns the kernel's id of a cgroup, or 0 if it is gone.
func idOf(dir string) uint64 {
	var st unix.Stat_t
	if unix.Stat(dir, &st) != nil {
		return 0
	}
	return st.Ino
}

// foreign opens a cgroup that somebody else has made.
func (r *Root) foreign(dir string) *Group {
	return &Group{root: &Root{dir: filepath.Dir(dir), withoutKill: r.withoutKill}, mark: filepath.Base(dir), dirs: []string{dir}, run: dir}
}

// isScope reports whether a cgroup of this name is created for one session, command or container, and never reused.
func isScope(name string) bool {
	return strings.HasSuffix(name, ".scope") && name != "init.scope" || strings.HasPrefix(name, "libpod-")
}

// scopeAround returns the innermost scope that contains dir, or "".
func scopeAround(dir string) string {
	for ; len(dir) > 1; dir = filepath.Dir(dir) {
		if isScope(filepath.Base(dir)) {
			return dir
		}
	}
	return ""
}

// cgroupOf returns the cgroup v2 path of a process, or "" if the process is gone.
func cgroupOf(pid int) string {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	for line := range strings.Lines(string(b)) {
		if path, ok := strings.CutPrefix(strings.TrimSpace(line), "0::"); ok {
			return path
		}
	}
	return ""
}

// hierarchy returns the directory of the cgroup "/", or "" if it is not mounted.
func (r *Root) hierarchy() string {
	if r.mount != nil {
		return fmt.Sprintf("/proc/self/fd/%d", r.mount.Fd())
	}
	info, _ := os.ReadFile("/proc/self/mountinfo")
	dir, _ := mountedAt(string(info), "/")
	return dir
}

// stableName is the Path of a root without the descriptor number that a private mount puts into it.
func stableName(path string) string {
	if rest, ok := strings.CutPrefix(path, "/proc/self/fd/"); ok {
		return strings.TrimLeft(rest, "0123456789")
	}
	return path
}

// EarlierScopes returns the scopes that were adopted by this root, or by a root with one of the earlier Paths, and still exist.
func (r *Root) EarlierScopes(earlier ...string) (out []*Group) {
	top := r.hierarchy()
	if r.dir == "" || top == "" {
		return nil
	}
	ours := map[string]bool{stableName(r.dir): true}
	for _, path := range earlier {
		ours[stableName(path)] = true
	}
	value := make([]byte, unix.PathMax)
	_ = filepath.WalkDir(top+"/", func(dir string, d fs.DirEntry, err error) error { // a cgroup may go in the meantime
		if err == nil && d.IsDir() && isScope(d.Name()) {
			if n, err := unix.Getxattr(dir, adoptedBy, value); err == nil && ours[string(value[:n])] {
				out = append(out, r.foreign(dir))
			}
		}
		return nil
	})
	return out
}

// moveBack moves a process into the first of the directories that accepts it.
func moveBack(pid int, dirs []string) (err error) {
	for _, dir := range dirs {
		if err = write(dir, "cgroup.procs", strconv.Itoa(pid)); err == nil || errors.Is(err, unix.ESRCH) {
			return nil
		}
	}
	return err
}
