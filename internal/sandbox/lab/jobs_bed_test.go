package lab

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// Hosts of a jobBed, and the service's address.
const (
	hostA, hostB = "h1", "h2"
	jobVIP       = "192.0.2.50"
)

// jobBed is a cluster of the nodes a and b and a witness. Each host has its own overlay of the machine's files.
type jobBed struct {
	*testing.T
	*tryout
	ctx    context.Context
	shared string // a directory that all hosts see
}

func newJobBed(t *testing.T, needs ...string) *jobBed {
	t.Helper()
	for _, program := range needs {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("needs %s", program)
		}
	}
	alongside(t)
	if fs := new(unix.Statfs_t); unix.Statfs("/usr", fs) == nil && fs.Type == unix.OVERLAYFS_SUPER_MAGIC {
		t.Skip("a sandbox in a lab host would be a third layer of overlayfs, which the kernel refuses")
	}
	self := []string{filepath.Join(programs(t), "hanode"), "demo"}
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Minute) // cleanups use it too
	t.Cleanup(cancel)
	s := parsed(t, "service \"s\" {\n nodes = [\"a\", \"b\"]\n vip \""+jobVIP+"/24\" {}\n}\n")
	j := &jobBed{T: t, ctx: ctx, tryout: &tryout{Trial: Trial{Self: self, Out: io.Discard}, spec: s, nets: networksOf(s)}}
	must(t, j.cast())
	t.Cleanup(func() {
		if j.product == nil {
			return
		}
		for _, host := range []string{hostA, hostB} {
			if h := j.bed.world.Host(host); t.Failed() && h != nil {
				t.Logf("log of %s:\n%s", host, h.Tail("daemon", 4000))
			}
		}
		must(t, j.bed.world.Close())
	})
	if os.Getenv("HANODE_BENCH_REWIND") != "" { // it measures fsync, so it needs a real disk
		var err error
		j.dir, err = os.MkdirTemp("", fmt.Sprintf("hanode-lab-%d-", os.Getpid()))
		must(t, errors.Join(err, os.Chmod(j.dir, 0o755)))
	}
	must(t, j.open(ctx))
	j.shared = filepath.Join(j.bed.world.Dir(), "shared")
	must(t, os.Mkdir(j.shared, 0o755))
	must(t, os.Chmod(j.shared, 0o777))
	return j
}

// newLongJobBed is newJobBed for the tests of make test-jobs.
func newLongJobBed(t *testing.T, needs ...string) *jobBed {
	if os.Getenv("HANODE_JOBS") == "" {
		t.Skip("run with make test-jobs")
	}
	return newJobBed(t, needs...)
}

// applyService applies one service with a virtual IP, a volume at path and an archive, and waits until b records it.
func (j *jobBed) applyService(name, path, blocks string) {
	j.Helper()
	file := filepath.Join(j.shared, "spec.hcl")
	must(j.T, os.WriteFile(file, fmt.Appendf(nil, `cluster {
  profile = "wan"
}
service %q {
  nodes = ["a", "b"]
  vip "%s/24" {}
  volume "data" {
    path    = %q
    backing = "/plain/data"
  }
  rewind {}
%s
}
`, name, jobVIP, path, blocks), 0o644))
	j.ok(hostA, "apply", file, "--yes")
	j.ok(hostA, "wait", name, "--for", "protected", "--timeout", "120s")
	j.awaitArchive(hostB, name, "b")
	j.until("b has recorded a whole second", func() bool {
		_, err := j.command(j.ctx, hostB, "drill", "run", name, "--node", "b", "--at", "1s ago", "--plan")
		return err == nil
	})
}

func (j *jobBed) awaitArchive(host, service, node string) {
	j.Helper()
	j.until(node+" records "+service, func() bool {
		_, err := j.command(j.ctx, host, "drill", "run", service, "--node", node, "--plan")
		return err == nil
	})
}

// ok runs hanode, which must succeed.
func (j *jobBed) ok(host string, args ...string) string {
	j.Helper()
	out, err := j.command(j.ctx, host, args...)
	must(j.T, err)
	return string(out)
}

// fails runs hanode, which must exit with a status and print the words.
func (j *jobBed) fails(host string, status int, words string, args ...string) {
	j.Helper()
	_, err := j.command(j.ctx, host, args...)
	if e, ok := err.(*commandError); !ok || e.exit != status || !strings.Contains(strings.Join(strings.Fields(e.said), " "), words) {
		j.Fatalf("hanode %v: want status %d and %q, got %v", args, status, words, err)
	}
}

func (j *jobBed) sh(host, script string) string {
	j.Helper()
	r, err := j.bed.world.Host(host).Exec(j.ctx, j.script(host, script))
	if err != nil || r.Exit != 0 {
		j.Fatalf("on %s: %s: status %d, %v\n%s%s", host, script, r.Exit, err, r.Stdout, r.Stderr)
	}
	return strings.TrimSpace(string(r.Stdout))
}

func (j *jobBed) script(host, script string) world.Cmd {
	return world.Cmd{Argv: []string{"/bin/sh", "-ec", script}, Env: append(j.env(host), "SHARED="+j.shared, "HANODE="+j.hanode), Log: j.bed.world.Host(host).Log("script")}
}

func (j *jobBed) background(host, script string) {
	j.Helper()
	_, err := j.bed.world.Host(host).Spawn(j.ctx, j.script(host, script))
	must(j.T, err)
}

func (j *jobBed) until(what string, done func() bool) {
	j.Helper()
	for end := time.Now().Add(2 * time.Minute); !done(); {
		if sleep(j.ctx, 200*time.Millisecond) != nil || time.Now().After(end) {
			j.Fatalf("timed out waiting until %s", what)
		}
	}
}

func (j *jobBed) exists(shared string) bool {
	_, err := os.Stat(filepath.Join(j.shared, shared))
	return err == nil
}

func decodeInto[T any](j *jobBed, host string, args ...string) (out T) {
	j.Helper()
	must(j.T, json.Unmarshal([]byte(j.ok(host, append(args, "--json")...)), &out))
	return out
}

// runJob runs a drill or backup, which must succeed, and returns its report.
func (j *jobBed) runJob(host string, args ...string) *api.JobReport {
	j.Helper()
	if out, err := j.command(j.ctx, host, append(args, "--json")...); err != nil {
		shown, _ := j.command(j.ctx, host, "drill", "show", args[2])
		if e, ok := err.(*commandError); ok {
			out = []byte(e.said)
		}
		j.Fatalf("%v\n%s\n%s", err, out, shown)
	} else {
		var o api.Outcome
		must(j.T, json.Unmarshal(out, &o))
		return o.Job
	}
	return nil
}

// job returns the state of a backup, or of the drill if name is empty.
func (j *jobBed) job(host, service, name string) api.Job {
	j.Helper()
	st := decodeInto[api.Status](j, host, "status")
	all := st.Service(service).Jobs
	return all[slices.IndexFunc(all, func(k api.Job) bool { return k.Name == name })]
}

func (j *jobBed) hasAlarm(host, code string) bool {
	j.Helper()
	return slices.ContainsFunc(decodeInto[api.Status](j, host, "status").Alarms, func(a api.Alarm) bool { return a.Code == code })
}

// awaitNoLeftovers waits until a host has no process, mount or cgroup of a job.
func (j *jobBed) awaitNoLeftovers(host string) {
	j.Helper()
	j.until("nothing of the job is left", func() bool {
		return j.sh(host, `cat /proc/[0-9]*/cmdline 2>/dev/null | tr '\0' ' ' | grep -o 'hanode-sandbo[x]/\|sandbo[x] run' || true
find "$HANODE_CGROUP" -name '@jo[b]-*'`) == "" &&
			!strings.Contains(j.ok(host, "rewind", "list", decodeInto[api.Status](j, host, "status").Services[0].Name, "--json"), `"purpose"`)
	})
}
