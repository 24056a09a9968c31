// Package launch starts one program of an operator: born into its cgroup, without the real-time scheduling, locked
// memory and OOM score of the daemon, as its user, with its limits, in its directory.
//
// The way leads through our own binary (the exec step): a process can only take some of these off itself, between fork
// and exec, and a Go program must not run code there. So the daemon starts "hanode exec-child {…} -- argv…", which does
// nothing but that and then becomes the program. It costs some milliseconds at a start and nothing afterwards. A daemon
// that starts much keeps a process that has taken them off and forks (KeepNursery): then a start costs less than one.
//
// It never restarts anything and never decides when: that is supervise's.
//
// Errors of the step come back over a pipe that closes itself at the exec (close-on-exec), so Start knows the difference
// between "runs" and "could not be run", with the reason.
//
// Callers must call Wait once for every child that Start returned.
package launch

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/base/rt"
)

// Subcommand is the hidden subcommand of our binary that is the exec step: cmd/hanode calls Child with the arguments
// after it.
const Subcommand = "exec-child"

// self is our own binary.
const self = "/proc/self/exe"

// Program is what to start.
type Program struct {
	Argv     []string // argv[0] is looked for in PATH of Env if it has no slash
	Env      []string // complete: nothing of the daemon's environment is added
	Dir      string   // "": /
	User     string   // name or number; "": as we are
	Group    string   // name or number; "": the user's
	FilesMax int      // RLIMIT_NOFILE; 0: the system's
	Caps     []int    // capabilities that User keeps

	Groups     []string // supplementary groups, in addition to those of User
	Umask      string   // octal; "": 0022
	NoNewPrivs bool     // PR_SET_NO_NEW_PRIVS
	Hostname   string   // set in a UTS namespace of its own; "": the machine's

	Cgroup    *cgroup.Group // may be nil
	Again     bool          // programs ran in Cgroup before, and nobody else kills there
	Lingers   bool          // Run leaves what the program has started in Cgroup alone, unless it kills the program
	MemoryMax int64         // memory.max of Cgroup in bytes; 0: none

	Input  []byte   // what it reads from its stdin; nil: /dev/null
	Stdout *os.File // nil: /dev/null
	Stderr *os.File
	Files  []*os.File // descriptors 3, 4, ...

	OutputMax int64 // how many bytes of output Run keeps; 0: 4 KiB
}

// Running is a program that runs, or was about to.
type Running struct {
	Pid     int
	process *os.Process
	status  *os.File
	program *Program

	mu     sync.Mutex
	exited bool
}

// step is what the exec step is told.
type step struct {
	Dir        string   `json:"dir"`
	Cred       bool     `json:"cred,omitempty"`
	UID        uint32   `json:"uid,omitempty"`
	GID        uint32   `json:"gid,omitempty"`
	Groups     []uint32 `json:"groups,omitempty"`
	FilesMax   int      `json:"files,omitempty"`
	Caps       []int    `json:"caps,omitempty"`
	Umask      int      `json:"umask"`
	NoNewPrivs bool     `json:"nnp,omitempty"`
	Hostname   string   `json:"hostname,omitempty"`
	Join       int      `json:"join,omitempty"` // descriptor of cgroup.procs; 0: none
	Status     int      `json:"status"`         // descriptor for errors
}

// Start starts p and returns as soon as the exec step runs: within a millisecond, as a rule. Exec says when the program
// itself runs.
func Start(p Program) (*Running, error) {
	if simulated.Load() != nil {
		return nil, fmt.Errorf("cannot start %s in simulated time", p.Argv)
	}
	if len(p.Argv) == 0 || p.Argv[0] == "" {
		return nil, errors.New("cannot start a program with an empty argument list")
	}
	st := step{Dir: p.Dir, FilesMax: p.FilesMax, Caps: p.Caps, Umask: 0o022, NoNewPrivs: p.NoNewPrivs, Hostname: p.Hostname, Status: 3 + len(p.Files)}
	if st.Dir == "" {
		st.Dir = "/"
	}
	if p.Umask != "" {
		mask, err := strconv.ParseUint(p.Umask, 8, 9)
		if err != nil {
			return nil, fmt.Errorf("invalid umask %q: expected an octal number up to 0777", p.Umask)
		}
		st.Umask = int(mask)
	}
	if p.User != "" || p.Group != "" || len(p.Groups) > 0 {
		cred, err := lookup(p.User, p.Group, p.Groups)
		if err != nil {
			return nil, err
		}
		if cred != nil {
			st.Cred, st.UID, st.GID, st.Groups = true, cred.UID, cred.GID, cred.Groups
		}
	}
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer null.Close()
	status, statusW, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("cannot start %s: %w", p.Argv[0], err)
	}
	defer statusW.Close()
	stdin := null
	if p.Input != nil {
		if stdin, err = inputFile(p.Input); err != nil {
			status.Close()
			return nil, fmt.Errorf("cannot start %s: %w", p.Argv[0], err)
		}
		defer stdin.Close()
	}
	files := append([]*os.File{stdin, orNull(p.Stdout, null), orNull(p.Stderr, null)}, p.Files...)
	process, err := p.begin(st, files, statusW)
	if err != nil {
		status.Close()
		if errors.Is(err, errGone) {
			return startAgain(p, err)
		}
		return nil, err
	}
	return &Running{Pid: process.Pid, process: process, status: status, program: &p}, nil
}

// begin has the nursery start the program, if there is one and it can, else the exec step.
func (p *Program) begin(st step, files []*os.File, status *os.File) (*os.Process, error) {
	env := p.Env
	if p.Cgroup != nil {
		env = append(env[:len(env):len(env)], p.Cgroup.Env()...)
	}
	if n := present.Load(); n != nil {
		pid, err := n.start(st, p, env, append(files[:len(files):len(files)], status))
		if err == nil {
			return os.FindProcess(pid) // a child of ours: the number is its own until we wait for it
		}
		if !errors.Is(err, errUnfit) {
			return nil, err
		}
	}
	attr := &os.ProcAttr{Dir: "/", Env: env, Sys: &syscall.SysProcAttr{Setsid: true}}
	if p.Cgroup != nil {
		join, err := p.Cgroup.Joining()
		if err != nil {
			return nil, err
		}
		if join != nil {
			defer join.Close()
			st.Join, st.Status = st.Status, st.Status+1
			files = append(files[:len(files):len(files)], join)
		}
		if err := p.Cgroup.Renew(); err != nil {
			return nil, err
		}
		if err := p.limit(); err != nil {
			return nil, err
		}
		p.Cgroup.Attr(attr.Sys)
	}
	attr.Files = append(files[:len(files):len(files)], status)
	told, err := json.Marshal(st)
	if err != nil {
		return nil, err
	}
	process, err := os.StartProcess(self, append([]string{self, Subcommand, string(told), "--"}, p.Argv...), attr)
	runtime.KeepAlive(p.Cgroup)
	if err != nil {
		return nil, fmt.Errorf("cannot start %s through %s: %w", p.Argv[0], self, err)
	}
	rt.Calm(process.Pid) // the step itself takes some milliseconds of a processor
	return process, nil
}

func (p *Program) limit() error {
	if p.MemoryMax <= 0 {
		return nil
	}
	return p.Cgroup.LimitMemory(p.MemoryMax)
}

// inputFile is a file in memory that holds b: unlike a pipe it needs nobody who writes while the program reads.
func inputFile(b []byte) (*os.File, error) {
	fd, err := unix.MemfdCreate("stdin", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("memfd_create", err)
	}
	f := os.NewFile(uintptr(fd), "stdin")
	if _, err = f.Write(b); err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

func orNull(f, null *os.File) *os.File {
	if f == nil {
		return null
	}
	return f
}

// Exec waits until the program itself runs (nil) or the exec step has said why it cannot, for at most d. A step that
// died without a word is no error here: Wait tells of it. It must be called by one goroutine, once.
func (r *Running) Exec(d time.Duration) error {
	defer r.status.Close()
	r.status.SetReadDeadline(time.Now().Add(d))
	b, err := io.ReadAll(io.LimitReader(r.status, 4096))
	if len(b) > 0 && b[0] == failed {
		return whyNot(b, r.program)
	}
	if len(b) > 0 {
		return errors.New(string(bytes.TrimSpace(b)))
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("pid %d did not execute its program within %v; the machine is overloaded or the cgroup is frozen", r.Pid, d)
	}
	return err
}

// setgroupsDenied says whether this process is in a user namespace that an ordinary user made, in which nobody's groups can be changed
// (user_namespaces(7)). Its root then keeps the groups that the ordinary user has outside.
func setgroupsDenied() bool {
	b, err := os.ReadFile("/proc/self/setgroups")
	return err == nil && strings.TrimSpace(string(b)) == "deny"
}

// catchIgnoredSignals keeps programs from inheriting an ignored signal, for example from nohup: exec resets only signals that have a handler.
// The Go runtime installs one for all other signals that are used to stop or reload a program.
func catchIgnoredSignals() {
	for _, s := range []os.Signal{unix.SIGHUP, unix.SIGINT} {
		if signal.Ignored(s) {
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
}

// Child is the exec step: args are the arguments after Subcommand. It returns only if the program could not be started;
// the error has then been told to the daemon, and the caller exits with status 127.
func Child(args []string) error {
	catchIgnoredSignals()
	if len(args) == 1 && args[0] == stay {
		return runNursery()
	}
	runtime.LockOSThread() // scheduling is the thread's, and the thread that calls exec is the one that stays
	if len(args) < 3 || args[1] != "--" {
		return errors.New("exec-child is an internal command of the daemon")
	}
	var st step
	if err := json.Unmarshal([]byte(args[0]), &st); err != nil {
		return fmt.Errorf("exec-child is an internal command of the daemon: %w", err)
	}
	unix.CloseOnExec(st.Status)
	if st.Join != 0 {
		unix.CloseOnExec(st.Join)
	}
	err := become(st, args[2:])
	msg := []byte(err.Error())
	unix.Write(st.Status, msg[:min(len(msg), 4096)])
	return err
}

func become(st step, argv []string) error {
	if st.Join != 0 {
		if _, err := unix.Write(st.Join, []byte("0")); err != nil {
			return fmt.Errorf("cannot join the service's cgroup: %w", err)
		}
	} // if the service is frozen, we wait here
	if err := rt.Reset(); err != nil {
		return err
	}
	if err := setHostname(st.Hostname); err != nil {
		return err
	}
	unix.Umask(st.Umask)
	if st.NoNewPrivs {
		if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
			return fmt.Errorf("cannot set no_new_privileges: %w", err)
		}
	}
	if st.FilesMax > 0 {
		lim := syscall.Rlimit{Cur: uint64(st.FilesMax), Max: uint64(st.FilesMax)}
		if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &lim); err != nil {
			return filesRefused(st.FilesMax, err)
		}
	}
	if err := keepCaps(st.Caps); err != nil {
		return err
	}
	if st.Cred {
		groups := make([]int, len(st.Groups))
		for i, g := range st.Groups {
			groups[i] = int(g)
		}
		if err := syscall.Setgroups(groups); err != nil && !(os.Getuid() == int(st.UID) && setgroupsDenied()) {
			return fmt.Errorf("cannot set the supplementary groups of user %d: %w", st.UID, err)
		}
		if err := syscall.Setresgid(int(st.GID), int(st.GID), int(st.GID)); err != nil {
			return fmt.Errorf("cannot switch to group %d: %w", st.GID, err)
		}
		if err := syscall.Setresuid(int(st.UID), int(st.UID), int(st.UID)); err != nil {
			return fmt.Errorf("cannot switch to user %d: %w", st.UID, err)
		}
	}
	if err := raiseCaps(st.Caps); err != nil {
		return err
	}
	if err := os.Chdir(st.Dir); err != nil {
		return fmt.Errorf("cannot change to the working directory (dir): %w", err)
	}
	path, err := LookPath(argv[0], os.Environ())
	if err != nil {
		return err
	}
	if err := syscall.Exec(path, argv, os.Environ()); err != nil {
		return fmt.Errorf("cannot execute %s: %w", path, err)
	}
	return nil
}

// Own is how a daemon starts its own program again through the exec step. It is the ordinary path, which ps(1) shows, unless
// a package has replaced the file there: a daemon and its children must be of one version.
func Own() string {
	path, err := os.Readlink(self)
	if err != nil {
		return self
	}
	running, err := os.Stat(self)
	if err != nil {
		return self
	}
	if there, err := os.Stat(path); err != nil || !os.SameFile(running, there) {
		return self
	}
	return path
}

func filesRefused(n int, err error) error {
	return fmt.Errorf("cannot set files_max = %d: %w (to exceed the daemon's own limit, raise LimitNOFILE in its unit)", n, err)
}

// LookPath finds an executable as execvp(3) does, in the PATH of env.
func LookPath(name string, env []string) (string, error) {
	if strings.Contains(name, "/") {
		return name, executable(name)
	}
	for _, p := range candidates(name, env) {
		if executable(p) == nil {
			return p, nil
		}
	}
	return "", fmt.Errorf("%s: %w in %s", name, exec.ErrNotFound, searched(env))
}

// candidates are the files that a program's name may mean.
func candidates(name string, env []string) (out []string) {
	if strings.Contains(name, "/") {
		return []string{name}
	}
	for _, dir := range filepath.SplitList(searched(env)) {
		if dir != "" {
			out = append(out, filepath.Join(dir, name))
		}
	}
	return out
}

func searched(env []string) string {
	dirs := DefaultPath
	for _, v := range env {
		if p, ok := strings.CutPrefix(v, "PATH="); ok {
			dirs = p
		}
	}
	return dirs
}

// DefaultPath is where programs are looked for unless their env says otherwise.
const DefaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

func executable(path string) error {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return err
	case info.IsDir():
		return fmt.Errorf("%s is a directory, not a program", path)
	case info.Mode()&0o111 == 0:
		return fmt.Errorf("%s is not executable; fix it with chmod +x", path)
	}
	return nil
}
