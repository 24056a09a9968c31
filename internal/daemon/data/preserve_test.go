package data

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/loss"
	"github.com/hanode/hanode/replication/server"
)

func TestOnlyAFollowingReplicaAtTheSameSiteLetsARepairGoUnpreserved(t *testing.T) {
	replica := func(site, node string, change func(*loss.Replica)) loss.Replica {
		r := loss.Replica{Site: site, Node: node, Reachable: true, HasData: true, Consistent: true, Following: true, NoHistory: true, Position: cluster.Position{Epoch: 1, Seq: 9}}
		change(&r)
		return r
	}
	for name, c := range map[string]struct {
		other func(*loss.Replica)
		want  bool
	}{
		"follows":           {func(*loss.Replica) {}, true},
		"at the other site": {func(r *loss.Replica) { r.Site = "paris" }, false},
		"unreachable":       {func(r *loss.Replica) { r.Reachable = false }, false},
		"in repair too":     {func(r *loss.Replica) { r.Consistent, r.Preserved = false, true }, false},
		"waits for space":   {func(r *loss.Replica) { r.Following = false }, false},
		"empty":             {func(r *loss.Replica) { r.HasData = false }, false},
	} {
		inv := loss.Inventory{Service: "db", Replicas: []loss.Replica{replica("paris", "a", func(r *loss.Replica) { r.Active = true }),
			{Site: "lyon", Node: "c", Why: "its disk is full"}, replica("lyon", "d", c.other)}}
		if got := siteHasAnother(inv, "c"); got != c.want {
			t.Errorf("the other replica %s: %v", name, got)
		}
	}
}

func TestAPromotionEndsOnlyWithoutProgress(t *testing.T) {
	stall, now := stallTimer{limit: leadWait}, time.Unix(1000, 0)
	var st server.Status
	for range 100 {
		now = now.Add(leadWait / 2)
		if st.RollbackSteps++; stall.stalled(now, &st) {
			t.Fatal("a rollback that makes progress was ended")
		}
	}
	if !stall.stalled(now.Add(leadWait+time.Second), &st) {
		t.Error("a rollback that hangs was not ended")
	}
}

func TestARepairGivesUpItsRollbackOnlyAfterTheGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.status = server.Status{RepairWaits: "nothing is free", Volumes: make([]server.Volume, 1)}
		r.v.Inventory = func(context.Context, string) loss.Inventory {
			time.Sleep(2 * time.Second)
			return loss.Inventory{Replicas: []loss.Replica{{Node: "a"},
				{Node: "b", Reachable: true, HasData: true, Consistent: true, Following: true, NoHistory: true}}}
		}
		r.run()
		r.pass(spaceGrace)
		r.want("")
		r.pass(spaceCheck)
		r.want(server.OrderAllowUnpreserved)
		r.equal("wait for the next inventory at shutdown", timed(r.exit), 2*time.Second)
	})
}
