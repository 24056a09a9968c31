package sandbox

import (
	"os"
	"os/exec"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/test/sysfault"
	"github.com/hanode/hanode/internal/test/tier"
)

// trial configures a sandbox whose first process is a script. Its command "report" sends a result, and then hangs.
func trial(t *testing.T, commands string) Config {
	script(t, "/first", `report() { echo "{\"Result\":{\"Passed\":true,\"Reason\":\"$*\"}}" >&3; exec sleep 1000; }
		read released; `+commands)
	return Config{Node: "a", Program: "/first", Try: true, Timeout: tier.Hang, MemoryMax: 1 << 30,
		Services: parse(t, scriptSpec("true", "")).Services}
}

func TestASandboxLeavesNothingBehindHoweverItEnds(t *testing.T) {
	onScratchMachine(t, func() {
		must(t, os.Mkdir(cgroupRoot+"/"+groupPrefix+"stale", 0o755))
		for _, c := range []struct {
			commands, want string
			change         func(*Config)
		}{
			{"report stage $2.", "stage init.", func(*Config) {}},
			{"report", "memory controller is not available", func(c *Config) { c.Try = false }},
			{"report", "open /missing", func(c *Config) { c.Program = "/missing" }},
			{"echo why; exec sleep 1000 3>&-", "exited unexpectedly (signal: killed): why", func(*Config) {}},
			{"exec sleep 1000", "did not respond", func(c *Config) { c.Timeout = -reportGrace }},
		} {
			config, check := trial(t, c.commands), checkFiles(t)
			c.change(&config)
			if r, err := Run(t.Context(), config, nil); err != nil {
				wantText(t, err, c.want)
			} else {
				wantText(t, r.Reason, c.want)
			}
			if check(); glob(cgroupRoot+"/hanode*") != nil || len(glob("/proc/[0-9]*")) != 1 {
				t.Errorf("%s: %v and %v are left", c.want, glob(cgroupRoot+"/hanode*"), glob("/proc/[0-9]*"))
			}
		}
	})
}

func TestOnlyATryRunsWithoutUserNamespaces(t *testing.T) {
	onScratchMachine(t, func() {
		refuse(t, unix.SECCOMP_FILTER_FLAG_TSYNC, unix.SYS_CLONE, unix.CLONE_NEWUSER, unix.CLONE_NEWUSER)
		c := trial(t, "report $2")
		r, err := Run(t.Context(), c, nil)
		must(t, err)
		wantText(t, *r, stageInitPrivileged, "without a user namespace", "without a memory limit")
		c.Try = false
		_, err = Run(t.Context(), c, nil)
		wantText(t, err, "requires user namespaces")
		must(t, syscall.Seteuid(1))
		_, err = Run(t.Context(), c, nil)
		wantText(t, err, "requires root")
	})
}

func TestASandboxGetsItsOwnLimitsInsteadOfTheDaemons(t *testing.T) {
	onScratchMachine(t, func() {
		fakeCgroups(t, "0::/", "memory.max", "memory.events", "cpu.weight")
		raised := map[int]unix.Rlimit{}
		setrlimit = func(resource int, limit *unix.Rlimit) error { raised[resource] = *limit; return nil }
		must(t, unix.Setrlimit(unix.RLIMIT_NICE, new(unix.Rlimit)))
		must(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 100, Max: 200}))
		mayLower := writeControl("/proc/self", "oom_score_adj", "0") == nil
		write(t, "/proc/self/oom_score_adj", "1000")

		c := trial(t, "report $(cat /proc/self/oom_score_adj)")
		c.Try = false
		r, err := Run(t.Context(), c, nil)
		must(t, err)
		if weight := read("/cg/v2/*/cpu.weight"); !r.Passed || mayLower && r.Reason != "0" || weight != "10" {
			t.Errorf("got %+v, with the CPU weight %s", r, weight)
		}
		if raised[unix.RLIMIT_NICE].Cur != 40 || raised[unix.RLIMIT_NOFILE] != (unix.Rlimit{Cur: 100, Max: 1 << 20}) {
			t.Errorf("the limits are %v", raised)
		}

		r, err = Run(t.Context(), trial(t, `echo {} >&3; report`), func(string) {
			for _, file := range glob("/cg/v2/*/memory.events") {
				write(t, file, "oom_kill 1\n")
			}
		})
		must(t, err)
		if wantText(t, r.Reason, "exceeded its memory limit"); r.Passed {
			t.Error("the trial passed")
		}
	})
}

func TestARehearsalMayUseTheAvailableMemoryAndReportsSetupErrors(t *testing.T) {
	onScratchMachine(t, func() {
		fakeCgroups(t, "0::/", "memory.max")
		replaceProc(t, "/proc/meminfo", "MemAvailable: 100000000 kB")
		c := Trial{Text: []byte(scriptSpec("true", "")), Program: trial(t, "report").Program}
		rehearse := func() error { _, err := Rehearse(t.Context(), c, "db", "a"); return err }
		must(t, rehearse())
		wantText(t, read("/cg/v2/*/memory.max"), "102400000000")
		wantText(t, sysfault.Fail(t, "^socket", rehearse), "cannot list the network interfaces")
		wantText(t, sysfault.Fail(t, "^pipe", rehearse), "pipe2")
		wantText(t, sysfault.Fail(t, "^pipe", func() error { return new(instance).startFirst(nil) }), "pipe2")
	})
}

func TestTheMainThreadNeverEntersASandbox(t *testing.T) {
	if out, err := exec.Command("/proc/self/exe", "own-thread").Output(); string(out) != "false" {
		t.Errorf("got %q, %v", out, err)
	}
}

func TestTheCommandRefusesAnUnknownStage(t *testing.T) {
	out, err := exec.Command("/proc/self/exe", Command).CombinedOutput()
	wantText(t, err, "exit status 2")
	wantText(t, string(out), "internal command")
}
