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

func TestTheOverviewShowsTheWordsOfTheStatus(t *testing.T) {
	r := readReplay(t, "node-dead")
	_, body := run(t, Config{Clusters: oneCluster(r)}, "read").get(t, "/c/lab/")
	outlook := ui.ServiceWords(r.status, &r.status.Services[0]).Outlook.Text
	for _, want := range []string{`role="status">` + outlook + "<", "<b>a</b> unreachable"} {
		if outlook != r.status.Services[0].IfActiveFails || !strings.Contains(body, want) {
			t.Errorf("outlook %q; the page does not contain %q:\n%s", outlook, want, body)
		}
	}
}
