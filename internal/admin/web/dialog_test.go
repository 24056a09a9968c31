package web

import (
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

func dialogFor(plan *api.Plan) askPage {
	p := askPage{Hidden: url.Values{}}
	p.take(&result{Outcome: &api.Outcome{Plan: plan}}, nil)
	return p
}

func TestTheDialogShowsAnOutageOnlyIfItWasMeasured(t *testing.T) {
	measured := api.Forecast{Basis: api.ForecastMeasured, OutageMs: api.Ms(4600 * time.Millisecond)}
	partial := api.Forecast{Basis: api.ForecastPartial, OutageMs: api.NotKnown, AtLeastMs: api.Ms(time.Second)}
	with := func(all ...api.Forecast) *api.Plan {
		p := &api.Plan{}
		for _, f := range all {
			p.AddForecast(f)
		}
		return p
	}
	for name, c := range map[string]struct {
		plan *api.Plan
		want string
	}{
		"measured":                      {with(measured), "~4.6 s"},
		"one of two is not measured":    {with(measured, partial), "unknown"},
		"no forecast":                   {&api.Plan{OutageMs: api.NotKnown}, "unknown"},
		"the constant of older daemons": {&api.Plan{OutageMs: api.Ms(30 * time.Millisecond)}, "unknown"},
		"nothing is interrupted":        {&api.Plan{}, ""},
	} {
		if got := dialogFor(c.plan).Gap; got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestTheDialogShowsFullStepsAndTheRiskOnce(t *testing.T) {
	long := strings.Repeat("a long step ", 10) + "to its end"
	p := dialogFor(&api.Plan{Changes: []api.SpecDelta{{Object: "service db", From: "1s", To: "2s"}}, Steps: []api.Step{{Text: long}}, Risk: api.Risk{Bytes: 2048, Operations: 3}})
	var tables []*ui.Table
	for _, piece := range p.Plan {
		if piece.Table != nil {
			tables = append(tables, piece.Table)
		}
	}
	if len(tables) != 2 || tables[0].Rows[0][1].Text != "1s" || len(tables[0].Head) != 4 || tables[1].Rows[0][1].Text != long || len(tables[1].Head) != 3 {
		t.Errorf("tables: %+v", p.Plan)
	}
	if !strings.Contains(p.Risk, "KiB") || slices.ContainsFunc(p.Plan, func(piece ui.Piece) bool { return strings.Contains(piece.Text, "KiB") }) {
		t.Errorf("banner %q, text %+v", p.Risk, p.Plan)
	}
}

func TestAMoveIsGreenOnlyOnceTheServiceIsReady(t *testing.T) {
	moved := &api.Outcome{To: "b", OutageMs: api.Ms(4 * time.Millisecond), ReadyMs: api.NotKnown}
	if tone := (&result{Outcome: moved}).Tone(); tone != "warn" {
		t.Errorf("not ready: %s", tone)
	}
	moved.ReadyMs = api.Ms(time.Second)
	if tone := (&result{Outcome: moved}).Tone(); tone != "good" {
		t.Errorf("ready: %s", tone)
	}
}

func TestOnlyEventsOfOtherServicesLeaveAPlanValid(t *testing.T) {
	st := fleet(3)
	st.Services[0].GroupMembers = []string{"web1", "web3"}
	for _, c := range []struct {
		name     string
		subjects []string // of the events 10, 11, ...; "?" is one that the console has not received
		want     uint64
	}{
		{"nothing happened", nil, 10},
		{"another service moved", []string{"web2", "web2"}, 12},
		{"then the service itself", []string{"web2", "web1", "web2"}, 11},
		{"a service of its group", []string{"web3"}, 10},
		{"a member", []string{nodeOne}, 10},
		{"the cluster", []string{""}, 10},
		{"an event is missing", []string{"?", "web2"}, 10},
	} {
		f := newFeed(Cluster{})
		for i, subject := range c.subjects {
			if subject != "?" {
				f.events = append(f.events, api.Event{Seq: uint64(10 + i), Service: subject})
			}
		}
		if got := (&view{feed: f, Sight: sight{Status: &st}}).baseFor("web1", 10); got != c.want {
			t.Errorf("%s: base %d, want %d", c.name, got, c.want)
		}
	}
}
