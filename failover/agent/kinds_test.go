package agent

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/remedy"
	"github.com/hanode/hanode/internal/test/tier"
)

// verdict runs a check once, and expects "ok", "warning", "failed" or "not run" with some words in the output.
func verdict(t *testing.T, k cluster.CheckSpec, d Deps, want, says string) {
	t.Helper()
	k.Name, k.Every, k.Failures = "c", time.Second, 1
	if k.Timeout == 0 {
		k.Timeout = tier.Timeout(30 * time.Second)
	}
	r, got := Once(t.Context(), k, d), "failed"
	switch {
	case r.NotRun && !r.OK:
		got = "not run"
	case r.Warning && r.OK:
		got = "warning"
	case r.OK:
		got = "ok"
	}
	if got != want || !strings.Contains(r.Output, says) {
		t.Errorf("%s %s%v: %s (%s), want %s (%s)", k.Kind, k.Target, k.Argv, got, r.Output, want, says)
	}
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o755)); err != nil {
		t.Fatal(err)
	}
}

func TestOnlyCriticalFailsAPlugin(t *testing.T) {
	plugin := func(argv ...string) cluster.CheckSpec { return cluster.CheckSpec{Kind: "plugin", Argv: argv} }
	verdict(t, plugin("/bin/sh", "-c", "echo 'LOAD WARNING | load=9'; exit 1"), Deps{}, "warning", "warning: LOAD WARNING")
	verdict(t, plugin("/bin/sh", "-c", "exit 127"), Deps{}, "not run", "exit status 127")
	verdict(t, plugin("/bin/sh", "-c", "kill -SEGV $$"), Deps{}, "not run", "signal")
	verdict(t, plugin("/no/such/plugin"), Deps{}, "not run", "/no/such/plugin")
	hung := plugin("/bin/sleep", "100")
	hung.Timeout = 100 * time.Millisecond
	verdict(t, hung, Deps{}, "failed", "")
	const dummy = "/usr/lib/nagios/plugins/check_dummy"
	if _, err := os.Stat(dummy); err != nil {
		t.Skip("needs monitoring-plugins-basic")
	}
	for status, want := range []string{"ok", "warning", "failed", "not run"} {
		verdict(t, plugin(dummy, fmt.Sprint(status), "some text"), Deps{}, want, "some text")
	}
	verdict(t, plugin("/usr/lib/nagios/plugins/check_tcp", "--no-such-option"), Deps{}, "not run", "")
}

func TestWarningsAndMissingResultsAreReportedAndAreNoFailures(t *testing.T) {
	s := spec3()
	j, now := NewJudge(s), cluster.Instant(1)
	step := func(r Result, state State, changed bool) {
		t.Helper()
		now = now.Add(time.Minute)
		r.At = now
		if got := j.Result(now, r); got != changed || j.Status().State != state || j.Status().Warning != r.Warning || j.Status().NotRun != r.NotRun {
			t.Fatalf("after %+v: changed = %v, %+v", r, got, j.Status())
		}
	}
	step(Result{NotRun: true}, StateUnknown, true)
	if !Ready(map[string]Status{s.Name: j.Status()}, []cluster.CheckSpec{s}, "all", "active") {
		t.Error("a check without a result keeps the service from becoming ready")
	}
	step(Result{OK: true}, StateOK, true)
	step(Result{OK: true, Warning: true}, StateOK, true)
	step(Result{OK: true, Warning: true}, StateOK, false)
	step(Result{}, StateFailing, true)
	step(Result{NotRun: true}, StateUnknown, true)
	for range 5 {
		step(Result{NotRun: true}, StateUnknown, false)
	}
	step(Result{}, StateFailing, true)
	step(Result{}, StateFailed, true) // the third failure
	step(Result{NotRun: true}, StateFailed, true)
	step(Result{NotRun: true, Cause: remedy.CannotRun}, StateFailed, false)
	step(Result{NotRun: true, Cause: remedy.Refusal}, StateUnknown, true)
	step(Result{}, StateFailing, true)
	step(Result{OK: true}, StateOK, true)
}

func TestFileAndDiskChecks(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "stamp")
	verdict(t, cluster.CheckSpec{Kind: "file", Target: path}, Deps{}, "failed", "no such file")
	writeFile(t, path, "")
	verdict(t, cluster.CheckSpec{Kind: "file", Target: path, MaxAge: time.Hour}, Deps{}, "ok", "was modified")
	if err := os.Chtimes(path, time.Time{}, time.Now().Add(-2*time.Hour)); err != nil {
		t.Fatal(err)
	}
	verdict(t, cluster.CheckSpec{Kind: "file", Target: path, MaxAge: time.Hour}, Deps{}, "failed", "max_age")
	verdict(t, cluster.CheckSpec{Kind: "disk", Target: dir}, Deps{}, "ok", "iB free")
	verdict(t, cluster.CheckSpec{Kind: "disk", Target: dir, MinFree: 1 << 50}, Deps{}, "warning", "less than min_free")
	verdict(t, cluster.CheckSpec{Kind: "disk", Target: path}, Deps{}, "not run", "neither")
	verdict(t, cluster.CheckSpec{Kind: "disk", Target: dir + "/gone"}, Deps{}, "failed", "no such file")
}

// The test machines have no md driver, so this uses a copy of the attributes that the kernel documents.
func TestRAIDStates(t *testing.T) {
	for _, c := range []struct{ state, level, degraded, want string }{
		{"clean", "raid1", "0", "<nil>"},
		{"active", "raid0", "", "<nil>"},
		{"active", "raid6", "2", "agent.warning"},
		{"active", "raid1", "3", "agent.warning"},
		{"clean", "raid5", "2", "failure"},
		{"inactive", "raid1", "0", "failure"},
		{"broken", "raid0", "", "failure"},
		{"", "", "", "agent.notRun"},
	} {
		dir := t.TempDir()
		for name, text := range map[string]string{"array_state": c.state, "level": c.level, "degraded": c.degraded, "raid_disks": "4 (3)"} {
			writeFile(t, dir+"/md127/md/"+name, text+"\n")
		}
		if err := os.Symlink("md127", dir+"/data"); err != nil {
			t.Fatal(err)
		}
		_, err := raidState(dir, dir+"/data")
		if got := strings.Replace(fmt.Sprintf("%T", err), "*errors.errorString", "failure", 1); got != c.want {
			t.Errorf("%+v: %s: %v", c, got, err)
		}
	}
	verdict(t, cluster.CheckSpec{Kind: "raid", Target: "/dev/md/no-such-array"}, Deps{}, "failed", "not assembled")
}

func TestAnOCFCheckMonitorsTheResourceOfItsProcess(t *testing.T) {
	t.Setenv("OCF_ROOT", t.TempDir())
	writeFile(t, os.Getenv("OCF_ROOT")+"/resource.d/test/x", "#!/bin/sh\necho \"ocf-exit-reason:$1 $OCF_RESOURCE_INSTANCE $OCF_CHECK_LEVEL\" >&2; exit $OCF_RESKEY_code\n")
	sv := &cluster.ServiceSpec{Name: "svc", Processes: []cluster.ProcessSpec{{Name: "p", OCF: "test:x", Params: map[string]string{"code": "7"}}}}
	d := Deps{Service: func() *cluster.ServiceSpec { return sv }}
	verdict(t, cluster.CheckSpec{Kind: "ocf", Target: "test:x", Depth: 20}, d, "failed", "monitor svc.p 20")
	verdict(t, cluster.CheckSpec{Kind: "ocf", Target: "test:x", Params: map[string]string{"code": "0"}}, d, "ok", "is running")
	verdict(t, cluster.CheckSpec{Kind: "ocf", Target: "test:x", Params: map[string]string{"code": "190"}}, d, "warning", "monitor svc.c 0")
}

func TestRPCAndMySQLChecksFailOnOtherServers(t *testing.T) {
	for _, reply := range []string{"", "HTTP/1.1 400 Bad Request\r\n\r\n", "\x80\x00\x00\x04abcd", "\x00\x00\x00\x00"} {
		l := listen(t)
		go func() {
			for {
				c, err := l.Accept()
				if err != nil {
					return
				}
				fmt.Fprint(c, reply)
				c.Close()
			}
		}()
		verdict(t, cluster.CheckSpec{Kind: "rpc", Target: l.Addr().String(), Program: "nfs"}, Deps{}, "failed", "")
		verdict(t, cluster.CheckSpec{Kind: "mysql", Target: "u@tcp(" + l.Addr().String() + ")/"}, Deps{}, "failed", "")
	}
	silent := listen(t).Addr().String()
	verdict(t, cluster.CheckSpec{Kind: "rpc", Target: silent, Timeout: 50 * time.Millisecond}, Deps{}, "failed", "no response within")
	verdict(t, cluster.CheckSpec{Kind: "mysql", Target: "u@tcp(" + silent + ")/", Timeout: 50 * time.Millisecond}, Deps{}, "failed", "no response within")
}

func TestMySQLCheckAgainstMariaDB(t *testing.T) {
	if _, err := exec.LookPath("mariadbd"); err != nil || os.Geteuid() != 0 || os.Getenv("HANODE_AGENTS") == "" {
		t.Skip("needs root and mariadb-server: make test-agents")
	}
	dir := t.TempDir()
	run := func(argv ...string) {
		if out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", argv, err, out)
		}
	}
	run("mariadb-install-db", "--no-defaults", "--datadir="+dir+"/data", "--skip-test-db", "--innodb-log-file-size=4M")
	server := exec.Command("mariadbd", "--no-defaults", "--user=root", "--datadir="+dir+"/data", "--socket="+dir+"/s", "--skip-networking", "--max-connections=10", "--innodb-log-file-size=4M")
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { server.Process.Kill(); server.Wait() }()
	check := func(user, passwordFile string) cluster.CheckSpec {
		return cluster.CheckSpec{Kind: "mysql", Target: user + "@unix(" + dir + "/s)/", PasswordFile: passwordFile}
	}
	for end := time.Now().Add(tier.Hang); !once(t, "mysql", check("root", "").Target, 10*time.Second).OK && time.Now().Before(end); {
		time.Sleep(100 * time.Millisecond)
	}
	verdict(t, check("root", ""), Deps{}, "ok", "MariaDB") // socket authentication
	run("mariadb", "--no-defaults", "--socket="+dir+"/s", "-e", "create user probe@localhost identified by 'p@ss:w/rd'")
	writeFile(t, dir+"/right", "p@ss:w/rd\n")
	verdict(t, check("probe", dir+"/right"), Deps{}, "ok", "is responding")
	verdict(t, check("probe:wrong", ""), Deps{}, "not run", "Access denied")
	verdict(t, check("probe", dir+"/missing"), Deps{}, "not run", "password_file")
	for _, change := range []string{"password expire", "account lock"} {
		run("mariadb", "--no-defaults", "--socket="+dir+"/s", "-e", "alter user probe@localhost "+change)
		verdict(t, check("probe", dir+"/right"), Deps{}, "not run", "")
	}
	for range 12 {
		c, err := net.Dial("unix", dir+"/s")
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		c.Read(make([]byte, 1))
	}
	verdict(t, check("root", ""), Deps{}, "warning", "Too many connections")
	server.Process.Kill()
	server.Wait()
	verdict(t, check("root", ""), Deps{}, "failed", "refused")
}

func TestOnlyAnUnansweredQueryCountsAsAHang(t *testing.T) {
	silent, closed := listen(t).Addr().String(), listen(t)
	closed.Close()
	for _, c := range []struct {
		spec cluster.CheckSpec
		hung bool
	}{
		{cluster.CheckSpec{Kind: "http", Target: "http://" + silent + "/", Timeout: 50 * time.Millisecond}, true},
		{cluster.CheckSpec{Kind: "http", Target: "http://" + closed.Addr().String() + "/", Timeout: time.Minute}, false},
		{script(50*time.Millisecond, "exec sleep 100"), false},
	} {
		d := Deps{}.filled()
		if r := probe(t.Context(), &c.spec, &d); r.OK || r.Hung != c.hung {
			t.Errorf("%s %s: %+v", c.spec.Kind, c.spec.Target, r)
		}
	}
}
