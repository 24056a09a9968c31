package main

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/admin/ssh"
	"github.com/hanode/hanode/internal/api"
)

func TestAMemberWithoutAVoteHoldsUpAnUpgradeOnlyWhereItsVoteIsNeeded(t *testing.T) {
	st := &api.Status{Members: api.List[api.Member]{
		{Name: "a", State: api.MemberUp, Vote: true},
		{Name: "b", State: api.MemberUp, Vote: true},
		{Name: "w", State: api.MemberJoining},
	}}
	st.Cluster.Quorum = true
	if got := unready(st, false).Text; got != "w is joining" {
		t.Errorf("two voters: %q", got)
	}
	st.Members[2].State = api.MemberSilent
	if got := unready(st, false).Text; got != "w is unreachable" {
		t.Errorf("an unreachable member: %q", got)
	}
	st.Members[2].State = api.MemberJoining
	st.Members = append(st.Members, api.Member{Name: "c", State: api.MemberUp, Vote: true})
	if got := unready(st, false).Text; got != "" {
		t.Errorf("three voters: %q", got)
	}
}

func TestReasonsThatDoNotConcernASwitchoverDoNotStopAnUpgrade(t *testing.T) {
	for _, c := range []struct {
		standby string
		reasons []string
		ready   bool
	}{
		{"ready", []string{api.ReasonApprovalNeeded}, true},
		{"ready", []string{api.ReasonFenceUnverified}, true},
		{"ready", []string{api.ReasonApprovalNeeded, api.ReasonFenceUnverified}, true},
		{"down", []string{api.ReasonApprovalNeeded, api.ReasonFenceUnverified}, false},
		{"ready", []string{api.ReasonWitnessLost, api.ReasonFenceUnverified}, false},
	} {
		st := &api.Status{Services: api.List[api.Service]{{Name: "web", State: api.StateActive, Protection: api.Degraded, ProtectionReasons: c.reasons, StandbyState: c.standby}}}
		st.Cluster.Quorum = true
		if got := unready(st, false).Text; (got == "") != c.ready {
			t.Errorf("standby %s, reasons %v: %q", c.standby, c.reasons, got)
		}
	}
}

func TestSkipVerifyLetsAnUpgradePassOnlyAFailedVerification(t *testing.T) {
	st := &api.Status{Cluster: api.Cluster{Quorum: true}, Services: api.List[api.Service]{
		{Name: "web", State: api.StateActive, Protection: api.Degraded, ProtectionReasons: []string{api.ReasonVerifyFailed}, StandbyState: "ready"}}}
	if unready(st, false).Text == "" || unready(st, true).Text != "" {
		t.Errorf("without the flag: %+v; with it: %+v", unready(st, false), unready(st, true))
	}
	st.Services[0].StandbyState = "in-sync"
	if got := unready(st, true); got.Text != "" {
		t.Errorf("with a volume: %+v", got)
	}
	st.Services[0].ProtectionReasons = []string{api.ReasonDiskFull}
	if got := unready(st, false); got.Text != "" {
		t.Errorf("with a full volume and a standby in sync: %+v", got)
	}
	st.Services[0].ProtectionReasons = []string{api.ReasonWitnessLost, api.ReasonVerifyFailed}
	if unready(st, true).Text == "" {
		t.Error("the flag also ignores a lost witness")
	}
}

func TestSkipVerifyLetsAnUpgradePassAFailedStartOrAPausedCheck(t *testing.T) {
	for _, reason := range []string{api.ReasonStartFailed, api.ReasonCheckPaused} {
		st := &api.Status{Cluster: api.Cluster{Quorum: true}, Services: api.List[api.Service]{
			{Name: "web", State: api.StateActive, Protection: api.Degraded, ProtectionReasons: []string{reason}, StandbyState: "ready"}}}
		if unready(st, false).Text == "" || unready(st, true).Text != "" {
			t.Errorf("%s without the flag: %+v; with it: %+v", reason, unready(st, false), unready(st, true))
		}
	}
}

func TestTheFailoverLimitStopsAnUpgradeOnlyIfItCanPreventAFailover(t *testing.T) {
	const remedy = "run hanode service clear db. If it keeps failing, stop it during the upgrade: hanode service stop db"
	for outlook, want := range map[api.Outlook]string{api.OutlookFailover: "", api.OutlookHeld: remedy, api.OutlookUnknown: remedy} {
		st := &api.Status{Cluster: api.Cluster{Quorum: true}, Services: api.List[api.Service]{
			{Name: "db", State: api.StateActive, Protection: api.Degraded, ProtectionReasons: []string{api.ReasonHeld}, StandbyState: "in-sync", Outlook: outlook}}}
		if got := unready(st, false); got.Do != want {
			t.Errorf("outlook %s: %+v", outlook, got)
		}
	}
}

func TestAnUpgradeDoesNotBlameTheFailoverLimitForAFailedService(t *testing.T) {
	st := &api.Status{Cluster: api.Cluster{Quorum: true}, Services: api.List[api.Service]{
		{Name: "db", State: api.StateFailed, Protection: api.Down, ProtectionReasons: []string{api.ReasonHeld}, Nodes: []string{"a", "b"}}}}
	if got := unready(st, false); got.Do != "repair it (see hanode explain db), or stop it during the upgrade: hanode service stop db" {
		t.Errorf("got %+v", got)
	}
}

func TestAnUpgradeNamesADrainedStandby(t *testing.T) {
	for nodes, want := range map[[2]string]string{{"a", "b"}: "hanode member undrain b", {"a", "c"}: "hanode explain db"} {
		st := &api.Status{Cluster: api.Cluster{Quorum: true}, Members: api.List[api.Member]{{Name: "b", State: api.MemberDrained}},
			Services: api.List[api.Service]{{Name: "db", State: api.StateActive, Protection: api.Degraded, ProtectionReasons: []string{api.ReasonNoStandby}, Nodes: nodes[:]}}}
		if got := unready(st, false); got.Do != want {
			t.Errorf("nodes %v: got %+v", nodes, got)
		}
	}
}

func TestTheRollbackAdviceNamesOnlyAProgramThatWasSaved(t *testing.T) {
	const move, install = "mv /usr/bin/hanode.previous /usr/bin/hanode && systemctl restart hanode", "install the previous version, and run systemctl restart hanode"
	for name, c := range map[string]struct {
		found ssh.Program
		want  string
	}{
		"installed by this run":       {ssh.Program{Version: "1"}, move},
		"installed by an earlier run": {ssh.Program{Version: "2", Before: true}, move},
		"installed from a repository": {ssh.Program{Version: "2"}, install},
	} {
		c.found.Path = "/usr/bin/hanode"
		m := &upgrading{name: "b", role: "node", facts: &ssh.Facts{Programs: map[string]ssh.Program{"hanode": c.found}}}
		if got := api.AsError((&rollout{version: "2"}).stopped(m, "")).Do; !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
