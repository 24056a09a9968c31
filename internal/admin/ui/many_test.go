package ui

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api"
)

func TestTheSickOneOfHundredsOfServicesStandsFirst(t *testing.T) {
	s := &api.Status{Node: "a", Cluster: api.Cluster{Quorum: true}}
	for i := range 500 {
		s.Services = append(s.Services, api.Service{Name: fmt.Sprintf("s%d", i), State: api.StateActive, Active: []string{"a", "b"}[i%2], Protection: api.Protected,
			LastMove: &api.LastMove{Kind: "failover", From: "b", To: "a"}})
	}
	sick := &s.Services[321]
	sick.State, sick.Protection, sick.Note = api.StateFailed, api.Down, "its disk is full"
	var b strings.Builder
	Status(&b, s, Options{Width: 80})
	lines := strings.Split(b.String(), "\n")
	if len(lines) > 17 || !strings.Contains(b.String(), "its disk is full") || !strings.Contains(b.String(), "499 other services are active and protected: 250 on a, 249 on b") {
		t.Errorf("%d lines:\n%s", len(lines), b.String())
	}
	s.Services = s.Services[300:325]
	b.Reset()
	Status(&b, s, Options{Width: 80})
	at := func(name string) int { return strings.Index(b.String(), "\n"+name+" ") }
	if n := strings.Count(b.String(), "\n"); n > screenLines || at("s300") < 0 || strings.LastIndex(b.String(), "\ns321 ") > at("s300") || at("s324") < 0 {
		t.Errorf("25 services, %d lines:\n%s", n, b.String())
	}
}

func TestHundredsOfServicesWithTheSameProblemAreCounted(t *testing.T) {
	s := &api.Status{Node: "a"}
	for i := range 200 {
		name := fmt.Sprintf("s%d", i)
		s.Services = append(s.Services, api.Service{Name: name, State: api.StateActive, Active: "a", Protection: api.Degraded, ProtectionReasons: []string{api.ReasonNoStandby}})
		s.Alarms = append(s.Alarms, api.Alarm{Code: "failed-over", Severity: "warn", Text: name + " failed over"})
	}
	s.Services[150].Note = "its disk is full"
	s.Alarms = append(s.Alarms, api.Alarm{Code: "slow-log", Severity: "warn"}, api.Alarm{Code: "node-silent", Severity: "warn", Text: "node b is unreachable"})
	var b strings.Builder
	Status(&b, s, Options{Width: 200})
	got := b.String()
	for _, want := range []string{"s0 (198 more with the same status)", "its disk is full", "node b is unreachable", "failed-over (199)"} {
		if !strings.Contains(got, want) || strings.Count(got, "\n") > 40 {
			t.Errorf("want %q on a short screen:\n%s", want, got)
		}
	}
	if l := worstFirst(s.Alarms); l[0].Code != "node-silent" || l[1].Code != "slow-log" {
		t.Errorf("the list begins with %s and %s", l[0].Code, l[1].Code)
	}
}
