package remedy

import (
	"net/netip"
	"testing"

	"github.com/hanode/hanode/cluster"
)

func TestAnActionNeedsAReasonToExpectImprovement(t *testing.T) {
	sv := &cluster.ServiceSpec{VIPs: []cluster.VIPSpec{{Prefix: netip.MustParsePrefix("192.0.2.7/24")}}, OnFailure: cluster.OnFailure{Restarts: 2}}
	type check = cluster.CheckSpec
	for _, c := range []struct {
		check        check
		fault, other Action
		restarts     int
	}{
		{check{Kind: "postgres"}, Restart, Alarm, 2},
		{check{Kind: "postgres", Strict: true}, Restart, Restart, 2},
		{check{Kind: "postgres", From: []string{"active", "standby"}}, Restart, Alarm, 2},
		{check{Kind: "exec", From: []string{"standby"}}, Disqualify, Disqualify, 0},
		{check{Kind: "ping", Target: "192.0.2.1"}, MoveIfBetter, Alarm, 0},
		{check{Kind: "ping", Target: "gateway", OnFailure: &cluster.OnFailure{Restarts: 2, Then: "failover"}}, MoveIfBetter, Alarm, 0},
		{check{Kind: "ping", Target: "192.0.2.1", OnFailure: &cluster.OnFailure{Then: "stop"}}, Restart, Alarm, 0},
		{check{Kind: "ping", Target: "192.0.2.1", Strict: true}, Restart, Restart, 2},
		{check{Kind: "ping", Target: "192.0.2.1", From: []string{cluster.FromDrill}}, Restart, Alarm, 2},
		{check{Kind: "ping", Target: "192.0.2.7"}, Restart, Alarm, 2},
		{check{Kind: "raid"}, FailOver, Alarm, 0},
		{check{Kind: "disk"}, FailOver, Alarm, 0},
		{check{Kind: "disk", OnFailure: &cluster.OnFailure{Restarts: 1}}, Restart, Alarm, 1},
	} {
		k := &c.check
		if k.From == nil {
			k.From = []string{"active"}
		}
		for cause, want := range map[Cause]Action{Fault: c.fault, Refusal: c.other, CannotRun: c.other} {
			if got := For(sv, k, cause); got != want {
				t.Errorf("%+v, cause %d: action %d, want %d", k, cause, got, want)
			}
		}
		if got := OnFailure(sv, k).Restarts; got != c.restarts {
			t.Errorf("%+v: %d restarts, want %d", k, got, c.restarts)
		}
	}
}

func TestAStandbyCannotPingThroughTheVirtualIP(t *testing.T) {
	vip, own := netip.MustParsePrefix("192.0.2.7/24"), netip.MustParsePrefix("192.0.2.2/24")
	routes := []string{"default via 192.0.2.1"}
	for _, c := range []struct {
		target string
		local  netip.Prefix
		routes []string
		want   bool
	}{
		{"192.0.2.1", own, routes, false},
		{"192.0.2.1", vip, nil, true},
		{"198.51.100.1", vip, nil, false},
		{"198.51.100.1", vip, routes, true},
	} {
		sv := &cluster.ServiceSpec{VIPs: []cluster.VIPSpec{{Prefix: vip, Routes: c.routes}}}
		if NeedsVIP(sv, &cluster.CheckSpec{Target: c.target}, []netip.Prefix{c.local}) != c.want {
			t.Errorf("want %+v", c)
		}
	}
}

func TestAStandbyChecksOnlyStorageThatItHasWithoutTheService(t *testing.T) {
	type service = cluster.ServiceSpec
	for i, c := range []struct {
		sv   service
		want bool
	}{
		{service{}, true},
		{service{Volumes: []cluster.VolumeSpec{{Path: "/srv/ap"}}}, true},
		{service{Volumes: []cluster.VolumeSpec{{Path: "/srv/app"}}}, false},
		{service{Processes: []cluster.ProcessSpec{{OCF: "heartbeat:Filesystem"}}}, false},
		{service{Hooks: []cluster.HookSpec{{}}}, false},
		{service{Disks: []cluster.DiskSpec{{}}}, false},
		{service{Requires: []string{"mount"}}, false},
		{service{Healthy: "any"}, false},
	} {
		c.sv.OnFailure.Then = "failover"
		if RunsAs(&c.sv, &cluster.CheckSpec{Kind: "disk", Target: "/srv/app", From: []string{"active"}}, "standby") != c.want {
			t.Errorf("case %d: want %v", i, c.want)
		}
	}
}

func TestOnlyAServiceThatCanFailOverSkipsTheRestartsForAMissingPage(t *testing.T) {
	for i, c := range []struct {
		run, then string
		want      Action
	}{{"active", "failover", FailOver}, {"active", "stop", Restart}, {"everywhere", "failover", Restart}} {
		sv := &cluster.ServiceSpec{Run: c.run, OnFailure: cluster.OnFailure{Then: c.then}}
		if got := For(sv, &cluster.CheckSpec{Kind: "http"}, NotFound); got != c.want {
			t.Errorf("case %d: action %d, want %d", i, got, c.want)
		}
	}
}

func TestThrashingExcusesNothingThatAPromotionDependsOn(t *testing.T) {
	replicating := &cluster.ServiceSpec{Processes: []cluster.ProcessSpec{{Standby: "hot", Promote: []string{"promote"}}}}
	plain, active, standby := new(cluster.ServiceSpec), &cluster.CheckSpec{From: []string{"active"}}, &cluster.CheckSpec{From: []string{"standby"}}
	if !ExcusesThrashing(plain, active) || ExcusesThrashing(plain, standby) || ExcusesThrashing(replicating, active) {
		t.Error("want an excuse only for the active node of a service that does not replicate itself")
	}
}
