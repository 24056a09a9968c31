package status

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/claim"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/replication/loss"
)

func TestTheLastResortUsesTheNewestConsistentReplica(t *testing.T) {
	replica := func(node string, last uint64, consistent bool) loss.Replica {
		return loss.Replica{Node: node, Reachable: true, HasData: true, Consistent: consistent, Position: cluster.Position{Epoch: 1, Seq: last}}
	}
	const force = "hanode force db --to c --accept-loss"
	for _, x := range []struct {
		name, want string
		change     func(*outage, *loss.Inventory)
	}{
		{"the active is lost", force + " --i-have-verified-off=a", func(*outage, *loss.Inventory) {}},
		{"no holder", force, func(o *outage, _ *loss.Inventory) { o.lastActive = "" }},
		{"the active has lost its disk", force + " --i-have-verified-off=a", func(o *outage, _ *loss.Inventory) { o.failing = []string{"a"} }},
		{"the application fails", "", func(o *outage, inv *loss.Inventory) {
			o.failing, inv.Replicas[0] = []string{"a"}, replica("a", 99, true)
		}},
		{"a failover is under way", "", func(o *outage, _ *loss.Inventory) { o.automatic = true }},
		{"an approval is enough", "", func(o *outage, _ *loss.Inventory) {
			o.unblockWith("Approve", api.OpApprove.Command(api.ApproveRequest{Service: "db", Yes: true}))
		}},
		{"no usable replica", "", func(_ *outage, inv *loss.Inventory) { inv.Replicas = inv.Replicas[:2] }},
		{"recover is still refused", "", func(o *outage, _ *loss.Inventory) { o.noQuorum = true }},
		{"no quorum", "hanode recover --keep c --i-have-verified-off=a,b,d,w", func(o *outage, _ *loss.Inventory) { o.noQuorum, o.mayRecover = true, true }},
	} {
		o := &outage{service: "db", self: "b", nodes: []string{"a", "b", "c", "d"}, members: []string{"a", "b", "c", "d", "w"}, hasData: true, lastActive: "a"}
		inv := loss.Inventory{Replicas: []loss.Replica{{Node: "a"}, replica("b", 90, false), replica("d", 40, true), replica("c", 50, true)}}
		x.change(o, &inv)
		switch r := o.lastResort(inv); {
		case r == nil && x.want == "":
		case r == nil || r.Line() != x.want || r.Node != "c" || !r.CanLoseData:
			t.Errorf("%s: %+v, want %q", x.name, r, x.want)
		}
	}
}

func TestTheLastResortFirstNamesAnUnavailableInSyncStandby(t *testing.T) {
	nodes := []string{"a", "b"}
	o := &outage{service: "db", nodes: nodes, inSync: nodes, hasData: true, lastActive: "a"}
	r := o.lastResort(loss.Inventory{Replicas: []loss.Replica{{Node: "a", Reachable: true, HasData: true, Consistent: true}, {Node: "b"}}})
	if r == nil || !strings.HasPrefix(r.Text, "First try to start or repair b,") {
		t.Errorf("got %+v", r)
	}
}

func TestARemedyStatesTheLossOfTheFailover(t *testing.T) {
	for mode, want := range map[string]string{"sync": "No acknowledged write is lost.", "sync-on-fsync": "No fsynced write is lost.", "async": "Data loss: possibly the latest writes"} {
		spec := &cluster.ServiceSpec{Volumes: []cluster.VolumeSpec{{Mode: mode}}}
		o := &outage{self: "b", loss: claim.Promotion{Spec: spec, InSync: true}.Loss()}
		o.unblockWith("Approve", api.OpApprove.Command(api.ApproveRequest{Service: "db", Yes: true}))
		if r := o.unblocking(); r.Line() != "hanode approve db" || r.CanLoseData != (mode == "async") || !strings.HasPrefix(r.Text, "Approve. "+want) {
			t.Errorf("%s: %+v", mode, r)
		}
	}
}
