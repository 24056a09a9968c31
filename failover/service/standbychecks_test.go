package service

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/agent"
	"github.com/hanode/hanode/failover/decide"
)

func TestAStandbyIsReadyOnlyWhileItsOwnChecksSucceed(t *testing.T) {
	var health decide.Health
	s := bare(t, new(started), func(e decide.Event) { health = e.(decide.Health) })
	s.w.OnLoop = func(func()) {}
	both := cluster.CheckSpec{Name: "master", From: []string{"active", "standby"}}
	s.terms.Store(&cluster.ServiceSpec{Checks: []cluster.CheckSpec{{Name: "image", From: []string{"standby"}}, both}})
	want := func(when string, ready, unhealthy bool) {
		t.Helper()
		if health.Ready != ready || health.Unhealthy != unhealthy {
			t.Errorf("%s: %+v, want ready %v, unhealthy %v", when, health, ready, unhealthy)
		}
	}
	s.resetStandbyChecks()
	s.noteUp()
	want("before the first result", false, false)
	s.onCheck(agent.Status{Name: "image", State: agent.StateFailing, Output: "no such image"})
	want("the check has never succeeded", false, true)
	if why := s.Needs.ForTakeover(1); !strings.Contains(why, "check image is failing: no such image") {
		t.Errorf("the reason is %q", why)
	}
	s.onCheck(agent.Status{Name: "image", State: agent.StateOK, LastOK: 1})
	want("the check succeeds", true, false)
	s.onCheck(agent.Status{Name: "master", State: agent.StateFailed})
	want("a check fails that the active runs too", true, false)
	s.becomeStandby()
	s.noteUp()
	s.judgeChecks("")
	want("the health of the service was reset", true, false)
	if got := s.Checks(); len(got) != 2 || got[1].Name != "master" || got[1].State != agent.StateFailed {
		t.Errorf("after the reset, status shows the checks %+v", got)
	}
	s.onCheck(agent.Status{Name: "image", State: agent.StateFailing, LastOK: 1})
	want("fewer failures than the spec allows", true, false)
	s.onCheck(agent.Status{Name: "image", State: agent.StateFailed, LastOK: 1})
	want("the check has failed", false, true)
	s.terms.Store(&cluster.ServiceSpec{})
	s.resetStandbyChecks()
	want("the check was removed from the spec", true, false)
}

// Such a check fails exactly when the active does, and a failed service moves only to a healthy standby.
func TestAStandbyCheckOfTheServiceVIPDoesNotBlockAFailover(t *testing.T) {
	vips := []cluster.VIPSpec{{Prefix: netip.MustParsePrefix("10.0.0.5/24")}, {Prefix: netip.MustParsePrefix("fd00::5/64")}}
	for _, c := range []struct {
		check  cluster.CheckSpec
		counts bool
	}{
		{cluster.CheckSpec{Target: "10.0.0.5:5432"}, false},
		{cluster.CheckSpec{Target: "http://[fd00:0::5]:8080/health"}, false},
		{cluster.CheckSpec{Argv: []string{"/bin/sh", "-c", "pg_isready --host=10.0.0.5"}}, false},
		{cluster.CheckSpec{Argv: []string{"/bin/ping", "fd00::5"}}, false},
		{cluster.CheckSpec{Target: "10.0.0.50:5432"}, true},
		{cluster.CheckSpec{Target: "[fd00::5:1]:80"}, true},
	} {
		var health decide.Health
		s := bare(t, new(started), func(e decide.Event) { health = e.(decide.Health) })
		c.check.Name, c.check.From = "probe", []string{"standby"}
		s.terms.Store(&cluster.ServiceSpec{VIPs: vips, Checks: []cluster.CheckSpec{c.check}})
		s.noteUp()
		s.onCheck(agent.Status{Name: "probe", State: agent.StateFailed, LastOK: 1})
		if health.Unhealthy != c.counts || health.Ready == c.counts {
			t.Errorf("%s %v: %+v", c.check.Target, c.check.Argv, health)
		}
	}
}
