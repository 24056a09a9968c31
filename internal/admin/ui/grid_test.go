package ui

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/apitest"
)

// gridStates are changes to a healthy cluster in which db is active on a.
var gridStates = map[string]func(*api.Status, *api.Service){
	"healthy": func(*api.Status, *api.Service) {},
	"never ready": func(_ *api.Status, v *api.Service) {
		v.State, v.Protection = api.StateFailed, api.Down
	},
	"a is dead": func(s *api.Status, v *api.Service) {
		s.Members[0].State, s.Cluster.Votes.Heard, s.Node = api.MemberSilent, 2, "b"
		v.Active, v.Standby, v.Protection = "b", "", api.Degraded
		v.SetOutlook(api.OutlookDown, api.DownUntil("b"))
	},
	"a is back": func(_ *api.Status, v *api.Service) {
		v.Active, v.Standby, v.StandbyState = "b", "a", "resync"
	},
	"w is dead": func(s *api.Status, v *api.Service) {
		s.Members[2].State, s.Cluster.Votes.Heard = api.MemberSilent, 2
		v.Protection, v.ProtectionReasons = api.Degraded, []string{api.ReasonWitnessLost}
		v.SetOutlook(api.OutlookDown, api.DownUntil("a"))
	},
	"no quorum": func(s *api.Status, v *api.Service) {
		s.Members[0].State, s.Members[2].State, s.Cluster.Votes.Heard, s.Cluster.Quorum, s.Node = api.MemberSilent, api.MemberSilent, 1, false, "b"
		v.State, v.Protection, v.Active = api.StateFailed, api.Down, ""
	},
	"last known": func(s *api.Status, _ *api.Service) { s.Source = api.SourceLastKnown },
	"manual":     func(_ *api.Status, v *api.Service) { v.SetOutlook(api.OutlookManual, "manual failover to b") },
	"everywhere, unhealthy on a": func(_ *api.Status, v *api.Service) {
		v.Run, v.Active, v.Standby, v.ServedBy, v.Protection = "everywhere", "", "", []string{"b"}, api.Degraded
	},
}

func gridState(name string) (*api.Status, *api.Service) {
	s := apitest.Healthy()
	gridStates[name](&s, &s.Services[0])
	return &s, &s.Services[0]
}

func TestOnlyANodeThatServesIsGreenAndActionsFitTheState(t *testing.T) {
	for _, c := range []struct {
		state   string
		a, b    Word
		actions string
	}{
		{"healthy", Word{"serving", "good"}, Word{"standby", ""}, "switchover restart stop pause"},
		{"never ready", Word{"not serving", "bad"}, Word{"standby", ""}, "clear restart stop pause"},
		{"a is dead", Word{"unreachable", "bad"}, Word{"serving", "good"}, "restart stop pause"},
		{"a is back", Word{"standby resync", "warn"}, Word{"serving", "good"}, "switchover failback restart stop pause"},
		{"no quorum", Word{"unreachable", "bad"}, Word{"idle", ""}, ""},
		{"last known", Word{"was active", ""}, Word{"unknown", ""}, "switchover restart stop pause"},
		{"everywhere, unhealthy on a", Word{"not serving", "bad"}, Word{"serving", "good"}, "restart stop pause"},
	} {
		s, v := gridState(c.state)
		if a, b, w := RoleOn(s, v, "a"), RoleOn(s, v, "b"), RoleOn(s, v, "w"); a != c.a || b != c.b || w != (Word{}) {
			t.Errorf("%s: a %v, b %v, w %v", c.state, a, b, w)
		}
		if got := strings.Join(ServiceActions(s, v), " "); got != c.actions {
			t.Errorf("%s: the actions are %q, want %q", c.state, got, c.actions)
		}
	}
}

func TestTheLossOfAMemberFollowsFromTheVotesAndTheOutlook(t *testing.T) {
	for _, c := range []struct{ state, member, summary, effect string }{
		{"healthy", "a", "If a fails, 1 service will fail over automatically.", "automatic failover to b"},
		{"healthy", "b", "If b fails, no service will be interrupted.", "keeps running, loses its standby"},
		{"healthy", "w", "If w fails, no service will be interrupted.", "keeps running, cannot fail over"},
		{"manual", "a", "If a fails, 1 service will be down.", "manual failover to b"},
		{"a is dead", "a", "a is already unreachable.", ""},
		{"a is dead", "b", "If b fails, the cluster loses its quorum, and 1 service will be down.", "DOWN until b returns"},
		{"a is dead", "w", "If w fails, the cluster loses its quorum, and 1 service will be down.", "DOWN: no quorum"},
		{"w is dead", "b", "If b fails, the cluster loses its quorum, and 1 service may stop.", `keeps running, unless witness_lost is "hold"`},
		{"no quorum", "b", "The effect of losing b is unknown, because there is no quorum.", ""},
		{"last known", "a", "The effect of losing a is unknown, because the cluster is not responding.", ""},
		{"everywhere, unhealthy on a", "b", "If b fails, 1 service will be down.", "DOWN: no other node serves it"},
		{"everywhere, unhealthy on a", "a", "If a fails, no service will be interrupted.", "not affected"},
	} {
		s, _ := gridState(c.state)
		if l := LossOf(s, c.member); l.Summary.Text != c.summary || l.Effects["db"].Text != c.effect {
			t.Errorf("%s, %s: %q, db: %q", c.state, c.member, l.Summary.Text, l.Effects["db"].Text)
		}
	}
}
