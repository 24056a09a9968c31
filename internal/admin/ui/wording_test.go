package ui

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

func TestAvailabilityDoesNotBeginBeforeItsHistory(t *testing.T) {
	created := time.Date(2026, 12, 29, 12, 0, 0, 0, time.UTC)
	var b strings.Builder
	Availability(&b, &api.Availability{From: api.At(created.AddDate(0, -3, 0)), Services: []api.ServiceAvailability{{Since: api.At(created)}}}, Options{})
	if !strings.Contains(b.String(), "since 2026-12-29") {
		t.Error(b.String())
	}
}

func TestTheStatusOmitsIdleChecksAndCallsNoStandbyAway(t *testing.T) {
	var b strings.Builder
	Status(&b, &api.Status{Cluster: api.Cluster{Quorum: true}, Services: []api.Service{{Name: "web", State: api.StateActive, Protection: api.Degraded,
		Active: "a", Standby: "b", StandbyState: "away", Checks: []api.Check{{Name: "page", State: "unknown", From: "b"}}}}}, Options{})
	if got := b.String(); strings.Contains(got, "page unknown") || !strings.Contains(got, "b disconnected") {
		t.Error(got)
	}
}
