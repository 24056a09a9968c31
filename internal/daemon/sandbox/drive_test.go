package sandbox

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/tier"
)

// fakeDaemon answers the three requests of a driver.
type fakeDaemon struct {
	status  api.Status
	apply   func(spec string) *api.Error
	unready atomic.Int32 // how many more statuses have no quorum
}

func (f *fakeDaemon) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var answer any
	switch body, _ := io.ReadAll(r.Body); r.URL.Path {
	case api.OpStatus.Path():
		status := f.status
		status.Cluster.Quorum = f.unready.Add(-1) < 0
		answer = status
	case api.OpExplain.Path():
		answer = api.Explanation{Decision: &api.Decision{Kind: "stop", Sentence: "db was stopped by its on_failure policy: p exited"}}
	case api.OpApply.Path():
		var request api.ApplyRequest
		json.Unmarshal(body, &request)
		answer = map[string]any{"result": api.Outcome{}, "error": f.apply(request.Text)}
	}
	json.NewEncoder(w).Encode(answer)
}

// dial serves one request without a socket.
func (f *fakeDaemon) dial(context.Context) (net.Conn, error) {
	ours, theirs := net.Pipe()
	go func() {
		defer ours.Close()
		if r, err := http.ReadRequest(bufio.NewReader(ours)); err == nil {
			w := httptest.NewRecorder()
			f.ServeHTTP(w, r)
			w.Result().Write(ours)
		}
	}()
	return theirs, nil
}

func TestATrialPassesOnlyIfTheServiceStaysHealthy(t *testing.T) {
	const late = "it was not healthy within 5 s, of which starting the sandbox took 0 ms: "
	const advice = ". A drill has a low CPU weight; if it only needs more time, raise timeout in the drill block"
	failCheck := func(f *fakeDaemon) { f.status.Services[0].Checks[0].State = "failed" }
	failHook := func(f *fakeDaemon) {
		f.status.Alarms = []api.Alarm{{Code: alarm.HookFailed.Code, Text: "hook h failed"}}
	}
	for i, c := range []struct {
		try    bool
		change func(*fakeDaemon)
		reason string
	}{
		{false, func(*fakeDaemon) {}, ""},
		{true, failCheck, ""},
		{false, failCheck, late + "check c is failed" + advice},
		{true, failHook, ""},
		{false, failHook, "hook h failed"},
		{true, func(f *fakeDaemon) { f.status.Services = nil }, late + "it has not started"},
		{true, func(f *fakeDaemon) { f.status.Services[0].Processes[0].State = "starting" }, late + "process p is starting"},
		{true, func(f *fakeDaemon) { f.status.Services[0].State = api.StateStopped }, "p exited"},
		{true, func(f *fakeDaemon) {
			f.status.Services = append(f.status.Services, api.Service{Name: "web", State: api.StateFailed, Note: "no port"})
		}, "web: no port"},
		{true, func(f *fakeDaemon) {
			f.apply = func(string) *api.Error {
				return &api.Error{What: "refused", Problems: []api.Diagnostic{{Text: "no such user"}}}
			}
		}, "no such user"},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := &fakeDaemon{apply: func(string) *api.Error { return nil }}
			f.status.Services = []api.Service{{Name: "db", State: api.StateActive,
				Processes: []api.Process{{Name: "p", State: "running"}}, Checks: []api.Check{{Name: "c", State: "ok"}}}}
			c.change(f)
			d := &driver{plan: &plan{Service: "db", Try: c.try, Deadline: 5 * time.Second}, client: api.Forward("a", f.dial)}
			defer d.client.Close()
			ctx, cancel := context.WithTimeout(t.Context(), d.Deadline)
			defer cancel()
			r := d.try(ctx)
			if r.Reason != c.reason || r.Passed != (c.reason == "") {
				t.Errorf("case %d: got %+v, want the reason %q", i, r, c.reason)
			}
			if r.Passed && (time.Since(r.Began) < staysHealthy || len(r.Checks) != 1 || r.Decision == nil) {
				t.Errorf("case %d passed after %v with %+v", i, time.Since(r.Began), r)
			}
		})
	}
}

func parse(t *testing.T, text string) *cluster.Spec {
	t.Helper()
	s, problems := spec.Parse("test", []byte(text))
	if len(problems) > 0 {
		t.Fatalf("%v in\n%s", problems, text)
	}
	return s
}

func TestThePlanLeavesOutWhatReachesOtherMachines(t *testing.T) {
	services := parse(t, scriptSpec("true", `
		healthy = "any"
		vip "192.0.2.7/24" {}
		volume "v" { path = "/srv/db" }
		rewind {}
		hook "flush" {
			at = "before-mark"
			exec = ["/bin/true"]
		}
		check "local" { tcp = "127.0.0.1:80" }
		check "vip" { http = "http://192.0.2.7/" }
		check "other" { tcp = "192.0.2.8:80" }
		check "web" { http = "http://192.0.2.8/" }
		check "gateway" { ping = "gateway.example" }`)).Services
	for try, healthy := range map[bool]string{true: "any", false: "all"} {
		p, untested, err := newPlan(Config{Node: "n", Services: services, Volumes: []Volume{{Path: "/srv/db"}}, Try: try})
		must(t, err)
		got := parse(t, string(p.Spec)).Services[0]
		if len(got.Checks) != 2 || len(got.Volumes) != 0 || got.Nodes[0] != "n" || got.Healthy != healthy || p.Systemd != "" || len(untested) != 4 {
			t.Errorf("the plan is\n%s\nwithout %q", p.Spec, untested)
		}
		wantText(t, fmt.Sprint(untested), "check other", "check web", "check gateway")
	}
	if got := DataDirs(services); !slices.Equal(got, []string{services[0].Volumes[0].Backing, services[0].RewindDir()}) {
		t.Errorf("the hidden directories are %q", got)
	}
}

func TestOnlyATryKeepsACheckThatIgnoresFailures(t *testing.T) {
	services := parse(t, scriptSpec("true", "check \"c\" {\ntcp = \"127.0.0.1:80\"\non_failure { then = \"ignore\" }\n}")).Services
	for _, try := range []bool{true, false} {
		p, _, err := newPlan(Config{Node: "n", Services: services, Try: try})
		must(t, err)
		if got := parse(t, string(p.Spec)).Services[0].Checks[0].OnFailure; (got != nil) != try {
			t.Errorf("try: %v, policy: %+v", try, got)
		}
	}
	_, _, err := newPlan(Config{Node: "no name", Services: services})
	wantText(t, err, "no name")
}

func TestTheDirectoryOfAFilesystemAgentIsHidden(t *testing.T) {
	p := cluster.ProcessSpec{OCF: "heartbeat:Filesystem", Params: map[string]string{"directory": "/san"}}
	wantText(t, DataDirs([]cluster.ServiceSpec{{Processes: []cluster.ProcessSpec{p}}}), "[/san]")
}

func TestATimeoutDoesNotHideWhyAStepFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		failures := []string{"", "first", "second", "canceled"}
		wantText(t, until(ctx, func() error {
			if failures = failures[1:]; len(failures) == 1 {
				cancel()
			}
			return errors.New(failures[0])
		}), "second")
	})
}

func TestTheDriverSaysWhatDidNotStart(t *testing.T) {
	onScratchMachine(t, func() {
		var steps []string
		wantFailure := func(parts ...string) {
			t.Helper()
			_, err := drive(func(step string) { steps = append(steps, step) })
			wantText(t, err, parts...)
		}
		mount(t, "tmpfs", cgroupRoot, "tmpfs", 0)
		wantFailure("only inside a sandbox")
		write(t, planFile, "{")
		wantFailure("unexpected end of JSON")
		writePlan(t, plan{Systemd: "/systemd"})
		wantFailure("systemd did not start")
		wantText(t, steps, "starting systemd")

		writePlan(t, plan{Deadline: tier.Hang})
		script(t, binary, "echo $1 failed; exit 1")
		wantFailure("hanode did not start", "init failed")
		script(t, binary, "rm $0")
		wantFailure("fork/exec")
		script(t, binary, "echo no disk >&2")
		write(t, cgroupRoot+"/cgroup.subtree_control", "")
		d := &driver{plan: new(plan), client: api.Dial("/no/socket"), output: &Tail{Max: 1}, log: &Tail{Max: 1}, exited: make(chan struct{})}
		wantText(t, d.startDaemon(t.Context()), "last log output: no disk")
		<-d.exited
		wantText(t, read(cgroupRoot+"/cgroup.subtree_control"), "+memory")

		f := new(fakeDaemon)
		f.unready.Store(1)
		script(t, binary, "test $1 = init || exec sleep 1000")
		d.client, d.exited = api.Forward("a", f.dial), make(chan struct{})
		if must(t, d.startDaemon(t.Context())); f.unready.Load() >= 0 {
			t.Error("the driver did not wait for the quorum")
		}

		script(t, "/usr/local/bin/journalctl", "echo journal of $5")
		d.Units = []string{"db.service"}
		wantText(t, d.lastOutput(), "journal of --unit=db.service")

		must(t, os.Remove(cgroupRoot+"/services"))
		write(t, cgroupRoot+"/services", "")
		wantFailure("not a directory")
	})
}
