// Package cgroup holds the processes of each service together, so that all of them can be frozen, thawed and killed at
// once: what a fence needs, and what no list of process ids can do against a process that forks.
//
// It uses cgroup v2 by its files and nothing else (cgroups(7), Documentation/admin-guide/cgroup-v2.rst): pure v2, or the
// unified hierarchy of a hybrid machine, or a mount of its own where /sys was mounted anew ("ip netns exec"). Groups are
// made below the cgroup in which the daemon was started:
//
//	<own>/hanode-<node>/<service>/born/<process>   exec steps, for some milliseconds; killed with the service, never frozen
//	<own>/hanode-<node>/<service>/run/<process>    programs; killed and frozen with the service
//
// A child is born into its group by CLONE_INTO_CGROUP, and moves itself from born to run. A Watcher follows the processes
// that leave (adopt.go). Apart from that and the daemon itself (subgroup.go), the package never moves a process. It writes to
// a group that it did not make only to enable or disable a controller.
//
// # Why it is correct
//
// cgroup.kill kills every member, those that are being forked, frozen or in sessions of their own included, and a member
// that leaves is followed by the Watcher. "populated 0" in cgroup.events then says that none
// is left. A process that moves from born to run is under the service's cgroup.kill all the time; a kill of one process
// hits born first and run second, so it cannot slip through between.
//
// Why born is never frozen: a child that is born into a frozen group freezes before its exec, and its parent, a thread of
// the daemon, waits in vfork for that exec, holding the lock of all forks. Seen in the lab: the whole daemon could start
// nothing for as long as the group was frozen. What moves into a frozen group freezes there as well, but alone.
//
// A kernel fault shapes this package too: since about 6.14 (seen on 6.18) each cgroup counts its kills, and a process
// born by CLONE_INTO_CGROUP dies at birth unless the count of its parent's group, not its own, is what its group's count
// is. So a group that was ever killed can get no new-born members, and a daemon in a group that was once killed can start
// nobody. Therefore Renew makes a born group anew before each start, and Open finds by trial how often a new group has to
// be killed, empty, to have the daemon's count.
//
// A parent that does not wait for the exec lets its children be born into run (Direct).
//
// Where no cgroup can be made (user namespaces, no cgroup2 in the kernel), Open returns a Root that works on lists of
// processes, found by a mark in their environment and by their parents. Its Report says what that does not cover.
//
// Callers must start every process of a group through Renew, Attr and Env, let it join before it runs foreign code, and
// call Remove only when the group is empty.
package cgroup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Mark is the environment variable by which a process of a group is known where there are no cgroups.
const Mark = "HANODE_GROUP"

// Report says what the groups of a Root are made of.
type Report struct {
	Mode        string   // "cgroup2", "hybrid" (cgroup2, but the memory controller is on v1), "processes" (no cgroups)
	Path        string   // directory of the root group; in mode "processes" the value of the mark
	Controllers []string // that limits may use
	NotCovered  string   // what a kill or freeze may miss, and why; empty: nothing
	NoCgroups   string   // the reason alone: why no cgroup can be used
}

// Root is the group of one node; everything that the node starts is below it.
type Root struct {
	dir    string // in mode processes: ""
	mark   string
	report Report
	mount  *os.File // a mount of our own, kept open
	kills  int      // how often our own group was killed, see the package comment

	withoutKill bool // see Options
}

// Group is a set of processes.
type Group struct {
	root *Root
	mark string
	dirs []string // what is killed, in this order; nil in mode processes
	run  string   // what is frozen
	born string   // where processes are born; "": none are
	fd   *os.File // born, for CLONE_INTO_CGROUP
	new  bool     // born was made just now, and nobody has been born there yet

	unused bool // run was made just now, and nobody has been there yet
	killed bool // Kill was called since run was made
}

// Report says what was found.
func (r *Root) Report() Report { return r.report }

// Path identifies the root. Keep it over a restart: the next incarnation may be started from another cgroup, and what
// is left of this one has to be found (see OpenPath).
func (r *Root) Path() string { return r.report.Path }

// Self is the root as a group: everything below it.
func (r *Root) Self() (*Group, error) {
	if r.dir == "" {
		return &Group{root: r, mark: r.mark}, nil
	}
	return &Group{root: r, mark: r.mark, dirs: []string{r.dir}, run: r.dir}, nil
}

// Group makes (or opens) the group of a service below the root.
func (r *Root) Group(name string) (*Group, error) {
	if err := checkName(name); err != nil {
		return nil, err
	}
	g := &Group{root: r, mark: r.mark + "/" + name}
	if r.dir == "" {
		return g, nil
	}
	dir := filepath.Join(r.dir, name)
	g.dirs, g.run, g.born = []string{dir}, filepath.Join(dir, "run"), filepath.Join(dir, "born")
	return g, g.make(dir, g.run, g.born)
}

// Close releases descriptors; groups and processes stay.
func (r *Root) Close() error {
	if r.mount != nil {
		return r.mount.Close()
	}
	return nil
}

// Sub makes (or opens) the group of a process within the group of a service.
func (g *Group) Sub(name string) (*Group, error) {
	if err := checkName(name); err != nil {
		return nil, err
	}
	sub := &Group{root: g.root, mark: g.mark + "/" + name}
	if g.dirs == nil {
		return sub, nil
	}
	if g.born == "" {
		return nil, fmt.Errorf("cgroup %s cannot contain processes because it does not belong to a service", g.Path())
	}
	sub.run, sub.born = filepath.Join(g.run, name), filepath.Join(g.born, name)
	sub.dirs = []string{sub.born, sub.run}
	_, err := os.Stat(sub.born)
	sub.new = errors.Is(err, fs.ErrNotExist)
	_, err = os.Stat(sub.run)
	sub.unused = errors.Is(err, fs.ErrNotExist)
	return sub, sub.make(sub.run, sub.born)
}

// Direct opens the directory in which a process can be born among the programs of g, frozen if they are. That spares the move from born to run, for which the kernel stops all
// forks and exits of the machine. It is only for parents that do not wait for the exec. The directory is made anew, so that the process survives its birth; again says that nobody but this g can have killed there since the last one.
// An error says that somebody is in it: then the way is that over born. -1: there are no cgroups. The caller closes it.
func (g *Group) Direct(again bool) (int, error) {
	if g.born == "" {
		return -1, nil
	}
	if !g.unused && (!again || g.killed) {
		if err := unix.Rmdir(g.run); err != nil && !errors.Is(err, unix.ENOENT) {
			return -1, fmt.Errorf("cannot recreate the cgroup %s: %w", g.run, err)
		}
		if err := g.root.mkdir(g.run); err != nil {
			return -1, err
		}
	}
	g.unused, g.killed = false, false
	fd, err := unix.Open(g.run, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, fmt.Errorf("cannot open the cgroup %s: %w", g.run, err)
	}
	return fd, nil
}

func (g *Group) make(dirs ...string) error {
	for _, dir := range dirs {
		if err := g.root.mkdir(dir); err != nil {
			return err
		}
	}
	return g.open()
}

func (g *Group) open() error {
	fd, err := os.OpenFile(g.born, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return fmt.Errorf("cannot open the cgroup: %w", err)
	}
	g.fd = fd
	return nil
}

// Path is the group's directory, or its mark in mode "processes".
func (g *Group) Path() string {
	switch {
	case g.dirs == nil:
		return g.mark
	case len(g.dirs) == 1:
		return g.dirs[0]
	}
	return g.run
}

// Cgroups says whether g is a real cgroup.
func (g *Group) Cgroups() bool { return g.dirs != nil }

func (r *Root) mkdir(dir string) error {
	switch err := os.Mkdir(dir, 0o755); {
	case errors.Is(err, fs.ErrExist):
		return nil
	case err != nil:
		return fmt.Errorf("cannot create the cgroup %s: %w", dir, err)
	}
	for range r.kills {
		if err := os.WriteFile(filepath.Join(dir, "cgroup.kill"), []byte("1"), 0); err != nil {
			return fmt.Errorf("cannot prepare the cgroup %s: %w", dir, err)
		}
	}
	return nil
}

// Renew makes the place where processes of g are born anew, so that they survive their birth whatever was killed there
// before. It waits up to renewWait for what is still dying there; an error names what does not. It must not be called
// while a process is being started in g.
func (g *Group) Renew() error {
	if g.born == "" {
		return nil
	}
	if g.new {
		g.new = false
		return nil
	}
	for give := time.Now().Add(renewWait); ; time.Sleep(500 * time.Microsecond) {
		err := unix.Rmdir(g.born)
		if err == nil || errors.Is(err, unix.ENOENT) {
			break
		}
		if !errors.Is(err, unix.EBUSY) || time.Now().After(give) { // busy: somebody in it is not quite gone
			return fmt.Errorf("cannot recreate the cgroup %s: %s: %w", g.born, g.describe(), err)
		}
	}
	if err := g.root.mkdir(g.born); err != nil {
		return err
	}
	g.Close()
	return g.open()
}

// renewWait see Renew.
const renewWait = time.Second

// checkName keeps names from leaving their directory and from meeting the kernel's files.
func checkName(name string) error {
	bad := func(c rune) bool {
		return !(c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || strings.ContainsRune("-_.@", c))
	}
	if name == "" || len(name) > 128 || name[0] == '.' || strings.ContainsFunc(name, bad) || strings.HasPrefix(name, "cgroup.") {
		return fmt.Errorf("invalid cgroup name %q: expected 1 to 128 letters, digits or the characters -_.@, not starting with a dot or \"cgroup.\"", name)
	}
	return nil
}

// Attr makes a process that is started with attr a member of g from its first instruction. The group must stay open
// until the process was started.
func (g *Group) Attr(attr *syscall.SysProcAttr) {
	if g.born != "" {
		attr.UseCgroupFD, attr.CgroupFD = true, int(g.fd.Fd())
	}
}

// Joining opens the file by which a process that was born into g joins those that are frozen with the service: it writes
// "0" to it, and freezes there if they are frozen. nil where there are no cgroups. The caller closes it.
func (g *Group) Joining() (*os.File, error) {
	if g.born == "" {
		return nil, nil
	}
	f, err := os.OpenFile(filepath.Join(g.run, "cgroup.procs"), os.O_WRONLY, 0)
	if err != nil {
		return nil, fmt.Errorf("cannot join the cgroup: %w", err)
	}
	return f, nil
}

// Env is what the environment of each process of g must have besides; nothing where there are cgroups.
func (g *Group) Env() []string {
	if g.dirs != nil {
		return nil
	}
	return []string{Mark + "=" + g.mark}
}

// Freeze asks the kernel to stop all programs of g; see WaitFrozen. A process in an uninterruptible wait keeps the group
// from becoming frozen.
func (g *Group) Freeze() error {
	if g.dirs == nil {
		return g.signal(unix.SIGSTOP)
	}
	return g.withScopes(func(g *Group) error { return write(g.run, "cgroup.freeze", "1") })
}

// Thaw undoes Freeze.
func (g *Group) Thaw() error {
	if g.dirs == nil {
		return g.signal(unix.SIGCONT)
	}
	if g.run == g.root.dir {
		return nil // the root itself is never frozen
	}
	return g.withScopes(func(g *Group) error { return write(g.run, "cgroup.freeze", "0") })
}

// Kill sends SIGKILL to all processes of g and below, frozen ones included. It does not wait for their end: WaitEmpty
// does. Linux before 5.14 has no cgroup.kill; there a Killer does the work.
func (g *Group) Kill() error {
	g.killed = true
	if g.dirs == nil {
		return g.signal(unix.SIGKILL)
	}
	return g.withScopes(func(g *Group) (errs error) {
		for _, dir := range g.dirs {
			if err := g.root.kill(dir); !isGone(err) { // a group that is gone has no members
				errs = errors.Join(errs, err)
			}
		}
		return errs
	})
}

func (r *Root) kill(dir string) error {
	if !r.withoutKill {
		if err := write(dir, "cgroup.kill", "1"); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	if errno := new(Killer).Kill(int(f.Fd())); errno != 0 {
		return fmt.Errorf("cannot kill the processes in %s: %w", dir, errno)
	}
	return nil
}

// State says whether g or a group below it has a process that lives, and whether all of its programs are frozen.
func (g *Group) State() (populated, frozen bool, err error) {
	if g.dirs == nil {
		return g.listState()
	}
	frozen = true
	err = g.withScopes(func(part *Group) error {
		lives, err := livesIn(part.dirs)
		if err != nil {
			return err
		}
		_, still, err := eventsOf(part.run)
		populated, frozen = populated || lives, frozen && (still || part != g && !lives)
		return err
	})
	return populated, frozen && err == nil, err
}

// Lives says whether g or a group below it has a process that lives.
func (g *Group) Lives() (lives bool, err error) {
	if g.dirs == nil {
		lives, _, err := g.listState()
		return lives, err
	}
	err = g.withScopes(func(part *Group) (err error) {
		if !lives {
			lives, err = livesIn(part.dirs)
		}
		return err
	})
	return lives, err
}

func livesIn(dirs []string) (bool, error) {
	for _, dir := range dirs {
		if lives, _, err := eventsOf(dir); lives || err != nil {
			return lives, err
		}
	}
	return false, nil
}

func eventsOf(dir string) (populated, frozen bool, err error) {
	b, err := readShort(filepath.Join(dir, "cgroup.events"))
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENODEV) {
		return false, false, nil // removed: nobody can be in it
	}
	if err != nil {
		return false, false, fmt.Errorf("cannot read the state of the cgroup: %w", err)
	}
	populated, frozen = parseEvents(string(b))
	return populated, frozen, nil
}

// readShort reads a file of the kernel that is at most 128 bytes long, in a third of the calls of os.ReadFile: it is done at each end of a program.
func readShort(path string) ([]byte, error) {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	b := make([]byte, 128)
	n, err := unix.Read(fd, b)
	return b[:max(n, 0)], err
}

func parseEvents(s string) (populated, frozen bool) {
	for line := range strings.Lines(s) {
		switch strings.TrimSpace(line) {
		case "populated 1":
			populated = true
		case "frozen 1":
			frozen = true
		}
	}
	return populated, frozen
}

// WaitEmpty waits until no process of g lives. Its error at the end of ctx names those that still do.
func (g *Group) WaitEmpty(ctx context.Context) error {
	return g.wait(ctx, "exit", func(populated, _ bool) bool { return !populated })
}

// WaitFrozen waits until all processes of g are frozen or have ended.
func (g *Group) WaitFrozen(ctx context.Context) error {
	return g.wait(ctx, "freeze", func(populated, frozen bool) bool { return frozen || !populated })
}

// Processes that sleep freeze within some 100 µs, those that wait for a processor within some milliseconds, and a planned move waits for it: for the time that is
// attentive, g is looked at every look.
const attentive, look = 50 * time.Millisecond, 500 * time.Microsecond

// wait polls cgroup.events. The kernel reports changes of that file by POLLPRI, but at most every 10 ms, so that only a longer wait relies on it.
func (g *Group) wait(ctx context.Context, what string, done func(populated, frozen bool) bool) error {
	var events *os.File
	if g.dirs != nil {
		if f, err := os.Open(filepath.Join(g.run, "cgroup.events")); err == nil {
			events = f
			defer events.Close()
		}
	}
	begin := time.Now()
	for slice := 100 * time.Microsecond; ; slice = min(2*slice, 16*time.Millisecond) {
		if events != nil { // POLLPRI stays set until this descriptor is read, and is set after the open
			if _, err := unix.Pread(int(events.Fd()), make([]byte, 128), 0); err != nil {
				events = nil
			}
		}
		populated, frozen, err := g.State()
		if err != nil {
			return err
		}
		if done(populated, frozen) {
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("the processes in %s did not %s: %s: %w", g.Path(), what, g.describe(), ctx.Err())
		}
		if early := time.Since(begin) < attentive; early || events == nil {
			if early {
				slice = min(slice, look)
			}
			time.Sleep(slice) // no system call: it would keep a processor of the runtime from others
			continue
		}
		fds := []unix.PollFd{{Fd: int32(events.Fd()), Events: unix.POLLPRI}}
		limit := unix.NsecToTimespec(int64(slice))
		unix.Ppoll(fds, &limit, nil)
	}
}

// Remove removes g and the groups below it. They must be empty.
func (g *Group) Remove() error {
	g.Close()
	var errs []error
	for _, dir := range g.dirs {
		errs = append(errs, removeTree(dir))
	}
	return errors.Join(errs...)
}

// RemoveBelow removes the groups within the root, which must be empty, and keeps the root.
func (g *Group) RemoveBelow() error {
	if g.dirs == nil {
		return nil
	}
	entries, err := os.ReadDir(g.Path())
	if err != nil {
		return fmt.Errorf("cannot remove the child cgroups: %w", err)
	}
	for _, e := range entries {
		if e.IsDir() {
			err = errors.Join(err, removeTree(filepath.Join(g.Path(), e.Name())))
		}
	}
	return err
}

// Close releases the descriptor of g; the group stays.
func (g *Group) Close() error {
	if g.fd == nil {
		return nil
	}
	err := g.fd.Close()
	g.fd = nil
	return err
}

func removeTree(dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("cannot remove the cgroup: %w", err)
	}
	for _, e := range entries {
		if e.IsDir() {
			if err := removeTree(filepath.Join(dir, e.Name())); err != nil {
				return err
			}
		}
	}
	// The kernel may need a moment after the last process has ended.
	for n := 0; ; n++ {
		err := unix.Rmdir(dir)
		if err == nil || errors.Is(err, unix.ENOENT) {
			return nil
		}
		if !errors.Is(err, unix.EBUSY) || n == 20 {
			return fmt.Errorf("cannot remove the cgroup %s: %w", dir, err)
		}
		time.Sleep(time.Millisecond)
	}
}

func write(dir, file, value string) error {
	f, err := os.OpenFile(filepath.Join(dir, file), os.O_WRONLY, 0)
	if err != nil {
		return fmt.Errorf("cannot open the cgroup file %s for writing: %w", file, err)
	}
	defer f.Close()
	if _, err := f.WriteString(value); err != nil {
		return fmt.Errorf("cannot write %q to %s/%s: %w", value, dir, file, err)
	}
	return nil
}
