package launch

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/test/leaktest"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/sysfault"
	"github.com/hanode/hanode/internal/test/tier"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want an error with %q", err, text)
	}
}

func errorOf[T any](_ T, err error) error { return err }

// bothWays runs f with the exec helper, and then with the fork server.
func bothWays(t *testing.T, f func(*testing.T)) {
	t.Run("exec helper", func(t *testing.T) { leaktest.Check(t); f(t) })
	t.Run("fork server", func(t *testing.T) { leaktest.Check(t); nursed(t); f(t) })
}

// deny makes a system call fail for the calling test and all its descendants, as SystemCallFilter= would.
// Unless argument is 0, only calls with that first argument fail.
func deny(t *testing.T, call, argument uint32) {
	const load, equal = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
	filter := []unix.SockFilter{
		{Code: load}, {Code: equal, K: call, Jf: 3},
		{Code: load, K: 16}, {Code: equal, K: argument, Jf: uint8(min(argument, 1))},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EIO)},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
	}
	runtime.LockOSThread() // never unlocked, so the filter ends with the test
	must(t, unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0))
	header := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if _, _, e := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(&header))); e != 0 {
		t.Skip("needs seccomp: ", e)
	}
}

func needOtherUsers(t *testing.T) {
	if nstest.NeedRoot(t); setgroupsDenied() {
		t.Skip("needs root outside a user namespace")
	}
}

func TestAProgramDoesNotRunIfOneOfItsSettingsCannotBeApplied(t *testing.T) {
	needOtherUsers(t)
	user, caps, host := Program{User: "4242"}, Program{Caps: []int{unix.CAP_CHOWN}}, Program{Hostname: "db"}
	for _, c := range []struct {
		p              Program
		call, argument uint32
		helper, server string // their errors
	}{
		{user, unix.SYS_SETGROUPS, 0, "supplementary groups of user 4242", "supplementary groups of user 4242"},
		{user, unix.SYS_SETRESGID, 0, "switch to group 4242", "switch to the group of user 4242"},
		{user, unix.SYS_SETRESUID, 0, "switch to user 4242", "switch to user 4242"},
		{Program{NoNewPrivs: true}, unix.SYS_PRCTL, unix.PR_SET_NO_NEW_PRIVS, "no_new_privileges", "no_new_privileges"},
		{caps, unix.SYS_PRCTL, unix.PR_SET_KEEPCAPS, "cannot retain capabilities", ""},
		{caps, unix.SYS_CAPSET, 0, "that the daemon does not have", ""},
		{caps, unix.SYS_PRCTL, unix.PR_CAP_AMBIENT, "cannot grant capability 0", ""},
		{host, unix.SYS_UNSHARE, 0, "RestrictNamespaces", ""},
		{host, unix.SYS_SETHOSTNAME, 0, "ProtectHostname", ""},
		{Program{}, unix.SYS_SETPRIORITY, 0, "cannot reset the nice value", ""},
		{Program{}, unix.SYS_CLOSE_RANGE, 4, "", "cannot set up the process"},
	} {
		t.Run(cmp.Or(c.helper, c.server), func(t *testing.T) {
			runtime.LockOSThread()
			must(t, unix.Unshare(unix.CLONE_NEWUTS)) // a bug must not rename the host
			deny(t, c.call, c.argument)
			if c.p.Argv = []string{"true"}; c.helper != "" {
				wantError(t, Succeed(t.Context(), c.p), c.helper)
			}
			if c.server != "" {
				nursed(t)
				wantError(t, Succeed(t.Context(), c.p), c.server)
			}
		})
	}
}

func TestAProgramGetsItsHostnameAndCapabilities(t *testing.T) {
	needOtherUsers(t)
	runtime.LockOSThread()
	must(t, unix.Unshare(unix.CLONE_NEWUTS)) // a bug must not rename the host
	nursed(t)                                // which leaves such a program to the exec helper
	p := program("sh", "-c", "echo $(uname -n) $(grep CapEff /proc/self/status)")
	p.User, p.Hostname, p.Caps = "4242", "svc-host", []int{unix.CAP_CHOWN}
	if r, err := Run(t.Context(), p); err != nil || string(r.Output) != "svc-host CapEff: 0000000000000001\n" {
		t.Errorf("got %q, %v", r.Output, err)
	}
	if name, _ := os.Hostname(); name == p.Hostname {
		t.Error("the daemon's hostname has changed")
	}
}

func TestAProgramGetsOnlyItsOwnDescriptorsAndItsOwnSession(t *testing.T) {
	g := group(t)
	bothWays(t, func(t *testing.T) {
		p := program("sh", "-c", `read input; read _ _ _ _ _ session _ </proc/self/stat
			echo $input $((session-$$)) $(ulimit -n); test ! -e /proc/self/fd/3 -a ! -e /proc/self/fd/4`)
		p.Cgroup, p.Input, p.FilesMax = sub(t, g, "p"), []byte("hello\n"), 123
		if r, err := Run(t.Context(), p); err != nil || r.Code != 0 || string(r.Output) != "hello 0 123\n" {
			t.Errorf("got %q, status %d, %v", r.Output, r.Code, err)
		}
	})
}

// A daemon that was started with nohup ignores SIGHUP. A shell cannot trap a signal that it has inherited as ignored.
func TestAProgramDoesNotInheritIgnoredSignals(t *testing.T) {
	signals := []os.Signal{unix.SIGHUP, unix.SIGINT, unix.SIGTERM, unix.SIGPIPE}
	signal.Ignore(signals...)
	defer func() { // Reset alone would leave them ignored
		signal.Notify(make(chan os.Signal, 1), signals...)
		signal.Reset(signals...)
	}()
	bothWays(t, func(t *testing.T) {
		for _, s := range signals {
			r, err := Run(t.Context(), program("sh", "-c", fmt.Sprintf("kill -%d $$", s)))
			if err != nil || r.Code != -1 {
				t.Errorf("the program survived %q: status %d, %v", s, r.Code, err)
			}
		}
	})
}

func TestAnInvalidProgramIsRefusedWithTheReason(t *testing.T) {
	dir := t.TempDir()
	must(t, os.WriteFile(dir+"/text", []byte("no interpreter"), 0o755))
	noMemoryController, err := cgroup.Open(cgroup.Options{Name: fmt.Sprint("launch-", os.Getpid()), Processes: true})
	must(t, err)
	g, err := noMemoryController.Group("s")
	must(t, err)
	bothWays(t, func(t *testing.T) {
		for want, p := range map[string]Program{
			"exec format error":   {Argv: []string{"./text"}, Dir: dir},
			"$PATH in " + dir:     {Argv: []string{"true"}, Env: []string{"PATH=" + dir}},
			"invalid umask":       {Argv: []string{"true"}, Umask: "999"},
			"not in /etc/group":   {Argv: []string{"true"}, Groups: []string{"no-such-group"}},
			"cannot limit memory": {Argv: []string{"true"}, Cgroup: g, MemoryMax: 1 << 30},
			"cannot start true":   {Argv: []string{"true", "a\x00b"}},
		} {
			wantError(t, errorOf(Run(t.Context(), p)), want)
		}
	})
}

func TestEachFailedSystemCallOfAStartIsReported(t *testing.T) {
	p := Program{Argv: []string{"true"}, Input: []byte("x"), Cgroup: sub(t, group(t), "p"), Lingers: true}
	must(t, p.Cgroup.Close())
	leaktest.Check(t)
	defer p.Cgroup.Close()
	must(t, p.Cgroup.Renew()) // only the first call does nothing
	sysfault.Sweep{}.Run(t, func(attempt sysfault.Attempt) {
		attempt(func() error { return Succeed(t.Context(), p) })
	})
}

func TestTheExecHelperReportsInvalidInstructions(t *testing.T) {
	for want, args := range map[string][]string{
		"internal command of the daemon\n":   {"true"},
		"of the daemon: unexpected end":      {"{", "--", "true"},
		"cannot join the service's cgroup: ": {`{"join":999,"status":998}`, "--", "true"},
	} {
		out, _ := exec.Command(self, append([]string{Subcommand}, args...)...).CombinedOutput()
		if !strings.Contains(string(out), want) {
			t.Errorf("%s: got %q", args, out)
		}
	}
}

func TestAnUnreadableStatusIsNotASuccessfulStart(t *testing.T) {
	status, w, err := os.Pipe()
	must(t, err)
	must(t, errorOf(w.Write([]byte{failed})))
	wantError(t, (&Running{status: w}).Exec(tier.Hang), "bad file descriptor")
	wantError(t, (&Running{status: status}).Exec(tier.Hang), "did not start")
}
