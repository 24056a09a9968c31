package ui

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api"
)

func TestTheSickOneOfHundredsOfServicesStandsFirst(t *testing.T) {
	s := &api.Status{Node: "a"}
	for i := range 500 {
		s.Services = append(s.Services, api.Service{Name: fmt.Sprintf("s%d", i), State: api.StateActive, Active: []string{"a", "b"}[i%2], Protection: api.Protected,
			LastMove: &api.LastMove{Kind: "failover", From: "b", To: "a"}})
	}
	sick := &s.Services[321]
	sick.State, sick.Protection, sick.Note = api.StateFailed, api.Down, "its disk is full"
	var b strings.Builder
	Status(&b, s, Options{Width: 80})
	lines := strings.Split(b.String(), "\n")
	if len(lines) > 15 || !strings.Contains(b.String(), "its disk is full") || !strings.Contains(b.String(), "499 other services are active and protected: 250 on a, 249 on b") {
		t.Errorf("%d lines:\n%s", len(lines), b.String())
	}
	s.Services = s.Services[300:330]
	b.Reset()
	Status(&b, s, Options{Width: 80})
	at := func(name string) int { return strings.Index(b.String(), name+" ") }
	if n := strings.Count(b.String(), "\n"); n > 45 || at("s321") < 0 || at("s321") > at("s300") || at("s329") < 0 {
		t.Errorf("30 services, %d lines:\n%s", n, b.String())
	}
}
