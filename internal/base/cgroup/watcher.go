package cgroup

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/cgroup/lineage"
)

// Watcher finds the processes that have left the watched groups, and brings them under their group's control again (see adopt.go).
// With a Tracker it misses none, and every operation on a watched Group waits for it. Without one, it finds only what Descendants is shown.
type Watcher struct {
	root    *Root
	tracker *lineage.Tracker // nil: none
	top     string           // the directory of the cgroup "/"
	report  func(Escape)

	mu     sync.Mutex
	groups map[string]*watched // by directory
	scopes map[uint64]*Scope   // by id
}

type watched struct {
	by      *Watcher
	dir     string
	id      uint64
	handled uint64 // the number of moves at the last successful search
	failure error  // of the last search
}

// moves counts the moves of the group's processes. It takes no lock, so that a kill never waits for a search.
func (x *watched) moves() uint64 {
	if x.by.tracker == nil {
		return 0
	}
	return x.by.tracker.Moves(x.id)
}

// Escape is a process that was found outside its group.
type Escape struct {
	Group   string // the directory of the watched group
	Pid     int
	Name    string
	To      string // the cgroup in which it was found
	Adopted bool   // else it was moved back
}

// NewWatcher returns a Watcher for groups of this root and for slices. tracker may be nil. report must not use any Group.
func (r *Root) NewWatcher(tracker *lineage.Tracker, report func(Escape)) *Watcher {
	return &Watcher{root: r, tracker: tracker, top: r.hierarchy(), report: report, groups: map[string]*watched{}, scopes: map[uint64]*Scope{}}
}

// ID is the kernel's id of the cgroup of a whole service.
func (g *Group) ID() uint64 { return idOf(g.Path()) }

// Watch starts watching the group of a whole service. Call it before a process is started there.
func (w *Watcher) Watch(g *Group) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	x := &watched{by: w, dir: g.Path(), id: g.ID()}
	if old := w.groups[x.dir]; old != nil && old.id == x.id {
		return nil
	}
	if w.tracker != nil {
		if err := w.tracker.Watch(x.id); err != nil {
			return err
		}
	}
	w.groups[x.dir] = x
	watchers.Store(x.dir, x)
	return nil
}

// Forget undoes Watch. Call it when the group has been killed.
func (w *Watcher) Forget(g *Group) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if x := w.groups[g.Path()]; x != nil {
		w.forget(x)
	}
}

func (w *Watcher) forget(x *watched) {
	watchers.Delete(x.dir)
	delete(w.groups, x.dir)
	maps.DeleteFunc(w.scopes, func(_ uint64, s *Scope) bool { return s.Service == x.id })
	if w.tracker != nil {
		w.tracker.Forget(x.id)
	}
}

// Close forgets all groups.
func (w *Watcher) Close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, x := range w.groups {
		w.forget(x)
	}
}

// Findings are the result of Look. The maps are keyed by the ID of a watched group.
type Findings struct {
	Scopes   []*Scope
	Handled  map[uint64]uint64 // the number of moves that Scopes account for, if there were any
	Failures map[uint64]error  // a process is outside the group and its scopes
}

// Look deals with all moves so far.
func (w *Watcher) Look() Findings {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.settle(slices.Collect(maps.Values(w.groups))...)
	w.dropRemoved()
	f := Findings{Scopes: slices.Collect(maps.Values(w.scopes)), Handled: map[uint64]uint64{}, Failures: map[uint64]error{}}
	for _, x := range w.groups {
		if x.handled > 0 {
			f.Handled[x.id] = x.handled
		}
		if x.failure != nil {
			f.Failures[x.id] = x.failure
		}
	}
	return f
}

func (w *Watcher) dropRemoved() {
	maps.DeleteFunc(w.scopes, func(id uint64, s *Scope) bool { return idOf(s.run) != id })
}

// scopesOf returns the scopes of x whose processes came from one of the owners.
func (w *Watcher) scopesOf(x *watched, owners []string) (out []*Group) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.groups[x.dir] == x {
		w.settle(x)
	}
	for id, s := range w.scopes {
		if slices.ContainsFunc(owners, func(o string) bool { return isWithin(s.owner, o) }) && idOf(s.run) == id {
			out = append(out, s.Group)
		}
	}
	return out
}

// maxPasses bounds one search on a machine where short-lived processes never stop appearing.
const maxPasses = 8

// settle searches /proc for the processes of those groups that have had a move since their last search.
func (w *Watcher) settle(groups ...*watched) {
	var due map[uint64]*watched
	var moves map[uint64]uint64
	for _, x := range groups {
		if n := x.moves(); n != x.handled {
			if due == nil {
				due, moves = map[uint64]*watched{}, map[uint64]uint64{}
			}
			due[x.id], moves[x.id], x.failure = x, n, nil
		}
	}
	if due == nil {
		return
	}
	err := w.search(due)
	for id, x := range due {
		if x.failure = errors.Join(x.failure, err); x.failure == nil {
			x.handled = moves[id]
		}
	}
}

// search lists /proc again whenever a process has exited or was moved back, because its child may be missing from the list.
func (w *Watcher) search(due map[uint64]*watched) error {
	seen := map[int]bool{}
	for pass, again := 0, true; pass < maxPasses && (again || pass < 2); pass++ {
		pids, err := procNames()
		if err != nil {
			return err
		}
		again = false
		for _, pid := range pids {
			if seen[pid] {
				continue
			}
			seen[pid] = true
			mark, err := w.tracker.MarkOf(pid)
			switch x := due[mark.Path[0]]; {
			case errors.Is(err, unix.ESRCH):
				again = true
			case err != nil:
				return fmt.Errorf("cannot inspect pid %d: %w", pid, err)
			case x != nil && !w.controls(x, cgroupOf(pid)):
				again = true
				w.capture(x, pid, origins(x.dir, mark), func(pid int) bool {
					m, _ := w.tracker.MarkOf(pid)
					return m.Path[0] == x.id
				})
			}
		}
	}
	return nil
}

// origins returns the directories on a mark's path that still exist, the innermost first.
func origins(dir string, mark lineage.Mark) []string {
	out := []string{dir}
	for _, id := range mark.Path[1:] {
		entries, _ := os.ReadDir(dir)
		at := slices.IndexFunc(entries, func(e os.DirEntry) bool { return e.IsDir() && idOf(filepath.Join(dir, e.Name())) == id })
		if id == 0 || at < 0 {
			break
		}
		dir = filepath.Join(dir, entries[at].Name())
		out = append(out, dir)
	}
	slices.Reverse(out)
	return out
}

// controls reports whether the cgroup with this path is killed with x.
func (w *Watcher) controls(x *watched, path string) bool {
	if path == "" {
		return false
	}
	if w.top == "" { // only a part of the hierarchy is mounted
		return strings.Contains(path+"/", "/"+filepath.Base(filepath.Dir(x.dir))+"/"+filepath.Base(x.dir)+"/")
	}
	for ; len(path) > 1; path = filepath.Dir(path) {
		if id := idOf(w.top + path); id == x.id || w.scopes[id] != nil && w.scopes[id].Service == x.id {
			return true
		}
	}
	return false
}

// capture adopts the scope of a process that is outside x, or moves the process back to one of its origins. ours identifies the processes of x.
func (w *Watcher) capture(x *watched, pid int, origins []string, ours func(pid int) bool) {
	path := cgroupOf(pid)
	name, state := nameOf(pid)
	if path == "" || state == "gone" || w.controls(x, path) || state == "Z" && !hasThreads(pid) {
		return
	}
	escape := Escape{Group: x.dir, Pid: pid, Name: name, To: path}
	if scope := scopeAround(path); scope != "" && w.top != "" && !strings.Contains(scope, "/..") {
		escape.Adopted = w.adopt(x, w.top+scope, origins[0], ours)
	}
	if !escape.Adopted {
		if err := moveBack(pid, origins); err != nil {
			x.failure = fmt.Errorf("%s (pid %d) moved from its cgroup to %s and cannot be moved back: %w", name, pid, path, err)
			return
		}
	}
	w.report(escape)
}

// hasThreads reports whether a process whose main thread has exited still has others.
func hasThreads(pid int) bool {
	threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	return len(threads) > 1
}

// MaxScopes is the number of scopes that a node adopts. Processes in further scopes are moved back.
const MaxScopes = 1024

// adopt adopts a scope unless it holds a process of somebody else.
func (w *Watcher) adopt(x *watched, dir, owner string, ours func(pid int) bool) bool {
	if len(w.scopes) >= MaxScopes {
		w.dropRemoved()
	}
	s := &Scope{Group: w.root.foreign(dir), ID: idOf(dir), Service: x.id, owner: owner}
	members, err := procsIn([]string{dir})
	if err != nil || s.ID == 0 || w.scopes[s.ID] != nil || len(w.scopes) >= MaxScopes {
		return false
	}
	for _, pid := range members {
		// A child is listed a moment before it gets its mark.
		if parent, _ := parentOf(pid); pid == 0 || !ours(pid) && !ours(parent) && cgroupOf(pid) != "" {
			return false
		}
	}
	if unix.Setxattr(dir, adoptedBy, []byte(stableName(w.root.dir)), 0) != nil {
		return false
	}
	w.scopes[s.ID] = s
	return true
}
