package collect

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/verify"
)

func TestAHealthyClusterPassesEveryCheck(t *testing.T) {
	b := newBed(t)
	twoSites(b)
	recoverable(b)
	withName(b)
	r := b.report()
	if found := slices.Concat(r.Findings(fail), r.Findings(warn), r.Findings(api.VerifySkipped)); len(found) > 0 || r.Counts.OK < 120 || len(b.refusals()) > 0 {
		t.Errorf("%+v: %+v", r.Counts, found)
	}
}

// nodeChecks are the results of the checks that run for each node, or for each node of a service.
func nodeChecks(b *bed, r *api.VerifyReport) (out []api.VerifyCheck) {
	for _, c := range verify.Table() {
		if result := b.result(r, c.ID); strings.HasPrefix(c.Scope.Name, "each node") && result.NotApplicable == "" {
			out = append(out, result)
		}
	}
	return out
}

func skippedOn(c api.VerifyCheck, node, reason string) bool {
	return c.State == api.VerifySkipped && slices.ContainsFunc(c.Findings, func(f api.VerifyFinding) bool { return f.Member == node && strings.Contains(f.Text, reason) })
}

func TestANodeThatDoesNotAnswerIsSkippedAndRefusesNothing(t *testing.T) {
	b := newBed(t)
	postgres(b)
	b.sv.Hooks[0].At = "before-start"
	b.report()
	b.f.Nodes[1] = &verify.Node{Name: "b", Why: "b runs an older version", Services: map[string]*verify.Deployment{"db": {}}}
	r := verify.Evaluate(b.f)
	for _, c := range nodeChecks(b, r) {
		if !skippedOn(c, "b", "older version") {
			t.Errorf("%+v", c)
		}
	}
	for _, id := range []string{"parity.kernel", "program.same-files", "program.same-build", "volume.scrub-clean", "member.authority-key"} {
		if c := b.result(r, id); !skippedOn(c, "", "older version") {
			t.Errorf("%+v", c)
		}
	}
	if slices.ContainsFunc(verify.BeforeMove(b.f, "b"), func(f api.VerifyFinding) bool { return f.State != api.VerifySkipped }) || r.Counts.Fail > 0 {
		t.Errorf("%+v", r.Findings(fail))
	}
}

func TestFactsThatANodeDoesNotSendAreNeverOK(t *testing.T) {
	b := newBed(t)
	b.report()
	b.f.Nodes[1] = &verify.Node{Name: "b", Services: map[string]*verify.Deployment{"db": {}}}
	fromStatus := []string{"network.connected", "network.redundant", "network.round-trip", "host.packet-gate"}
	for _, c := range nodeChecks(b, verify.Evaluate(b.f)) {
		if !skippedOn(c, "b", "") && !slices.Contains(fromStatus, c.ID) {
			t.Errorf("%+v", c)
		}
	}
}

func TestMissingAndMalformedKernelFilesAreSkipped(t *testing.T) {
	for name, damage := range map[string]func(*bed, string){
		"missing":   func(b *bed, path string) { b.remove("b" + path) },
		"malformed": func(b *bed, path string) { b.put(b.b, path, "\xff\x00 ?") },
	} {
		b := newBed(t)
		for path := range healthyRoot {
			if strings.HasPrefix(path, "/proc/") || strings.HasPrefix(path, "/sys/class/") {
				damage(b, path)
			}
		}
		r := b.report()
		for _, id := range []string{"host.kernel", "host.load", "host.steal-time", "host.memory-available", "host.io-pressure", "host.oom-kills", "host.open-files", "host.unit-enabled",
			"network.mtu", "network.duplex", "network.errors", "network.conntrack", "volume.writable", "program.noexec"} {
			if c := b.result(r, id); !skippedOn(c, "b", "") {
				t.Errorf("%s: %+v", name, c)
			}
		}
		if len(b.refusals()) > 0 {
			t.Errorf("%s: %v", name, b.refusals())
		}
	}
}

func TestAHungFileSystemSkipsItsChecksAndDelaysNothing(t *testing.T) {
	b := newBed(t)
	b.report()
	synctest.Test(t, func(t *testing.T) {
		hung := make(chan struct{})
		defer close(hung)
		b.b.Statfs = func(string, *unix.Statfs_t) error { <-hung; return unix.EIO }
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second) // always expires
		defer cancel()
		b.f.Nodes[1] = b.b.Collect(ctx, Request{Spec: b.f.Spec, Services: []Service{b.b.services}})
	})
	r := verify.Evaluate(b.f)
	for _, id := range []string{"volume.writable", "host.state-inodes"} {
		if c := b.result(r, id); !skippedOn(c, "b", "took too long") {
			t.Errorf("%+v", c)
		}
	}
}

func TestUserChecksThatCannotRunAreSkipped(t *testing.T) {
	b := newBed(t)
	block := func(name, on string, timeout time.Duration, argv ...string) cluster.VerifySpec {
		return cluster.VerifySpec{Name: name, On: on, Timeout: timeout, Exec: argv, BeforeMove: true}
	}
	b.sv.Verifies = []cluster.VerifySpec{block("slow", "standby", 50*time.Millisecond, "/bin/sleep", "60"), block("absent", "all", time.Minute, b.dir+"/none"),
		block("declines", "all", time.Minute, b.script("declines", `printf 'not for a \033[31m%s\nsecond line' $HANODE_ROLE; exit 77`)),
		block("killed", "all", time.Minute, b.script("killed", "kill -9 $$")), block("role", "standby", time.Minute, b.script("role", `test $HANODE_NODE/$HANODE_SERVICE = b/db`))}
	r := b.report()
	for name, reason := range map[string]string{"slow": "did not finish within 50ms", "absent": "no such file", "declines": "not for a  [31mstandby", "killed": "killed by a signal"} {
		if c := b.result(r, "user.db."+name); !skippedOn(c, "b", reason) {
			t.Errorf("%+v", c)
		}
	}
	if c := b.result(r, "user.db.role"); c.State != api.VerifyOK || c.Passed != 1 || len(b.refusals()) > 0 {
		t.Errorf("%+v, and the move is refused by %v", c, b.refusals())
	}
}

func TestAnIgnoredCheckIsSkippedOnlyWhereTheSpecSays(t *testing.T) {
	b := newBed(t)
	b.report()
	b.remove("env")
	for entry, ignored := range map[string]bool{"": true, "@b": true, "@db": true, "@a": false} {
		b.f.Spec.VerifyIgnore = []string{"program.environment-file" + entry}
		if c := b.result(b.report(), "program.environment-file"); skippedOn(c, "b", "verify_ignore") != ignored || len(b.refusals()) == 0 != ignored {
			t.Errorf("%q: %+v", entry, c)
		}
	}
}

func TestSecretsStayOnTheNode(t *testing.T) {
	for _, setup := range []func(*bed){redis, podman, func(b *bed) { b.file("env", "PASSWORD=hunter2") }} {
		b := newBed(t)
		setup(b)
		if facts, _ := json.Marshal(b.collect(b.a, false)); strings.Contains(string(facts), "hunter2") {
			t.Errorf("the facts contain the password: %s", facts)
		}
	}
}

func TestHostileFilesDoNotBlockOrRefuse(t *testing.T) {
	for name, plant := range map[string]func(*bed){
		"a file that includes itself": configured("include 'main'\ninclude 'main'"),
		"a FIFO":                      func(b *bed) { b.remove("etc/main"); b.must(unix.Mkfifo(b.dir+"/etc/main", 0o600)) },
		"a loop of links":             func(b *bed) { b.remove("etc/main"); b.must(os.Symlink("main", b.dir+"/etc/main")) },
		"a huge file":                 func(b *bed) { b.must(os.Truncate(b.dir+"/etc/main", 1<<32)) },
	} {
		b := newBed(t)
		postgres(b)
		b.report()
		plant(b)
		if c := b.result(b.report(), "postgres.durability"); !skippedOn(c, "b", "") || len(b.refusals()) > 0 {
			t.Errorf("%s: %+v, refused by %v", name, c, b.refusals())
		}
	}
}

func TestFilesOnASharedDiskAreNotMissingOnTheStandby(t *testing.T) {
	b := newBed(t)
	postgres(b)
	b.sv.Disks = []cluster.DiskSpec{{Name: "san", Path: b.dir + "/etc"}}
	b.report()
	if b.remove("etc"); len(b.refusals()) > 0 {
		t.Errorf("the move is refused by %v", b.refusals())
	}
}

func TestMovesThatMaySucceedAreNotRefused(t *testing.T) {
	for name, change := range map[string]func(*bed){
		"an earlier process may write the files": func(b *bed) {
			b.sv.Processes = slices.Insert(b.sv.Processes, 0, cluster.ProcessSpec{Name: "first", Start: []string{"/bin/true"}, Dir: "/"})
		},
		"a required service may write them": func(b *bed) { b.sv.Requires = []string{"files"} },
		"the service is down":               func(b *bed) { b.st.State, b.st.Protection = api.StateFailed, api.Down },
	} {
		b := newBed(t)
		postgres(b)
		b.p.EnvFile = b.dir + "/env"
		b.report()
		for _, file := range []string{"env", "etc/pg_hba.conf"} {
			b.remove(file)
		}
		if got := b.refusals(); len(got) != 2 {
			t.Fatalf("without a reason for doubt, the move is refused by %v", got)
		}
		if change(b); len(b.refusals()) > 0 {
			t.Errorf("%s: the move is refused by %v", name, b.refusals())
		}
	}
}

func TestALibraryInAVolumeIsNotMissingOnTheStandby(t *testing.T) {
	b := newBed(t)
	b.p.Start, b.p.EnvFile = []string{"/bin/true"}, ""
	b.report()
	b.b.Run = func(context.Context, Command) (verify.Exit, error) {
		return verify.Exit{Code: 127, Output: "libapp.so.1: cannot open shared object file: not found"}, nil
	}
	if len(b.refusals()) != 1 {
		t.Fatalf("the move is refused by %v", b.refusals())
	}
	if b.put(b.b, "/etc/ld.so.conf.d/app.conf", "@DIR@/vol/lib"); len(b.refusals()) > 0 {
		t.Errorf("the move is refused by %v", b.refusals())
	}
}

// startedByUnit has systemd start the process with the same command.
func startedByUnit(b *bed) {
	argv := b.p.Start
	b.p.Start, b.p.User, b.p.Systemd = nil, "", "app.service"
	for _, m := range []*machine{b.a, b.b} {
		m.UnitCommand = func(string) []string { return argv }
	}
}

func TestTheProgramOfAUnitNeverRunsAsRoot(t *testing.T) {
	b := newBed(t)
	postgres(b)
	b.remove("bin/postgres")
	b.must(os.Symlink("/bin/true", b.p.Start[0])) // it has a dynamic loader
	startedByUnit(b)
	var users []string
	b.b.Run = func(_ context.Context, c Command) (verify.Exit, error) {
		users = append(users, c.User)
		return verify.Exit{}, nil
	}
	if b.collect(b.b, false); !slices.Equal(users, []string{"nobody"}) {
		t.Errorf("commands ran as %q", users)
	}
}

func TestTheApplicationOfAUnitIsSkippedOnANodeThatDoesNotAnswer(t *testing.T) {
	b := newBed(t)
	postgres(b)
	startedByUnit(b)
	b.report()
	b.f.Nodes[1] = &verify.Node{Name: "b", Why: "b is unreachable", Services: map[string]*verify.Deployment{"db": {}}}
	if c := b.result(verify.Evaluate(b.f), "postgres.version"); !skippedOn(c, "b", "unreachable") {
		t.Errorf("%+v", c)
	}
}

func TestAReportHasNoDigestOfSecretsAndNoControlCharacters(t *testing.T) {
	b := newBed(t)
	postgres(b)
	b.p.EnvFile = b.dir + "/env"
	b.report()
	b.file("env", "PASSWORD=hunter2")
	configured("include '\x1b[2Jgone'")(b)
	r := b.report()
	text, _ := json.Marshal(r)
	if b.result(r, "program.same-environment").State != warn || strings.Contains(string(text), digest("PASSWORD=hunter2")) || !strings.Contains(string(text), " [2Jgone") || strings.Contains(string(text), `\u001b`) {
		t.Errorf("%+v", slices.Concat(r.Findings(fail), r.Findings(warn)))
	}
}

func TestHungCollectorsAreLimitedUntilTheyReturn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, hung := new(Machine), make(chan int)
		collect := func(limit time.Duration, f func() int) error {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			_, err := bounded(ctx, m, f)
			return err
		}
		forbidden := func() int { t.Error("another collector was started"); return 0 }
		if err := collect(0, forbidden); err != errTimeout {
			t.Errorf("after the deadline: %v", err)
		}
		for range maxRunning {
			if err := collect(time.Second, func() int { return <-hung }); err != errTimeout {
				t.Errorf("a hung collector: %v", err)
			}
		}
		if err := collect(time.Second, forbidden); err != errTimeout {
			t.Errorf("beyond the limit: %v", err)
		}
		defer close(hung)
		hung <- 0
		synctest.Wait()
		if err := collect(time.Second, func() int { panic("bad file") }); err == nil || err.Error() != "a collector failed: bad file" {
			t.Errorf("a collector that panics: %v", err)
		}
	})
}

func TestEveryUserCheckRunsAlthoughOnlySomeRunAtOnce(t *testing.T) {
	c := nodeWith(t)
	for i := range commandsAtOnce + 1 {
		c.Spec.Verifies = append(c.Spec.Verifies, cluster.VerifySpec{Name: fmt.Sprint(i), Exec: []string{"x"}, Timeout: time.Minute})
	}
	c.Run = func(context.Context, Command) (verify.Exit, error) {
		time.Sleep(time.Second)
		return verify.Exit{Output: "fine"}, nil
	}
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		got := c.Collect(t.Context(), c.Request).User
		if len(got) != commandsAtOnce+1 || got["0"].Value.Output != "fine" || time.Since(began) != 2*time.Second {
			t.Errorf("after %v: %v", time.Since(began), got)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if got := c.Collect(ctx, c.Request).User["0"]; got.Why != errTimeout.Error() {
			t.Errorf("after the deadline: %+v", got)
		}
	})
}
