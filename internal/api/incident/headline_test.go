package incident

import (
	"testing"
	"time"

	"github.com/hanode/hanode/failover/alarm"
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
		{2, func(*world) {}, "ok", api.ClientsServed, "All members are up. Both services are serving clients."},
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
		{3, first(func(v *api.Service) { v.State = api.StateStopped }), "info", api.ClientsServed, "s1 is stopped. Both enabled services are serving clients."},
		{1, first(func(v *api.Service) {
			v.LastMove = &api.LastMove{Kind: "switchover", From: "b", To: "a", At: api.At(start)}
		}), "info", api.ClientsServed, "Planned switchover of s1 from b to a. s1 is serving clients."},
		{1, first(func(v *api.Service) {
			v.LastMove = &api.LastMove{Kind: "switchover", From: "b", To: "a", At: api.At(start.Add(-2 * time.Minute))}
		}), "info", api.ClientsServed, "Planned switchover of s1 from b to a, 2 min ago. s1 is serving clients."},
		{1, first(func(v *api.Service) {
			v.Protection, v.ProtectionReasons = api.Degraded, []string{api.ReasonStandbyBehind}
		}), "warn", api.ClientsServed, "A replica of s1 is not in sync. s1 is serving clients."},
		{1, func(w *world) {
			w.move(&w.status.Services[0], ServiceFailed, "b", time.Second)
			w.status.Services[0].Protection = api.Protected
		}, "warn", api.ClientsServed, "s1 failed on a. s1 is serving clients."},
		{1, func(w *world) {
			w.status.Alarms = []api.Alarm{{Code: "volume", Severity: "crit", Object: "s1", Member: "b"}}
		}, "crit", api.ClientsServed, "The alarm volume is active for s1 (reported by b). s1 is serving clients."},
		{1, func(w *world) {
			w.status.Alarms = []api.Alarm{{Code: "down", Severity: "crit", Object: "s1", Member: "a"}}
		}, "ok", api.ClientsServed, "All members are up. s1 is serving clients."},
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

func TestTheHeadlineNamesTheMemberThatPutsTheQuorumAtRisk(t *testing.T) {
	failed := alarm.ConnectionFailed.Code
	for want, alarms := range map[string][]api.Alarm{
		"":                nil,
		"w cannot vote. ": {{Code: alarm.CannotVote.Code, Object: "w"}},
		"Connections are failing between a and w and between b and w. ": {{Code: failed, Object: "b/w"}, {Code: failed, Object: "a/w"}, {Code: failed, Object: "a/w"}},
	} {
		s := &newWorld(t, "b", 1).status
		s.Alarms, s.Services[0].Protection, s.Services[0].ProtectionReasons = alarms, api.Degraded, []string{api.ReasonQuorumAtRisk}
		equal(t, "title", Headline(s).Title, want+"A failover of s1 may fail.")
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

func TestAnEndedIncidentNeverOutranksAPresentRisk(t *testing.T) {
	degrade := func(reason string) func(*api.Status) {
		return func(s *api.Status) {
			s.Services[0].Protection, s.Services[0].ProtectionReasons = api.Degraded, []string{reason}
		}
	}
	raise := func(code, severity string) func(*api.Status) {
		return func(s *api.Status) {
			s.Alarms = append(s.Alarms, api.Alarm{Code: code, Severity: severity, Object: "s1"})
		}
	}
	for want, change := range map[string]func(*api.Status){
		"s1 failed on a.":                              raise("failed-over", "warn"),
		"The alarm volume is active for s1.":           raise("volume", "crit"),
		"The alarm from-the-future is active for s1.":  raise("from-the-future", "warn"),
		"No standby is ready to take over s1.":         degrade(api.ReasonNoStandby),
		"s1 is degraded (from-the-future).":            degrade("from-the-future"),
		"The protection of s1 is unknown.":             func(s *api.Status) { s.Services[0].Protection = api.ProtectionUnknown },
		"s1 is starting.":                              func(s *api.Status) { s.Services[0].State = api.StateStarting },
		"The cluster has too few voters to fail over.": func(s *api.Status) { s.Cluster.Votes.Total = 1 },
		"The alarm volume is active for s1. a is unreachable.": func(s *api.Status) {
			raise("volume", "crit")(s)
			s.Members[0].State = api.MemberSilent
		},
		"The alarm divergent is active for s1.": func(s *api.Status) {
			raise("check-warning", "warn")(s)
			raise("divergent", "warn")(s)
		},
		"The alarm check-warning is active for s1.": func(s *api.Status) {
			s.Alarms = append(s.Alarms, api.Alarm{Code: "slow-log", Severity: "warn", Object: "a"})
			raise("check-warning", "warn")(s)
		},
		"A replica of s1 is not in sync.": func(s *api.Status) { // the pause of another service does not explain that
			degrade(api.ReasonStandbyBehind)(s)
			s.Services[1].Protection, s.Services[1].PausedUntil = api.Degraded, s.At
		},
	} {
		w := newWorld(t, "b", 2)
		w.move(&w.status.Services[0], ServiceFailed, "b", time.Second)
		w.status.Services[0].Protection = api.Protected
		w.runs["w"]++
		w.pass(time.Minute)
		change(&w.status)
		equal(t, "title", Headline(&w.status).Title, want)
	}
}

func TestAServiceThatIsChangingNodesIsNotFixedByAnAcknowledgment(t *testing.T) {
	w := newWorld(t, "b", 1)
	w.move(&w.status.Services[0], ServiceFailed, "b", 0)
	w.status.Services[0].State = api.StateStarting
	w.pass(2 * time.Second)
	equal(t, "action", Headline(&w.status).Action, explainService("s1"))
}

func TestTheLastActiveNodeIsNotBlamedWithoutEvidence(t *testing.T) {
	for state, want := range map[string]string{api.StateFailed: "No node could run s1.", api.StateMoving: "s1 was down during a move."} {
		w := newWorld(t, "b", 1)
		v := &w.status.Services[0]
		v.State, v.Protection, v.Active = state, api.Down, ""
		w.pass(10 * time.Second)
		*v = api.Service{Name: "s1", State: api.StateAway, Site: "paris", Protection: api.Down}
		w.pass(2 * time.Minute)
		equal(t, "title", w.only().Title, want)
	}
}

func TestAnUnknownLossIsNotHiddenByAKnownOne(t *testing.T) {
	for lost, want := range map[string]string{"": "unknown", "unknown, because it is external": "unknown, because it is external"} {
		w := newWorld(t, "b", 1)
		w.move(&w.status.Services[0], ServiceFailed, "b", 0)
		w.Moved(Move{Service: "s1", From: "b", To: "a", Reason: ServiceFailed, Zero: w.now, Lost: lost}, w.now)
		equal(t, "lost", w.only().Lost, "Data lost: no acknowledged writes; later, "+want+".")
	}
}

func TestAFailoverAfterARelapseDoesNotCountTheFirstOutageTwice(t *testing.T) {
	w := newWorld(t, "b", 1)
	v, zero := &w.status.Services[0], w.now
	v.State, v.Protection = api.StateFailed, api.Down
	w.pass(20 * time.Second)
	v.State, v.Protection = api.StateActive, api.Protected
	w.pass(4 * time.Second)
	w.Moved(Move{Service: "s1", From: "a", To: "b", Reason: ServiceFailed, Decision: "D-1", Zero: zero}, w.now)
	if got := w.only().LongestOutageMs.D(); got > w.now.Sub(zero) {
		t.Errorf("an outage of %v within %v", got, w.now.Sub(zero))
	}
}

func TestTheHeadlineDoesNotSayThatARemovedMemberHasRejoined(t *testing.T) {
	s := &api.Status{At: api.At(start), Cluster: api.Cluster{Quorum: true},
		Incidents: []api.Incident{{Cause: api.CauseNode, Object: "a", Ended: api.At(start), Title: "a restarted and has rejoined the cluster."}}}
	if got := Headline(s).Title; got != "a was unreachable and has been removed from the cluster." {
		t.Error(got)
	}
}
