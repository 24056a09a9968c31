package sandbox

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"strings"
	"syscall"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/test/mutation/probe"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/tier"
)

// onScratchMachine runs the body of a test as PID 1 of new namespaces, with an empty cgroup and a root file system in
// memory. The body may change any file, mount or variable. It has the programs of this machine, but no systemd.
func onScratchMachine(t *testing.T, body func()) {
	const variable = "SANDBOX_TEST_ROOT"
	if root := os.Getenv(variable); root != "" && os.Getpid() == 1 {
		enterScratchRoot(t, root)
		debug.SetGCPercent(-1) // a collection would close leaked files
		body()
		return
	}
	nstest.NeedRoot(t)
	if target, _ := os.Readlink("/lib"); !strings.HasSuffix(target, "usr/lib") {
		t.Skip("needs /lib in /usr")
	}
	groups, err := cgroup.Open(cgroup.Options{Name: fmt.Sprint("scratch-", os.Getpid())})
	must(t, err)
	defer groups.Close()
	dir, err := os.Open(groups.Path())
	if err != nil {
		t.Skip("needs cgroup v2")
	}
	defer dir.Close()
	group, err := groups.Self()
	must(t, err)
	defer group.Remove()
	cmd := exec.Command("/proc/self/exe", "-test.v", "-test.run=^"+t.Name()+"$", "-test.timeout="+tier.Hang.String())
	cmd.Env = []string{variable + "=" + t.TempDir(), "PATH=" + searchPath, "GORACE=atexit_sleep_ms=0"}
	cmd.SysProcAttr = &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(dir.Fd()),
		Cloneflags: unix.CLONE_NEWPID | unix.CLONE_NEWNET, Unshareflags: unix.CLONE_NEWNS | unix.CLONE_NEWCGROUP}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v:\n%s", err, out)
	} else if strings.Contains(string(out), "--- SKIP") {
		t.Skipf("%s", out)
	}
}

func enterScratchRoot(t *testing.T, root string) {
	mount(t, "tmpfs", root, "tmpfs", 0)
	must(t, os.Chdir(root))
	mount(t, "proc", "proc", "proc", 0)
	mount(t, "sysfs", "sys", "sysfs", unix.MS_RDONLY)
	mount(t, "cgroup2", "."+cgroupRoot, "cgroup2", 0)
	mount(t, "/usr", "host", "", unix.MS_BIND)
	mount(t, "", "host", "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY)
	if unix.Access(probe.Dir, unix.F_OK) == nil {
		mount(t, probe.Dir, "."+probe.Dir, "", unix.MS_BIND)
	}
	write(t, "dev/null", "")
	must(t, unix.Mount("/dev/null", "dev/null", "", unix.MS_BIND, ""))
	must(t, os.MkdirAll("usr/lib", 0o755))
	for _, name := range []string{"bin", "lib", "lib64"} {
		must(t, os.Symlink("usr/"+name, name))
	}
	for _, path := range append(glob("/usr/lib/*"), "/usr/bin", "/usr/lib64") {
		if path != "/usr/lib/systemd" {
			must(t, os.Symlink("/host"+strings.TrimPrefix(path, "/usr"), "."+path))
		}
	}
	must(t, unix.PivotRoot(".", "."))
	must(t, unix.Unmount(".", unix.MNT_DETACH))
	mount(t, "", "/", "", unix.MS_REC|unix.MS_SHARED) // as under systemd
}

func mount(t *testing.T, source, at, kind string, flags uintptr) {
	t.Helper()
	must(t, os.MkdirAll(at, 0o755))
	must(t, unix.Mount(source, at, kind, flags, ""))
}

func write(t *testing.T, path, text string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o755))
	must(t, os.WriteFile(path, []byte(text), 0o755))
}

func script(t *testing.T, path, text string) { write(t, path, "#!/bin/sh\n"+text+"\n") }

func writePlan(t *testing.T, p plan) {
	text, err := json.Marshal(p)
	must(t, err)
	write(t, planFile, string(text))
}

// replaceProc replaces a file in /proc of the scratch machine.
func replaceProc(t *testing.T, path, text string) {
	write(t, "/tmp"+path, text)
	must(t, unix.Mount("/tmp"+path, path, "", unix.MS_BIND, ""))
}

func glob(pattern string) []string {
	paths, _ := filepath.Glob(pattern)
	return paths
}

// read joins the contents of the files that match the patterns.
func read(patterns ...string) string {
	var all []string
	for _, pattern := range patterns {
		for _, path := range glob(pattern) {
			text, _ := os.ReadFile(path)
			all = append(all, string(text))
		}
	}
	return strings.Join(all, " ")
}

// checkFiles returns a function that fails the test if more files are open than now.
func checkFiles(t *testing.T) func() {
	count := func() (n int) {
		for _, fd := range glob("/proc/self/fd/*") {
			if target, _ := os.Readlink(fd); !strings.HasPrefix(target, "anon_inode:") { // of the runtime and of sysfault
				n++
			}
		}
		return n
	}
	before := count()
	return func() {
		t.Helper()
		if leaked := count() - before; leaked > 0 {
			t.Errorf("%d files were left open", leaked)
		}
	}
}

// onNewThread runs f on a thread whose root and namespaces it may change.
func onNewThread(f func()) {
	done := make(chan struct{})
	onOwnThread(func() {
		defer close(done)
		f()
	})
	<-done
}

// refuse makes a system call fail with EPERM if the masked bits of its first argument have a value. The flags are
// those of seccomp(2). Without any, only the calling thread is affected.
func refuse(t *testing.T, flags uintptr, call, mask, value uint32) {
	const load, jumpIfEqual = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_JEQ
	filter := []unix.SockFilter{{Code: load}, {Code: jumpIfEqual, K: call, Jf: 4},
		{Code: load, K: 16}, {Code: unix.BPF_ALU | unix.BPF_AND, K: mask}, {Code: jumpIfEqual, K: value, Jf: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EPERM)}, {Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW}}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if r, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program))); r != 0 {
		t.Errorf("seccomp: %v", errno)
	}
}
