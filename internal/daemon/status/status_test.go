package status

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/api"
)

func TestTheTimelineShowsTheGrantBeforeTheVirtualIP(t *testing.T) {
	for grantAt, want := range map[int64]string{9: "quorum 1, grant 5, address 5, ready 20, ", 3: "quorum 1, grant 3, address 5, ready 20, "} {
		d := &state.Decision{To: "b", Steps: []state.Step{{Us: 1, Kind: state.StepQuorum, Who: "w"}, {Us: 5, Kind: state.StepAddress, Who: "b"},
			{Us: 20, Kind: state.StepReady, Who: "b"}, {Us: grantAt, Kind: state.StepGrant, Who: "w"}}}
		got := ""
		for _, s := range timeline(d) {
			got += fmt.Sprintf("%s %d, ", s.Kind, s.Us)
		}
		if got != want || d.Steps[3].Us != grantAt {
			t.Errorf("got %q, want %q; stored: %+v", got, want, d.Steps)
		}
	}
}

func TestANodeWithoutQuorumSaysWhereAServiceMayBeRunning(t *testing.T) {
	timing, _ := cluster.Profile("fast")
	view := &plan.View{Self: 1, Timing: timing, Members: []plan.Member{{No: 1, Name: "a"}, {No: 2, Name: "b", Age: time.Minute}, {No: 3, Name: "w", Age: time.Minute}}}
	f := &plan.Service{Spec: &cluster.ServiceSpec{Nodes: []string{"a", "b"}}, Lock: &lock.Service{Holder: lock.Holder{Node: 2}}}
	if got := withoutQuorumText(view, f, f.Lock.Sticky); !strings.Contains(got, "may be running on b, so") {
		t.Error(got)
	}
	f.Lock.Sticky = true
	if got := withoutQuorumText(view, f, f.Lock.Sticky); !strings.HasSuffix(got, "bring back b") {
		t.Error(got)
	}
}

func TestExplainSaysWhyAServiceWithAnActiveNodeIsDown(t *testing.T) {
	s := &api.Service{Name: "db", State: api.StateFailed, Active: "b", Note: "it exited"}
	if got := whyNotServing(s); got != "db has failed on b: it exited" {
		t.Error(got)
	}
	s.Outlook, s.Note = api.OutlookFailsEverywhere, "it fails on every node"
	if got := whyNotServing(s); got != "db is down: it fails on every node" {
		t.Error(got)
	}
}

func TestAStandbyThatIsInSyncIsNoReasonForBeingDegraded(t *testing.T) {
	st := &api.Status{Node: "b", Members: []api.Member{{Name: "b", Role: "node", State: api.MemberUp}}}
	s := &api.Service{Name: "db", Active: "a", Standby: "b", StandbyState: "in-sync", Nodes: []string{"a", "b"}, IfActiveFails: "manual failover to b"}
	if got := whyDegraded(st, s); !strings.HasSuffix(got, "manual failover to b") {
		t.Error(got)
	}
}

func TestAnAlarmThatIsNotActiveIsExplained(t *testing.T) {
	if x := inactiveAlarm("node-silent"); x == nil || !strings.Contains(x.Sentence, "is not active") {
		t.Errorf("%+v", x)
	}
	if x := inactiveAlarm("no-such-alarm"); x != nil {
		t.Errorf("%+v", x)
	}
}

func TestTheInSyncSetComesFromTheLog(t *testing.T) {
	st := &state.State{Members: []state.Member{{No: 1, Name: "a"}, {No: 2, Name: "b"}, {No: 3, Name: "c"}}}
	s := &state.Service{Lock: lock.Service{Data: true, InSync: cluster.MemberSet(0).With(1).With(2)}}
	v := api.Service{State: api.StateActive, Standby: "b", StandbyState: "ready"}
	if addInSync(st, s, &v); strings.Join(v.InSync, ",") != "a,b" || v.StandbyState != "in-sync" {
		t.Errorf("in sync: %v; the standby is %s", v.InSync, v.StandbyState)
	}
	v = api.Service{State: api.StateAway}
	if addInSync(st, s, &v); len(v.InSync) > 0 {
		t.Errorf("a service at the other site has this site's old set %v", v.InSync)
	}
}
