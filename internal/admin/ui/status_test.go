package ui

import (
	"bytes"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api"
)

func TestTheStandbyColumnAgreesWithTheMemberTable(t *testing.T) {
	for _, c := range []struct{ service, standby, member, want string }{
		{api.StateStopped, "down", api.MemberUp, "-"},
		{api.StateActive, "all", api.MemberDrained, "b drained"},
		{api.StateActive, "all", api.MemberSilent, "b unreachable"},
		{api.StateActive, "all", api.MemberUp, "b not ready"},
		{api.StateActive, "down", api.MemberUp, "b not ready"},
		{api.StateActive, "in-sync", api.MemberUp, "b"},
	} {
		s := &api.Status{Members: []api.Member{{Name: "b", State: c.member}}}
		if got := serviceRow(s, &api.Service{State: c.service, Standby: "b", StandbyState: c.standby})[3].text; got != c.want {
			t.Errorf("%+v: %q", c, got)
		}
	}
}

func TestAFailedServiceIsNotSaidToKeepRunning(t *testing.T) {
	var b bytes.Buffer
	why(&b, &api.Service{State: api.StateFailed, Protection: api.Down, ProtectionReasons: []string{api.ReasonWitnessLost}}, opts())
	if strings.Contains(b.String(), "keeps running") {
		t.Error(b.String())
	}
}

func TestWhatWasNotMeasuredIsNotShownAsZero(t *testing.T) {
	var b bytes.Buffer
	Volume(&b, &api.VolumeAnswer{Service: "db", Nodes: []api.VolumeNode{{Node: "a", Role: "active", State: "all", Volumes: []api.VolumeOne{{Name: "data"}}}}}, opts())
	Checks(&b, []api.CheckLine{{Service: "db", Name: "sql", State: "unknown", EveryMs: 1e9}}, opts())
	if got := b.String(); strings.Contains(got, " 0 ms") {
		t.Error(got)
	}
}

func TestEventsKeepTheirColumnAfterALongName(t *testing.T) {
	var b bytes.Buffer
	l := NewEventLines(&b, opts())
	l.Write(api.Event{Severity: "info", Service: "fra-prod-db01", Text: "text"})
	l.Write(api.Event{Severity: "info", Service: "db", Text: "text"})
	if lines := strings.Split(b.String(), "\n"); strings.Index(lines[1], "text") != strings.Index(lines[2], "text") {
		t.Error(b.String())
	}
}

func TestTheTitleOfADecisionThatMovedNothingNamesOneNode(t *testing.T) {
	if got := decisionTitle(&api.Decision{Kind: "down", Service: "mail", From: "b", To: "b"}); got != "outage of mail on b" {
		t.Error(got)
	}
}

func TestALineDoesNotBreakBetweenANumberAndItsUnit(t *testing.T) {
	var b strings.Builder
	if wrap(&b, Options{Width: 25}, "", "a was unreachable for 6.7 s."); b.String() != "a was unreachable for\n6.7 s.\n" {
		t.Errorf("%q", b.String())
	}
}

func TestAHealthyStandbyIsNotBlamed(t *testing.T) {
	pinned := &api.Service{Standby: "b", StandbyState: "all", ProtectionReasons: []string{api.ReasonWitnessLost}}
	replica := api.Copy{Member: "b", State: "behind", Async: true}
	async := &api.Service{Standby: "b", StandbyState: "behind", Volumes: []api.Volume{{Copies: []api.Copy{replica}}}}
	got := [3]string{StandbyState(new(api.Status), pinned), StandbyState(new(api.Status), async), copyText(replica)}
	if got != [3]string{"in sync", "async", "b: async"} {
		t.Error(got)
	}
}
