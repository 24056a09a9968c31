package supervise

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/test/tier"
)

func monitorOften(p *cluster.ProcessSpec, _ *Config) { p.MonitorEvery = 20 * time.Millisecond }

func TestAFailedMonitorIsReportedBeforeTheStopActionEnds(t *testing.T) {
	a := newAgentWorld(t, "processes", 0, func(p *cluster.ProcessSpec, c *Config) {
		monitorOften(p, c)
		p.StopTimeout = time.Hour
	})
	a.start(Active)
	a.replace("stop", "exec sleep 1000")
	a.replace("monitor", "exit 1")
	e, _ := a.event(Failed, 1)
	if !strings.Contains(e.Reason, "test:x monitor returned 1") {
		t.Errorf("the reason is %q", e.Reason)
	}
	if p := a.Processes()[0]; p.State != "stopping" || p.Status != e.Reason {
		t.Errorf("during the stop action, the process is %+v", p)
	}
}

func TestADegradedResourceKeepsRunningAndShowsItsStatus(t *testing.T) {
	a := newAgentWorld(t, "processes", 0, monitorOften)
	a.start(Active)
	a.replace("monitor", "exit 190")
	eventually(t, "the degraded status", func() (any, bool) {
		return nil, strings.Contains(a.Processes()[0].Status, "monitor returned 190")
	})
	a.replace("monitor", "")
	eventually(t, "an empty status", func() (any, bool) { return nil, a.Processes()[0].Status == "" })
	a.wantActions("probe start")
}

func TestAKillEndsTheMonitoringOfAResourceWithoutProcesses(t *testing.T) {
	a := newAgentWorld(t, "persistent", 0, nil)
	a.replace("start", "echo 'exit 0' > monitor; exit 0")
	a.start(Active)
	if err := a.Kill(within(t, tier.Hang)); err != nil { // the next monitor is due in an hour
		t.Fatal(err)
	}
	a.wantActions("probe start")
}

func TestAFailedStopActionIsLoggedAndFollowedByAKill(t *testing.T) {
	a := newAgentWorld(t, "processes", 0, nil)
	a.start(Active)
	if freeTurns() != startsAtOnce {
		t.Error("the start slot is still taken")
	}
	a.replace("stop", "echo device busy; exit 1")
	must(t, a.Stop(t.Context()))
	a.line("p: device busy")
	if e, _ := a.event(StopKilled, 1); !strings.Contains(e.Reason, "killed because test:x stop returned 1") {
		t.Errorf("the reason is %q", e.Reason)
	}
}

func TestACanceledStopInterruptsTheStopAction(t *testing.T) {
	a := newAgentWorld(t, "persistent", 0, nil)
	a.start(Active)
	a.replace("stop", "echo stopping; exec sleep 1000")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	stop := async(func() error { return a.Stop(ctx) })
	a.line("p: stopping")
	cancel()
	wantError(t, <-stop, "stop was interrupted")
}

func TestNoActionRunsAfterAKillThatTheActorHasNotSeenYet(t *testing.T) {
	a := newAgentWorld(t, "processes", 0, monitorOften)
	a.start(Active)
	a.killGen.Store(a.gen.Add(1)) // as Kill begins
	a.event(Stopped, 1)
	a.wantActions("probe start")
}

func TestMissingMonitorTimesComeFromTheMetadata(t *testing.T) {
	a := newAgentWorld(t, "processes", 0, func(p *cluster.ProcessSpec, _ *Config) {
		p.MonitorEvery, p.MonitorTimeout = 20*time.Millisecond, 0
	})
	a.replace("monitor", "echo timeout $OCF_RESKEY_CRM_meta_timeout")
	a.start(Active)
	a.line("p: timeout 77000")
}
