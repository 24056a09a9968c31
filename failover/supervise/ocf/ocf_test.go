package ocf

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/test/leaktest"
)

// The test binary is its own exec step.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == launch.Subcommand {
		fmt.Fprintln(os.Stderr, launch.Child(os.Args[2:]))
		os.Exit(127)
	}
	os.Exit(m.Run())
}

// install makes script the agent test:x.
func install(t *testing.T, script string) Resource {
	t.Helper()
	leaktest.Check(t)
	root := t.TempDir()
	t.Setenv("OCF_ROOT", root)
	dir := filepath.Join(root, "resource.d", "test")
	if err := errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, "x"), []byte("#!/bin/sh\n"+script+"\n"), 0o755)); err != nil {
		t.Fatal(err)
	}
	return Resource{Agent: "test:x", Instance: "svc.p"}
}

func TestAnActionGetsTheStandardEnvironment(t *testing.T) {
	r := install(t, `echo "$#:$1"; env`)
	r.Params = map[string]string{"text": `a b; $(x) "q"`}
	t.Setenv("SECRET", "of the daemon")
	var out strings.Builder
	if err := r.Run(t.Context(), Call{Action: Monitor, Timeout: 30 * time.Second, Interval: 2 * time.Second, Depth: 10, Output: &out}).Err(); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"1:monitor", "OCF_ROOT=" + Root(), "OCF_RA_VERSION_MAJOR=1", "OCF_RA_VERSION_MINOR=1", "OCF_RESOURCE_INSTANCE=svc.p", "OCF_RESOURCE_TYPE=x",
		"OCF_RESOURCE_PROVIDER=test", "OCF_CHECK_LEVEL=10", `OCF_RESKEY_text=a b; $(x) "q"`, "OCF_RESKEY_CRM_meta_timeout=30000", "OCF_RESKEY_CRM_meta_interval=2000"} {
		if !strings.Contains(out.String(), want+"\n") {
			t.Errorf("%s is missing in:\n%s", want, &out)
		}
	}
	if strings.Contains(out.String(), "SECRET") {
		t.Error("the agent inherited the daemon's environment")
	}
}

func TestTheResultNamesTheAgentAndTheReason(t *testing.T) {
	for _, c := range []struct {
		script, want string
		timeout      time.Duration
	}{
		{"echo ocf-exit-reason:old >&2; echo ocf-exit-reason:no disk >&2; echo noise; exit 5", "test:x monitor returned 5 (not installed): no disk", 0},
		{`printf 'first\nlast \033[2J'; exit 42`, "test:x monitor returned 42 (not an OCF exit code): last  [2J", 0},
		{"head -c 3000000 /dev/zero | tr '\\0' x; echo; echo ocf-exit-reason:after the flood; exit 1", "test:x monitor returned 1 (generic error): after the flood", 0},
		{"sleep 100 & exit 7", "test:x monitor returned 7 (not running)", 0},
		{"kill -9 $$", "test:x monitor was terminated (signal: killed)", 0},
		{"trap '' TERM; sleep 100", "test:x monitor timed out after 100ms", 100 * time.Millisecond},
		{"yes ' '", "test:x monitor timed out after 200ms", 200 * time.Millisecond},
	} {
		if got := install(t, c.script).Run(t.Context(), Call{Action: Monitor, Timeout: c.timeout}).String(); got != c.want {
			t.Errorf("%s\n got %q\nwant %q", c.script, got, c.want)
		}
	}
	for _, name := range []string{"test:missing", "..:x", "test:../test/x", "test:", "x"} {
		if res := (Resource{Agent: name}).Run(t.Context(), Call{Action: Monitor}); res.Code != ErrInstalled {
			t.Errorf("%s: %v", name, res)
		}
	}
}

func TestBrokenMetadataNamesTheAgent(t *testing.T) {
	for script, want := range map[string]string{
		"true":                                "contains no XML",
		"echo '<resource-agent><actions>'":    "invalid metadata",
		"echo '<html/>'":                      "invalid metadata",
		"echo '<resource-agent/>'":            "lists no actions",
		"yes '<a>'":                           "more than 1 MiB",
		"echo 'no python module' >&2; exit 1": "no python module",
	} {
		install(t, script)
		if _, err := Describe(t.Context(), "test:x", nil); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "test:x") {
			t.Errorf("%s: %v", script, err)
		}
	}
}

const sample = `<?xml version="1.0" encoding="ISO-8859-1"?>
<!DOCTYPE resource-agent SYSTEM "ra-api-1.dtd">
<resource-agent name="x"><shortdesc lang="de">Nein</shortdesc><shortdesc lang="en">An
  example&#x9b;</shortdesc>
<parameters>
<parameter name="dir" required="1"><content type="string"/></parameter>
<parameter name="port" required="1"><content type="integer" default="80"/></parameter>
<parameter name="fast"><content type="boolean"/></parameter>
<parameter name="mode"><content type="select"><option value="a"/><option value="b"/></content></parameter>
<parameter name="old"><deprecated/><content type="string"/></parameter>
</parameters>
<actions><action name="monitor" role="Promoted" timeout="1" interval="1"/><action name="monitor" depth="10" timeout="2min" interval="1h"/>
<action name="monitor" depth="0" timeout="40" interval="1500ms"/><action name="start" timeout="99999999999999h"/></actions></resource-agent>`

func TestParametersAndTimesFollowTheMetadata(t *testing.T) {
	m, err := ParseMetadata([]byte(sample))
	if err != nil {
		t.Fatal(err)
	}
	if every, timeout := m.MonitorTimes(&cluster.ProcessSpec{}); every != 1500*time.Millisecond || timeout != 40*time.Second || m.Summary != "An example" {
		t.Errorf("every %v, timeout %v, summary %q", every, timeout, m.Summary)
	}
	if a, _ := m.Action(Monitor, 10); a.Timeout != 2*time.Minute {
		t.Errorf("depth 10: %+v", a)
	}
	if a, ok := m.Action(Start, 0); !ok || a.Timeout != 0 {
		t.Errorf("an absurd timeout: %+v", a)
	}
	if f := m.CheckParams(Resource{Agent: "t:x", Params: map[string]string{"dir": "/", "fast": "Yes", "mode": "b", "trace_ra": "1"}}); f != nil {
		t.Errorf("valid parameters: %+v", f)
	}
	var got []string
	for _, f := range m.CheckParams(Resource{Agent: "t:x", Params: map[string]string{"dri": "/", "fast": "maybe", "mode": "c", "old": "1", "port": "http"}}) {
		got = append(got, fmt.Sprint(f.What, " ", f.Warning))
	}
	want := "t:x has no parameter dri false\nparameter fast of t:x is declared as true or false true\nparameter mode of t:x must be one of a, b false\n" +
		"parameter old of t:x is deprecated true\nparameter port of t:x must be an integer false\nt:x requires the parameter dir false"
	if strings.Join(got, "\n") != want {
		t.Errorf("got:\n%s", strings.Join(got, "\n"))
	}
}

func FuzzParseMetadata(f *testing.F) {
	f.Add([]byte(sample))
	f.Fuzz(func(t *testing.T, text []byte) {
		if m, err := ParseMetadata(text); err == nil {
			if every, timeout := m.MonitorTimes(&cluster.ProcessSpec{}); every < time.Second || timeout < time.Second || strings.ContainsAny(m.Summary+m.Description, "\x1b\r") {
				t.Errorf("%+v", m)
			}
		}
	})
}

func TestAnUnknownAgentIsRefusedForWhatItCalls(t *testing.T) {
	for script, want := range map[string]string{
		"${HA_SBIN_DIR}/crm_attribute -n x -v 1":                          "Pacemaker's crm_attribute",
		"systemctl --no-block start app":                                  "systemctl --no-block start",
		"# crm_mon\necho '<longdesc>\ncibadmin</longdesc>'; systemctl -V": "",
	} {
		install(t, script)
		if got := Classify("test:x", nil, false).Refused; !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: %q", script, got)
		}
	}
}

func TestEnsureStoppedBelievesOnlyTheProbe(t *testing.T) {
	for _, c := range []struct {
		stop, monitor int
		want          string
	}{{0, 7, ""}, {5, 7, ""}, {0, 0, "still running"}, {0, 1, "cannot confirm"}, {1, 7, "stop returned 1"}, {6, 6, "stop returned 6"}} {
		install(t, fmt.Sprintf("[ $1 = stop ] && touch $0.stopped && exit %d; [ -e $0.stopped ] || exit 0; exit %d", c.stop, c.monitor))
		if err := EnsureStopped(t.Context(), &cluster.ServiceSpec{Name: "svc"}, &cluster.ProcessSpec{Name: "p", OCF: "test:x"}, nil); (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestTheSkeletonPassesItsTestAndTheTestFindsABug(t *testing.T) {
	install(t, "")
	dir := filepath.Join(Root(), "resource.d", "test")
	agent, test, err := WriteSkeleton(dir, "test:app")
	if err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(test).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if m, err := Describe(t.Context(), "test:app", nil); err != nil || len(m.CheckParams(Resource{})) != 1 || Classify("test:app", nil, false).Refused != "" {
		t.Errorf("%+v, %v", m, err)
	}
	text, _ := os.ReadFile(agent)
	if err := os.WriteFile(agent, []byte(strings.Replace(string(text), "return $OCF_NOT_RUNNING", "return 0", 1)), 0o755); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(test).CombinedOutput(); err == nil || !strings.Contains(string(out), "FAILED: it is stopped at first") {
		t.Errorf("the test accepts a monitor that lies: %v\n%s", err, out)
	}
	if _, _, err := WriteSkeleton(dir, "test:app"); !errors.Is(err, fs.ErrExist) {
		t.Errorf("overwriting: %v", err)
	}
	for _, name := range []string{"a:../x", "a:$(x)", "a:-x", "heartbeat:x", "x"} {
		if _, _, err := WriteSkeleton(dir, name); !errors.Is(err, ErrSkeletonName) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestADaemonThatAnAuxiliaryActionStartsIsKilled(t *testing.T) {
	root, err := cgroup.Open(cgroup.Options{Name: fmt.Sprint("ocf-test-", os.Getpid())})
	if err != nil {
		t.Fatal(err)
	}
	all, _ := root.Self()
	defer all.Remove()
	parent, err := root.Group("agents")
	if err != nil {
		t.Fatal(err)
	}
	defer parent.Close()
	r := install(t, `setsid sh -c 'echo $$ >"$OCF_ROOT/pid"; exec sleep 60' </dev/null >/dev/null 2>&1 &
until test -s "$OCF_ROOT/pid"; do sleep 0.01; done; exit 7`)
	for name, run := range map[string]func(){
		MetaData:    func() { Describe(t.Context(), r.Agent, parent) },
		ValidateAll: func() { r.Run(t.Context(), Call{Action: ValidateAll, Parent: parent}) },
		"cleanup": func() {
			EnsureStopped(t.Context(), &cluster.ServiceSpec{Name: "svc"}, &cluster.ProcessSpec{Name: "p", OCF: r.Agent}, parent)
		},
	} {
		run()
		pid, err := os.ReadFile(Root() + "/pid")
		if err = errors.Join(err, os.Remove(Root()+"/pid")); err != nil {
			t.Fatal(err)
		}
		if cmdline, _ := os.ReadFile("/proc/" + strings.TrimSpace(string(pid)) + "/cmdline"); len(cmdline) > 0 {
			t.Errorf("%s has left %q running", name, cmdline)
		}
	}
}
