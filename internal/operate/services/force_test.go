package services

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
)

func TestAForcedGrantSaysSinceWhenTheTargetMayLackWrites(t *testing.T) {
	now := time.UnixMilli(10_000_000)
	st := &state.State{}
	for i, kind := range []string{"failover", "in-sync", "degrade", "witness"} {
		st.Decisions = append(st.Decisions, state.Decision{Kind: kind, Service: "db", At: now.Add(time.Duration(i-4) * time.Minute).UnixMilli()})
	}
	st.Decisions = append(st.Decisions, state.Decision{Kind: "in-sync", Service: "other", At: now.UnixMilli()})
	const a, b = cluster.MemberNo(1), cluster.MemberNo(2)
	st.Group.Admitted = []lock.Admission{{}, {Inc: 1, Boot: cluster.BootID{1}}, {Inc: 1, Boot: cluster.BootID{1}}}
	for _, x := range []struct {
		name    string
		lock    lock.Service
		unknown bool
	}{
		{"without data", lock.Service{}, false},
		{"the target holds everything", lock.Service{Data: true, InSync: cluster.SetOf(a, b)}, false},
		{"the target was left behind", lock.Service{Data: true, InSync: cluster.SetOf(a)}, true},
		{"the target was rebooted", lock.Service{Data: true, InSync: cluster.SetOf(a, b), Epoch: 3, Boots: []lock.MemberBoot{{Node: b, Boot: cluster.BootID{9}}}}, true},
		{"the active may have gone on alone", lock.Service{Data: true, InSync: cluster.SetOf(a, b), Sticky: true}, true},
	} {
		x.lock.Eligible = cluster.SetOf(a, b)
		r := forceRisk(st, &state.Service{Name: "db", Lock: x.lock}, b, "a", now)
		age := time.Duration(0)
		if x.unknown {
			age = 2 * time.Minute // since the first decision after the last in-sync
		}
		if r.Unknown != x.unknown || r.AgeMs.D() != age || r.None() == x.unknown || r.Text == "" {
			t.Errorf("%s: %+v", x.name, r)
		}
	}
}
