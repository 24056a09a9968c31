package model

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/failover/plan"
)

// The model of the rule for stale standbys, over plan.Readiness and plan.View.Decide. Each heartbeat takes one second. In every
// state the active node may die, and the leader's verdict is compared with what the standby has really missed.

const (
	staleDetection = 3 // seconds, for staleSpec
	staleRecovery  = 6
)

var staleSpec = &cluster.ServiceSpec{Nodes: []string{"active", "standby"},
	Processes: []cluster.ProcessSpec{{Standby: "hot", Promote: []string{"promote"}, StartTimeout: 3 * time.Second}},
	Checks:    []cluster.CheckSpec{{From: []string{"active"}, Every: time.Second, Failures: 2}}}

type staleWorld struct {
	record plan.Readiness
	epoch  cluster.Epoch
	heard  bool // the standby has received a report in this epoch

	// Since the standby was last ready:
	served, healthy int  // seconds in which the service may have accepted writes, and those without a reported failure
	unexplained     bool // the active node was healthy at its last report
	unbounded       bool // the standby cannot know what it has missed
}

func (w staleWorld) successors(emit func(string, staleWorld)) {
	beat := func(event string, active, standby, exited bool) {
		n := w
		n.record.Note(staleSpec, plan.Report{Epoch: w.epoch, Ready: active, Unhealthy: !active, CheckFailed: !active && !exited}, plan.Report{Ready: standby}, time.Second)
		n.heard, n.unexplained, n.unbounded = true, active, w.unbounded || (!w.heard || exited) && w.unexplained
		if standby {
			n = staleWorld{record: n.record, epoch: w.epoch, heard: true}
		} else if w.heard {
			if n.served++; active {
				n.healthy++
			}
		}
		if n.served <= staleRecovery+2 {
			emit(event, n)
		}
	}
	beat("both are ready", true, true, false)
	beat("the active node's check fails", false, true, false)
	beat("the standby's check fails", true, false, false)
	beat("both checks fail", false, false, false)
	beat("the program exits, and the standby's check fails", false, false, true)
	if n := w; w.epoch < 4 {
		n.epoch, n.heard, n.unbounded = w.epoch+1, false, w.unbounded || !w.heard
		emit("another node takes over", n)
	}
	w.record, w.unbounded = plan.Readiness{}, true
	emit("the standby restarts", w)
}

func (w *staleWorld) violation() string {
	all := cluster.SetOf(1, 2, 3)
	v := &plan.View{Self: 3, Up: time.Hour, Timing: cluster.Timing{Kick: time.Second},
		Group:   &lock.Group{Admitted: []lock.Admission{{}, {Inc: 1}, {Inc: 1}, {Inc: 1}}, Sets: []lock.VoterSet{{C: 1, Set: all}}},
		Members: []plan.Member{{No: 1, Name: "active", Inc: 1}, {No: 2, Name: "standby", Inc: 1}, {No: 3, Name: "witness", Inc: 1}}}
	s := &plan.Service{Spec: staleSpec, Lock: &lock.Service{Epoch: w.epoch, Holder: lock.Holder{Node: 1, Inc: 1}, Eligible: all},
		Reports: map[cluster.MemberNo]plan.Report{2: {Unhealthy: true, WasReady: w.record.WasReady(w.epoch)}}}
	forecast := v.Outlook(s)
	v.Members[0].Age, v.Members[0].Own = time.Minute, time.Minute
	promoted := v.Decide(s).Move
	s.Approved = true
	switch stale := w.unbounded || w.unexplained || w.healthy > staleDetection || w.served > staleRecovery; {
	case stale && promoted:
		return "a stale standby is promoted"
	case !stale && !promoted:
		return "a failover is blocked needlessly"
	case promoted == (forecast.Fate == plan.FateManual):
		return "the forecast differs from the decision"
	case !v.Decide(s).Move:
		return "a confirmation does not help"
	}
	return ""
}

func TestOnlyAStaleStandbyNeedsAConfirmation(t *testing.T) {
	if states, violation, trace := search(staleWorld{epoch: 1, unbounded: true}, staleWorld.successors, (*staleWorld).violation); violation != "" || states < 100 {
		t.Errorf("%d states: %s: %q", states, violation, trace)
	}
}
