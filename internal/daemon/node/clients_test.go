package node

import (
	"slices"
	"testing"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/netid/conns"
)

func TestConnectionsAreTrackedOnlyForServicesWithAddresses(t *testing.T) {
	tr, _ := newAlone(t)
	defer plugIn(t)()
	const job = "service \"job\" {\n  nodes = [\"a\"]" + sleeps
	tr.applyText(job)
	eventually(t, "job is active", func() bool { return tr.service("job").State == api.StateActive })
	if here, some := tr.a.servedHere(); some || len(here) != 0 {
		t.Fatalf("without addresses: %+v, %v", here, some)
	}
	tr.applyText(job + "service \"web\" {\n  nodes = [\"a\"]\n  vip \"10.80.0.50/24\" {}" + sleeps)
	var here []conns.Served
	eventually(t, "web has its address", func() (some bool) {
		here, some = tr.a.servedHere()
		return some && len(here) > 0
	})
	if len(here) != 1 || len(here[0].Addresses) != 1 || !slices.Equal(here[0].Nodes, []string{"a"}) {
		t.Errorf("got %+v, want only web", here)
	}
}
