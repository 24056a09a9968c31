package service

import (
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/supervise"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/test/tier"
)

func TestMain(m *testing.M) {
	switch {
	case len(os.Args) > 1 && os.Args[1] == launch.Subcommand:
		fmt.Fprintln(os.Stderr, supervise.ExecChild(os.Args[2:]))
		os.Exit(127)
	case len(os.Args) > 1 && os.Args[1] == "print-pid":
		fmt.Println(os.Getpid())
		time.Sleep(tier.Hang)
	default:
		m.Run()
	}
}

func until(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for began := time.Now(); !ok(); time.Sleep(time.Millisecond) {
		if time.Since(began) > tier.Hang {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func TestReportsOfARealProcessReachItsSupervisor(t *testing.T) {
	root, err := cgroup.Open(cgroup.Options{Name: fmt.Sprint("reports-", os.Getpid()), Processes: true})
	must(t, err)
	self, err := os.Executable()
	must(t, err)
	r := newRig(t, "")
	r.config.Group, err = root.Group("db")
	must(t, err)
	var printed atomic.Value
	r.config.Now, r.config.Supervise = rt.Now, nil
	r.config.Output = func(_, _ string, line []byte) { printed.Store(strings.TrimSpace(string(line))) }
	r.config.Spec.Memories = []cluster.MemorySpec{{Name: "m"}}
	r.config.Spec.Processes = []cluster.ProcessSpec{{Name: "p", Start: []string{self, "print-pid"}, Ready: "notify",
		StartTimeout: tier.Hang, StopTimeout: tier.Hang}}
	r.start()
	until(t, "the standby is ready", r.IsSettled)
	r.Extend(decide.Extend{Epoch: 1, Grant: 1, Deadline: rt.Now().Add(time.Hour)})

	pid := os.Getpid()
	awaitNextProcess := func() {
		old := pid
		until(t, "the process has started", func() bool {
			pid = r.Processes()[0].PID
			return pid != old && printed.Load() == fmt.Sprint(pid)
		})
		if r.Hear(Report{PID: old, Healthy: true}); r.Heartbeats()("p") != 0 {
			t.Fatal("the heartbeat of another process counts")
		}
		if r.Hear(Report{PID: pid, Healthy: true, Ready: true}); r.Heartbeats()("p") == 0 {
			t.Fatal("the heartbeat was lost")
		}
		until(t, "the service is up", r.IsSettled)
	}
	awaitNextProcess()
	invalid := *r.Spec()
	invalid.Processes = []cluster.ProcessSpec{{Name: "p"}}
	wantError(t, r.ChangeSpec(invalid), "start is missing")
	r.change(func(s *cluster.ServiceSpec) { s.Processes[0].Env = map[string]string{"KEY": "1"} })
	awaitNextProcess()

	r.Hear(Report{PID: pid, Text: "corrupt index"})
	until(t, "the service has failed", func() bool { return strings.Contains(r.WhyUnwell(), "fatal error: corrupt index") })
}
