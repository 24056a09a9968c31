package volumes

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/replication/loss"
)

func TestASiteSwitchoverIsNotOfferedWhereItWouldUseAnotherReplica(t *testing.T) {
	replicas := []loss.Replica{
		{Site: "paris", Node: "b", Reachable: true, HasData: true, Consistent: true},
		{Site: "paris", Node: "a", Reachable: true, HasData: true, Consistent: true, Following: true},
		{Site: "lyon", Node: "c", Reachable: true, HasData: true, Consistent: true, Active: true},
	}
	x := &rebuild{Handlers: &Handlers{Deps{Self: "b"}}, r: &api.VolumeRequest{Service: "db"}, inv: loss.Inventory{Replicas: replicas},
		own: replicas[0], active: &replicas[2], whyHeld: "it has writes of its own"}
	if got := x.advice(t.Context()); !strings.Contains(got, "copy them from the volume's read-only mount on b") {
		t.Error(got)
	}
}
