package sandbox

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
)

// fakeDaemon answers the three requests of a driver.
type fakeDaemon struct {
	status api.Status
	apply  func(spec string) *api.Error
}

func (f *fakeDaemon) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var answer any
	switch body, _ := io.ReadAll(r.Body); r.URL.Path {
	case api.OpStatus.Path():
		status := f.status
		status.Cluster.Quorum = true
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
