package services

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/loss"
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
		r := forceRisk(st, &state.Service{Name: "db", Lock: x.lock}, b, now)
		age := time.Duration(0)
		if x.unknown {
			age = 2 * time.Minute // since the first decision after the last in-sync
		}
		if r.Unknown != x.unknown || r.AgeMs.D() != age || r.None() == x.unknown {
			t.Errorf("%s: %+v", x.name, r)
		}
	}
}

func TestThePlanOfForceNamesANewerReplica(t *testing.T) {
	replica := func(site, node string, last uint64) loss.Replica {
		return loss.Replica{Site: site, Node: node, Reachable: true, HasData: true, Consistent: true, Origin: "o", JournalFrom: 1,
			History: replication.History{{Epoch: 1, Gen: 1, First: 1}}, Position: cluster.Position{Epoch: 1, Gen: 1, Seq: last}}
	}
	for _, x := range []struct {
		name, holder string
		third        loss.Replica
		verdict      string
		instead      string
	}{
		{"at the other site", "a", replica("lyon", "c", 90), api.RiskLost, "hanode site switchover db --to lyon --accept-loss"},
		{"at this site", "a", replica("paris", "c", 90), api.RiskLost, "hanode force db --to c --accept-loss --i-have-verified-off=a"},
		{"no holder", "", replica("paris", "c", 90), api.RiskLost, "hanode force db --to c --accept-loss"},
		{"an older one", "a", replica("lyon", "c", 20), "unknown", ""},
		{"an unreachable one", "a", loss.Replica{Site: "lyon", Node: "c"}, "unknown", ""},
	} {
		inv := loss.Inventory{Service: "db", Replicas: []loss.Replica{{Site: "paris", Node: "a"}, replica("paris", "b", 50), x.third}}
		r := &api.ForceRequest{Service: "db", To: "b"}
		p := forcePlan(r, x.holder, api.Risk{Unknown: true}, inv)
		notes := strings.Join(append(p.Warnings, new(Handlers).newerReplica(t.Context(), r, x.holder, inv)...), "")
		if p.Risk.Verdict != x.verdict || !strings.HasSuffix(notes, x.instead) || (notes == "") != (x.instead == "") || strings.Join(p.VerifiedOff, "") != x.holder {
			t.Errorf("%s: %+v", x.name, p)
		}
		if x.verdict == api.RiskLost && !strings.Contains(p.Risk.Text, "40 operations of db on c") {
			t.Errorf("%s: at risk: %s", x.name, p.Risk.Text)
		}
	}
}

func TestThePlanOfForceLeadsWithSplitBrain(t *testing.T) {
	p := forcePlan(&api.ForceRequest{Service: "web", To: "a"}, "b", api.NoReplicaAffected, loss.Inventory{})
	if p.Risk.Verdict == "" || p.Risk.Text != "if b is still running, this causes split brain; otherwise nothing" {
		t.Errorf("%+v", p.Risk)
	}
}

func TestAFailoverThatNeedsForceIsRefused(t *testing.T) {
	for command, refused := range map[string]bool{"hanode force db --to a --accept-loss": true, "hanode failover db": false} {
		err := needsForce(&api.Service{Name: "db", Remedy: &api.Remedy{Command: strings.Fields(command), Node: "a"}})
		if (err != nil) != refused || refused && !strings.Contains(err.Error(), command) {
			t.Errorf("%s: %v", command, err)
		}
	}
}
