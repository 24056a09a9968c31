package preflight

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
)

func TestApplyWarnsOfAUnitOfSystemdWithTheSameProgram(t *testing.T) {
	dir := t.TempDir()
	m := machine{units: []string{filepath.Join(dir, "etc"), filepath.Join(dir, "lib")}, run: filepath.Join(dir, "run")}
	write := func(name, text string) {
		t.Helper()
		name = filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	write("sbin/nginx", "")
	write("sbin/redis", "")
	write("sbin/mysqld", "")
	write("lib/nginx.service", "[Service]\nExecStartPre=/bin/true\nExecStart=-"+dir+"/sbin/nginx -g 'daemon on;'\n")
	write("etc/multi-user.target.wants/nginx.service", "")
	write("lib/redis.service", "[Service]\nExecStart="+dir+"/sbin/redis\n") // neither enabled nor running
	write("lib/mariadb@.service", "[Service]\nExecStart="+dir+"/sbin/mysqld $ARGS\n")
	write("run/mariadb@one.service/cgroup.events", "populated 1\nfrozen 0\n")
	write("lib/app.service", "[Service]\nExecStart=/bin/sh /srv/old\n")
	write("lib/app.service.d/ours.conf", "[Service]\nExecStart=\nExecStart=/bin/sh \\\n  /srv/app\n")
	write("run/app.service/cgroup.events", "populated 1\nfrozen 0\n")
	process := func(name string, argv ...string) cluster.ServiceSpec {
		return cluster.ServiceSpec{Name: name, Nodes: []string{"a"}, Processes: []cluster.ProcessSpec{{Name: "p", Start: argv}}}
	}
	elsewhere := process("elsewhere", dir+"/sbin/nginx")
	elsewhere.Nodes = []string{"b"}
	got := m.besideSystemd(&cluster.Spec{Services: []cluster.ServiceSpec{process("web", dir+"/sbin/nginx", "-g", "daemon off;"), process("cache", dir+"/sbin/redis"),
		process("db", cluster.Prlimit, "--rtprio=0", "--", dir+"/sbin/mysqld"), process("other", "/bin/sh", "/srv/other"), process("app", "/bin/sh", "/srv/app"), elsewhere}}, "a")
	var said []string
	for _, o := range got {
		said = append(said, o.Service+": "+o.Remedy)
	}
	want := "web: on a: systemctl disable --now nginx, db: on a: systemctl disable --now mariadb@one, app: on a: systemctl disable --now app"
	if strings.Join(said, ", ") != want {
		t.Errorf("it warns of %q, want %q", strings.Join(said, ", "), want)
	}
}

// Debian enables several units that run podman for other purposes.
func TestPodmanWithOtherArgumentsIsAnotherProgram(t *testing.T) {
	run := []string{"/usr/bin/podman", "run", "--cgroups=disabled", "busybox"}
	if sameProgram([]string{"/usr/bin/podman", "auto-update"}, run) || !sameProgram(run, run) {
		t.Error("the arguments of podman must count")
	}
}

func TestRivalUnitsAreListedByNameWithTheirState(t *testing.T) {
	files := map[string]string{"lib/u@.service": daemonUnit}
	for _, instance := range "bcdefghijk" {
		files["etc/multi-user.target.wants/u@"+string(instance)+".service"] = ""
	}
	files["run/u@a.service/cgroup.events"], files["run/u@b.service/cgroup.events"] = "populated 1", "populated 1"
	useUnits(t, files)
	got := StartedBySystemd(serviceWith(t, `process "p" { start = ["/bin/daemon"] }`).Services, "a")
	for i, want := range []string{"u@a.service runs", "u@b.service is enabled and running", "u@c.service is enabled and will start"} {
		wantText(t, got[i], want)
	}
}
