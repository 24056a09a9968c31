// Package sandbox starts a service in isolation on this machine, and reports whether it became healthy. Drills and `hanode service try` use it.
//
// Run builds a copy-on-write root file system on a thread with a private mount namespace. It then starts the first process of the
// sandbox in new user, mount, PID, network, IPC, UTS and cgroup namespaces. The user namespace maps every ID to itself, so files keep
// their owners while root has no capability outside. Mounts that Run made are locked inside it.
//
// The first process becomes systemd if the service has units. Its child, the driver, runs a one-node cluster and watches the service.
// Killing the first process ends everything, and the kernel kills it when Run's process exits. Only empty cgroups can be left behind,
// which Sweep removes.
//
// The sandbox guards against accidents, not against a hostile program: its root is still UID 0 of the same kernel.
package sandbox

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
)

// Command is the hidden command of the hanode binary that leads to Main.
const Command = "sandbox"

// Config describes one trial.
type Config struct {
	Node       string
	Services   []cluster.ServiceSpec // the one under test, then those that it requires
	Volumes    []Volume              // a volume that is not listed starts empty
	Hide       []string              // directories that appear empty
	Interfaces []spec.Interface      // recreated without a connection to anything; see HostInterfaces
	Timeout    time.Duration
	MemoryMax  int64

	// Try selects the rules of `hanode service try`. The service only has to become ready, as in the real cluster. The sandbox has a
	// normal CPU weight, and starts even on a machine without the memory controller or user namespaces.
	Try bool

	Scratch string // directory for writes to volumes with CopyOnWrite
	MinFree int64  // bytes that must stay free on its file system

	Program string // the hanode binary; "": this one
}

// Volume is a directory of this machine that is mounted at the path of a volume.
type Volume struct {
	Path, Source string
	CopyOnWrite  bool // Source must not change
}

// Result is the outcome of a trial that could be set up.
type Result struct {
	Passed   bool
	Reason   string        // why it did not pass
	Began    time.Time     // when the sandbox was ready, and the spec was applied
	Took     time.Duration // from applying the spec until the service was healthy, or had failed
	Checks   []api.Check
	Output   []string // the last lines of the service's programs
	Untested []string // what this trial could not show
	Decision *api.Decision
}

// Message is one line of JSON from the driver to Run, or from an exported stage to its caller.
type Message struct {
	Step   string  `json:",omitempty"`
	Result *Result `json:",omitempty"`
	Error  string  `json:",omitempty"` // the trial could not be set up
}

// plan is what the processes inside need to know.
type plan struct {
	Node, Service string
	Spec          []byte
	Units         []string
	Systemd       string // its path, if it is needed
	Interfaces    []spec.Interface
	Deadline      time.Duration // for the service to become healthy
	Try           bool
}

const (
	home       = "/run/hanode-sandbox"
	binary     = home + "/hanode"
	planFile   = home + "/plan.json"
	messagesFD = 3

	// reportGrace is how long the driver gets after its deadline to say what it was waiting for.
	reportGrace = 15 * time.Second
)

// Run carries out a trial and removes everything that it created. progress may be nil. An error means that there is no result.
func Run(ctx context.Context, c Config, progress func(string)) (*Result, error) {
	if os.Geteuid() != 0 {
		return nil, errors.New("the sandbox requires root")
	}
	p, untested, err := newPlan(c)
	if err != nil {
		return nil, err
	}
	Sweep()
	raiseLimits()
	box, err := start(c, p)
	if err != nil {
		return nil, err
	}
	limits := new(limits)
	defer func() {
		box.stop()
		limits.remove()
	}()
	weight := drillWeight
	if c.Try {
		weight = normalWeight
	}
	if box.privileged {
		untested = append(untested, "the sandbox ran without a user namespace, so its root had privileges on this machine")
	}
	setOptional(fmt.Sprintf("/proc/%d", box.first.Process.Pid), "oom_score_adj", "0") // it could not lower that itself
	if err := limits.apply(ctx, box.first.Process.Pid, c.MemoryMax, weight); errors.Is(err, errNoMemoryLimit) && c.Try {
		untested = append(untested, "the sandbox ran without a memory limit: "+err.Error())
	} else if err != nil {
		return nil, err
	}
	box.release.Close()

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	late := time.AfterFunc(c.Timeout+reportGrace, func() { cancel(errNoAnswer) })
	defer late.Stop()
	go watchFreeSpace(ctx, c, cancel)
	defer context.AfterFunc(ctx, func() { _ = box.first.Process.Kill() })()

	r, err := ReadMessages(box.messages, progress)
	switch cause := context.Cause(ctx); {
	case limits.outOfMemory():
		r = cmp.Or(r, &Result{})
		r.Passed, r.Reason = false, fmt.Sprintf("the sandbox exceeded its memory limit of %s, and the kernel killed a process", human.Bytes(c.MemoryMax))
	case r != nil:
	case errors.Is(cause, errNoAnswer):
		r = &Result{Reason: fmt.Sprintf("the sandbox did not respond within %v", c.Timeout)}
	case cause != nil:
		return nil, cause
	case errors.Is(err, io.EOF):
		box.stop()
		return nil, fmt.Errorf("the sandbox exited unexpectedly (%v): %s", box.first.ProcessState, strings.Join(box.output.Lines(), "; "))
	default:
		return nil, err
	}
	r.Untested = untested
	return r, nil
}

var errNoAnswer = errors.New("no answer")

// ReadMessages reads until a result or an error arrives. It returns io.EOF if the stream ends first.
func ReadMessages(from io.Reader, progress func(string)) (*Result, error) {
	lines := bufio.NewScanner(from)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		var m Message
		switch err := json.Unmarshal(lines.Bytes(), &m); {
		case err != nil:
			return nil, fmt.Errorf("cannot read the report of the sandbox: %w", err)
		case m.Result != nil:
			return m.Result, nil
		case m.Error != "":
			return nil, errors.New(m.Error)
		case progress != nil:
			progress(m.Step)
		}
	}
	return nil, cmp.Or(lines.Err(), io.EOF)
}

func watchFreeSpace(ctx context.Context, c Config, cancel context.CancelCauseFunc) {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for c.Scratch != "" && ctx.Err() == nil {
		var fs unix.Statfs_t
		if err := unix.Statfs(c.Scratch, &fs); err == nil && int64(fs.Bavail)*int64(fs.Bsize) < c.MinFree {
			cancel(fmt.Errorf("less than %s is free in %s", human.Bytes(c.MinFree), c.Scratch))
		}
		<-tick.C
	}
}

// instance is a started first process. It runs nothing until release is closed.
type instance struct {
	first    *exec.Cmd
	release  io.Closer
	messages *os.File
	output   *Tail
	exited   chan struct{}

	privileged bool // it has no user namespace
}

func start(c Config, p *plan) (*instance, error) {
	messages, theirs, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer theirs.Close()
	b := &instance{messages: messages, output: &Tail{Max: 5}, exited: make(chan struct{})}
	started := make(chan error)
	// The thread gets its own root. It stays until the sandbox exits, because Pdeathsig follows the thread.
	onOwnThread(func() {
		defer close(b.exited)
		err := enterRoot(c, p)
		if err == nil {
			if err = b.startFirst(theirs); err != nil && c.Try {
				b.privileged = true
				err = b.startFirst(theirs)
			}
			if err != nil {
				err = fmt.Errorf("cannot create the namespaces of the sandbox: %w; it requires user namespaces (sysctl user.max_user_namespaces)", err)
			}
		}
		if started <- err; err == nil {
			_ = b.first.Wait() // it is always killed
		}
	})
	if err := <-started; err != nil {
		messages.Close()
		return nil, err
	}
	return b, nil
}

func (b *instance) startFirst(messages *os.File) (err error) {
	stage := stageInitPrivileged
	attr := &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNS | unix.CLONE_NEWPID | unix.CLONE_NEWNET | unix.CLONE_NEWIPC | unix.CLONE_NEWUTS, Setsid: true, Pdeathsig: unix.SIGKILL}
	if !b.privileged {
		stage = stageInit
		attr.Cloneflags |= unix.CLONE_NEWUSER
		attr.UidMappings, attr.GidMappings, attr.GidMappingsEnableSetgroups = identityMap("/proc/self/uid_map"), identityMap("/proc/self/gid_map"), true
	}
	b.first = exec.Command(binary, Command, stage)
	b.first.Env, b.first.Dir, b.first.SysProcAttr = []string{"PATH=" + searchPath}, "/", attr
	b.first.Stdout, b.first.Stderr, b.first.ExtraFiles, b.first.WaitDelay = b.output, b.output, []*os.File{messages}, time.Second
	if b.release, err = b.first.StdinPipe(); err != nil {
		return err
	}
	return b.first.Start()
}

// onOwnThread starts f on a thread that ends with it. That is never the main thread, whose mounts /proc/self shows to all others.
func onOwnThread(f func()) {
	locked := make(chan struct{})
	go func() {
		runtime.LockOSThread()
		if unix.Gettid() == os.Getpid() {
			onOwnThread(f) // cannot get this thread while it is locked
			runtime.UnlockOSThread()
			close(locked)
			return
		}
		close(locked)
		f()
	}()
	<-locked
}

func (b *instance) stop() {
	_ = b.first.Process.Kill()
	<-b.exited
	b.messages.Close()
}

// identityMap maps every ID that exists in this user namespace to itself.
func identityMap(file string) (out []syscall.SysProcIDMap) {
	text, _ := os.ReadFile(file) // without it, the kernel has no user namespaces, which the start reports
	add := func(first, count uint64) {
		if first < math.MaxInt {
			out = append(out, syscall.SysProcIDMap{ContainerID: int(first), HostID: int(first), Size: int(min(count, math.MaxInt))})
		}
	}
	for line := range strings.Lines(string(text)) {
		var first, outside, count uint64
		if _, err := fmt.Sscan(line, &first, &outside, &count); err == nil {
			if count == math.MaxUint32 {
				// Docker and runc take a single range of all IDs for the initial user namespace, and then attempt what is forbidden here.
				add(0, count-1)
				first, count = count-1, 1
			}
			add(first, count)
		}
	}
	return out
}

// The stages of Command. The exported ones read their input as JSON from descriptor 3, write Messages to stdout, and are canceled
// when descriptor 3 is closed.
const (
	StageRun    = "run"    // takes a Config
	StageBackup = "backup" // takes a Backup
	stageInit   = "init"
	stageDrive  = "drive"

	stageInitPrivileged = "init-privileged" // without a user namespace
)

// Main runs a stage of Command and returns its exit status.
func Main(args []string) int {
	var r *Result
	var err error
	to := os.Stdout
	say := func(m Message) { _ = json.NewEncoder(to).Encode(m) } // if the reader is gone, this process is about to be stopped
	step := func(text string) { say(Message{Step: text}) }
	switch stage := strings.Join(args, " "); stage {
	case StageRun:
		r, err = withInput(func(ctx context.Context, c Config) (*Result, error) { return Run(ctx, c, step) })
	case StageBackup:
		r, err = withInput(runBackup)
	case stageInit, stageInitPrivileged:
		to = os.NewFile(messagesFD, "messages")
		err = becomeInit(to, stage == stageInitPrivileged)
	case stageDrive:
		syscall.CloseOnExec(messagesFD)
		to = os.NewFile(messagesFD, "messages")
		r, err = drive(step)
	default:
		fmt.Fprintln(os.Stderr, "hanode: sandbox is an internal command")
		return 2
	}
	if err != nil {
		say(Message{Error: err.Error()})
		return 1
	}
	say(Message{Result: r})
	return 0
}

func withInput[T any](run func(context.Context, T) (*Result, error)) (*Result, error) {
	syscall.CloseOnExec(3)
	input := os.NewFile(3, "input")
	var c T
	if err := json.NewDecoder(input).Decode(&c); err != nil {
		return nil, fmt.Errorf("cannot read the configuration of the sandbox: %w", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		_, _ = io.Copy(io.Discard, input)
		cancel()
	}()
	return run(ctx, c)
}
