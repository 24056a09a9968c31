package sandbox

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/failover/supervise"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/mutation/probe"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/tier"
)

// The test binary is the sandbox's own stages, and a stand-in for the daemon inside it.
func TestMain(m *testing.M) {
	switch append(os.Args, "")[1] {
	case Command:
		os.Exit(Main(os.Args[2:]))
	case launch.Subcommand:
		fmt.Fprintln(os.Stderr, supervise.ExecChild(os.Args[2:]))
		os.Exit(127)
	case "own-thread": // prints whether onOwnThread uses the main thread when that is the only free one
		runtime.GOMAXPROCS(1)
		runtime.UnlockOSThread()
		thread := make(chan int)
		onOwnThread(func() { thread <- unix.Gettid() })
		fmt.Print(<-thread == os.Getpid())
	case "init":
	case "run":
		if os.Args[0] == binary {
			panic(runScriptDaemon())
		}
	default:
		os.Exit(m.Run())
	}
}

// runScriptDaemon runs the first process of the spec that it gets, and refuses the spec with that output.
func runScriptDaemon() error {
	os.MkdirAll(filepath.Dir(api.DefaultSocket), 0o755)
	l, err := net.Listen("unix", api.DefaultSocket)
	if err != nil {
		return err
	}
	return http.Serve(l, &fakeDaemon{apply: func(text string) *api.Error {
		s, _ := spec.Parse("sandbox", []byte(text))
		argv := s.Services[0].Processes[0].Start
		out, _ := exec.Command(argv[0], argv[1:]...).CombinedOutput()
		addrs, _ := net.InterfaceAddrs()
		return &api.Error{Code: api.CodeRefused, What: fmt.Sprintf("%s%v", out, addrs)}
	}})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantText(t *testing.T, got any, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(fmt.Sprint(got), part) {
			t.Errorf("%q is missing from:\n%v", part, got)
		}
	}
}

// withProbe makes the directory of package probe visible inside the sandbox, if it exists.
func withProbe(c Config) Config {
	if len(c.Services) > 0 && unix.Access(probe.Dir, unix.F_OK) == nil {
		c.Services[0].Volumes = append(c.Services[0].Volumes, cluster.VolumeSpec{Path: probe.Dir})
		c.Volumes = append(c.Volumes, Volume{Path: probe.Dir, Source: probe.Dir})
	}
	return c
}

// runStage runs an exported stage as the daemon does, and returns its steps and its stderr too.
func runStage(t *testing.T, stage string, input any) (_ *Result, output string, _ error) {
	nstest.NeedRoot(t)
	if c, ok := input.(Config); ok {
		input = withProbe(c)
	}
	theirs, ours, err := os.Pipe()
	must(t, err)
	defer ours.Close()
	defer theirs.Close()
	must(t, json.NewEncoder(ours).Encode(input))
	var stderr strings.Builder
	cmd := exec.Command("/proc/self/exe", Command, stage)
	cmd.ExtraFiles, cmd.Stderr = []*os.File{theirs}, &stderr
	out, exit := cmd.Output()
	r, err := ReadMessages(strings.NewReader(string(out)), func(step string) { fmt.Fprintln(&stderr, step) })
	if (exit == nil) != (err == nil) {
		t.Errorf("the stage reports %v, and exits with %v: %s", err, exit, &stderr)
	}
	return r, stderr.String(), err
}

// machineFiles creates directories with one file each, where a sandbox can see them.
func machineFiles(t *testing.T, names ...string) string {
	nstest.NeedRoot(t)
	dir, err := os.MkdirTemp("/var/tmp", "hanode-test-")
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	var fs unix.Statfs_t
	if must(t, unix.Statfs(dir, &fs)); fs.Type == unix.TMPFS_MAGIC {
		t.Skip("needs /var/tmp on a disk")
	}
	for _, name := range names {
		must(t, os.Mkdir(filepath.Join(dir, name), 0o750))
		must(t, os.WriteFile(filepath.Join(dir, name, "file"), []byte(name), 0o600))
	}
	return dir
}

func scriptSpec(script, blocks string) string {
	return fmt.Sprintf("service \"db\" {\nnodes = [\"a\"]\nprocess \"p\" { start = [\"/bin/sh\", \"-c\", %q] }\n%s\n}\n", script, blocks)
}

func TestASandboxSeesTheMachineAndChangesOnlyItsOwnVolumes(t *testing.T) {
	dir := machineFiles(t, "plain", "hidden", "snapshot", "live", "empty")
	script := `cd ` + dir + `
		for d in plain hidden cow direct empty; do echo "$d has <$(cat $d/file 2>/dev/null)>"; printf changed >$d/file; done
		stat -c '%n mode %a' cow /tmp /dev/shm
		echo devices $(ls /dev) .
		echo links $(ls /sys/class/net) are $(cat /sys/class/net/eth7/flags)
		tr '\0' ' ' </proc/1/cmdline
		grep -h '^0::' /proc/self/cgroup /proc/1/cgroup
		grep Seccomp: /proc/self/status
		cut -d, -f1 /proc/mounts | cut -d' ' -f2-
		test -e /proc/$$/fd/3 || echo no descriptor is inherited
		test -c /dev/null && echo done`
	var volumes string
	for _, name := range []string{"cow", "direct", "empty"} {
		volumes += fmt.Sprintf("volume %q { path = %q }\n", name, dir+"/"+name)
	}
	r, steps, err := runStage(t, StageRun, Config{Node: "a", Try: true, Timeout: tier.Hang, MemoryMax: 1 << 30,
		Services:   parse(t, scriptSpec(script, volumes)).Services,
		Hide:       []string{dir + "/hidden"},
		Volumes:    []Volume{{dir + "/cow", dir + "/snapshot", true}, {dir + "/direct", dir + "/live", false}},
		Interfaces: []spec.Interface{{Name: "eth7", Prefixes: []netip.Prefix{netip.MustParsePrefix("192.0.2.1/24")}}}})
	must(t, err)
	wantText(t, steps, "starting db in the sandbox")
	wantText(t, r.Untested, "the volumes of db started empty")
	wantText(t, r.Reason, "plain has <plain>", "hidden has <>", "cow has <snapshot>", "direct has <live>", "empty has <>",
		"cow mode 750", "/tmp mode 1777", "/dev/shm mode 1777",
		"devices fd full null ptmx pts random shm stderr stdin stdout tty urandom zero .",
		"eth7 ", "sandbox0 ", "are 0x1003", "192.0.2.1/24", memberAddress, binary+" sandbox init", "0::/driver\n0::/init.scope\n", "Seccomp:\t2",
		"/proc/sys proc ro", "/proc/sys/net proc rw", "/sys sysfs ro", "/run tmpfs rw", "/dev tmpfs rw", "/dev/pts devpts rw", "done",
		"no descriptor is inherited")
	for name, want := range map[string]string{"plain": "plain", "hidden": "hidden", "snapshot": "snapshot", "empty": "empty", "live": "changed"} {
		if got, _ := os.ReadFile(filepath.Join(dir, name, "file")); string(got) != want {
			t.Errorf("the machine's file in %s has %q, want %q", name, got, want)
		}
	}
}

func TestASandboxThatCannotRunHasNoResult(t *testing.T) {
	dir := machineFiles(t)
	for why, change := range map[string]func(*Config){
		"no service to start":         func(c *Config) { c.Services = nil },
		"no such file":                func(c *Config) { c.Program = dir + "/missing" },
		"open_tree " + dir:            func(c *Config) { c.Volumes = []Volume{{"/srv/db", dir + "/missing", false}} },
		"stat " + dir:                 func(c *Config) { c.Volumes = []Volume{{"/srv/db", dir + "/missing", true}} },
		"cannot create the interface": func(c *Config) { c.Interfaces = []spec.Interface{{Name: "eth7"}, {Name: "eth7"}} },
		"is free in " + dir:           func(c *Config) { c.Scratch, c.MinFree = dir, 1<<62 },
	} {
		c := Config{Node: "a", Try: true, Timeout: tier.Hang, MemoryMax: 1 << 30, Services: parse(t, scriptSpec("sleep 1000", "")).Services}
		change(&c)
		_, _, err := runStage(t, StageRun, c)
		wantText(t, err, why)
	}
	_, _, err := runStage(t, StageRun, "not a configuration")
	wantText(t, err, "cannot read the configuration")
}

func TestARehearsalGivesEveryVirtualIPAnInterface(t *testing.T) {
	trial := Trial{Text: []byte(scriptSpec("ls /sys/class/net", `vip "203.0.113.7/24" {}`))}
	_, err := Rehearse(t.Context(), trial, "web", "a")
	wantText(t, err, "no service web")
	if _, err := Rehearse(t.Context(), Trial{Text: []byte("{")}, "db", "a"); err == nil {
		t.Error("a broken spec is accepted")
	}
	nstest.NeedRoot(t)
	r, err := Rehearse(t.Context(), trial, "db", "a")
	must(t, err)
	wantText(t, r.Why, "vip0")
	wantText(t, r.Left, "db has no check")
}

func TestABackupSeesAReadOnlySnapshotAtThePathOfTheVolume(t *testing.T) {
	dir := machineFiles(t, "snapshot", "live")
	backup := func(source string, argv ...string) (*Result, string, error) {
		return runStage(t, StageBackup, Backup{[]Volume{{Path: dir + "/live", Source: dir + source}, {Path: dir + "/new", Source: dir + source}},
			launch.Program{Argv: argv, Dir: dir, Env: launch.BaseEnv("", "")}})
	}
	if r, out, err := backup("/snapshot", "cat", "live/file", "new/file"); err != nil || !r.Passed || out != "snapshotsnapshot" {
		t.Errorf("the backup read %q: %+v, %v", out, r, err)
	}
	if r, _, err := backup("/snapshot", "rm", "-f", "live/file"); err != nil || r.Passed || r.Reason != "rm ended with exit status 1" {
		t.Errorf("a backup that deletes a file gives %+v, %v", r, err)
	}
	_, _, err := backup("/missing", "true")
	wantText(t, err, "cannot mount the snapshot")
	_, _, err = backup("/snapshot", "/no/such/program")
	wantText(t, err, "/no/such/program")
	if got, _ := os.ReadFile(dir + "/live/file"); string(got) != "live" {
		t.Errorf("the machine sees %q in the volume", got)
	}
}

func TestTheCgroupsOfASandboxLastUntilItsOwnerRemovesThem(t *testing.T) {
	nstest.NeedRoot(t)
	sleeper := exec.Command("sleep", "1000")
	must(t, sleeper.Start())
	l := new(limits)
	err := l.apply(t.Context(), sleeper.Process.Pid, 64<<20, drillWeight)
	in, _ := cgroupsOf(fmt.Sprint(sleeper.Process.Pid))
	sleeper.Process.Kill()
	sleeper.Wait()
	if (err == nil) != (l.oomFile != "") || filepath.Base(in[""]) != "payload" || l.outOfMemory() {
		t.Errorf("the process was in %v, with the limit in %q: %v", in, l.oomFile, err)
	}
	wantCgroups := func(exist bool) {
		for _, f := range l.created {
			if _, err := os.Stat(f.Name()); (err == nil) != exist {
				t.Errorf("%s should exist: %v; got %v", f.Name(), exist, err)
			}
		}
	}
	Sweep()
	wantCgroups(true)
	l.remove()
	wantCgroups(false)
}

func TestMessagesAndOutputAreReadToTheirEnd(t *testing.T) {
	if _, err := ReadMessages(strings.NewReader(`{"Step":"one"}`), nil); err != io.EOF {
		t.Errorf("a stream without a result returns %v", err)
	}
	if _, err := ReadMessages(strings.NewReader(`{"Result":{"Reason":"`+strings.Repeat("x", OutputLines*maxLine)+`"}}`), nil); err != nil {
		t.Errorf("a result of the size of a full report returns %v", err)
	}
	_, err := ReadMessages(strings.NewReader("panic"), nil)
	wantText(t, err, "cannot read the report")
	wantText(t, command(t.Context(), "sh", "-c", "echo why; exit 3"), "exit status 3: why")

	d := &driver{plan: new(plan), output: &Tail{Max: 2, Filter: programOutput}}
	const line = "time=1 level=INFO msg=%s service=db process=%s"
	fmt.Fprintf(d.output, strings.Repeat(line+"\n", 3)+"of the daemon\n"+line, "old", "p", `"a\x1bb"`, "p", "mounted", "volume-server", "last", "q")
	if got := d.lastOutput(); !slices.Equal(got, []string{"p: a b", "q: last"}) {
		t.Errorf("the output is %q", got)
	}
}
