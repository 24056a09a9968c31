package incident

import (
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

func TestTheHeadlineNamesTheCauseAndSaysWhetherClientsAreServed(t *testing.T) {
	first := func(change func(*api.Service)) func(*world) { return func(w *world) { change(&w.status.Services[0]) } }
	away := func(ownerState string) func(*world) {
		return first(func(v *api.Service) {
			*v = api.Service{Name: "s1", State: api.StateAway, Site: "paris", Protection: api.Protected, OwnerState: ownerState}
		})
	}
	for _, c := range []struct {
		services int
		change   func(*world)
		level    string
		clients  api.Clients
		line     string
	}{
		{2, func(*world) {}, "ok", api.ClientsServed, "All members are up. All 2 services are serving clients."},
		{0, func(*world) {}, "info", api.ClientsNone, "All members are up. No service is running."},
		{200, (*world).nodeDies, "warn", api.ClientsServed, "a is unreachable. All 200 services are serving clients."},
		{1, func(w *world) { w.lose("a") }, "crit", api.ClientsDown, "a is unreachable. s1 is down."},
		{1, func(w *world) { w.lose("a"); w.move(&w.status.Services[0], NodeLost, "b", 0) }, "crit", api.ClientsDown, "a is unreachable. s1 failed on b. s1 is down."},
		{1, func(w *world) { w.lose("w") }, "crit", api.ClientsServed, "Witness w is unreachable. s1 is serving clients."},
		{4, func(w *world) { w.lose("a", "w") }, "crit", api.ClientsUnknown, "No quorum: a and w are unreachable. All 4 services are down here. Whether clients are served elsewhere is unknown."},
		{0, func(w *world) { w.lose("a", "w") }, "crit", api.ClientsUnknown, "No quorum: a and w are unreachable. Whether clients are served is unknown."},
		{1, func(w *world) { w.status.Cluster.Partitions = [][2]string{{"a", "b"}} }, "warn", api.ClientsUnknown, "a and b cannot reach each other. It is unknown whether s1 is serving clients."},
		{1, func(w *world) { w.status.Source = api.SourceLastKnown }, "unknown", api.ClientsUnknown, "The daemon on b is not responding. Whether clients are served is unknown."},
		{3, first(func(v *api.Service) { v.State = api.StateStarting }), "warn", api.ClientsPartial, "s1 is starting. s1 is not serving clients yet. 2 services are serving clients."},
		{1, first(func(v *api.Service) { v.State, v.Protection = api.StateHeld, api.Down }), "crit", api.ClientsDown, "s1 reached the failover limit. s1 is down."},
		{3, first(func(v *api.Service) { v.State = api.StateStopped }), "info", api.ClientsServed, "s1 is stopped. All 2 enabled services are serving clients."},
		{1, first(func(v *api.Service) {
			v.LastMove = &api.LastMove{Kind: "switchover", From: "b", To: "a", At: api.At(start)}
		}), "info", api.ClientsServed, "Planned switchover of s1 from b to a. s1 is serving clients."},
		{1, first(func(v *api.Service) {
			v.Protection, v.ProtectionReasons = api.Degraded, []string{api.ReasonStandbyBehind}
		}), "warn", api.ClientsServed, "A replica of s1 is not in sync. s1 is serving clients."},
		{1, func(w *world) { w.move(&w.status.Services[0], ServiceFailed, "b", time.Second) }, "warn", api.ClientsServed, "s1 failed on a. s1 is serving clients."},
		{1, func(w *world) {
			w.status.Alarms = []api.Alarm{{Code: "volume", Severity: "crit", Object: "s1", Member: "b"}}
		}, "crit", api.ClientsServed, "The alarm volume is active for s1 (reported by b). s1 is serving clients."},
		{1, away(api.StateActive), "ok", api.ClientsServed, "All members are up. s1 is serving clients."},
		{1, away(""), "unknown", api.ClientsUnknown, "All members are up. It is unknown whether s1 is serving clients."},
		{1, func(w *world) {
			away("")(w)
			w.status.Cluster.UnreachableSites = []api.UnreachableSite{{Name: "paris"}}
		}, "crit", api.ClientsUnknown, "Site paris is unreachable. It is unknown whether s1 is serving clients."},
	} {
		w := newWorld(t, "b", c.services)
		c.change(w)
		w.pass(2 * time.Second)
		if h := Headline(&w.status); h.Line() != c.line || h.Level != c.level || h.Clients != c.clients {
			t.Errorf("got %s, %q, %q\nwant %s, %q, %q", h.Level, h.Clients, h.Line(), c.level, c.clients, c.line)
		}
	}
}

func TestOnlyTheFailoversOfThisFaultAreCounted(t *testing.T) {
	w := newWorld(t, "b", 3)
	w.nodeDies()
	equal(t, "detail", Headline(&w.status).Detail, "3 services failed over to b. 3 services would not survive another node failure.")
	w.regain("a")
	w.pass(time.Minute)
	w.lose("a")
	w.pass(2 * time.Second)
	equal(t, "detail of the second fault", Headline(&w.status).Detail, "3 services would not survive another node failure.")
}
