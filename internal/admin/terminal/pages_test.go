package terminal

import (
	"context"
	"io"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/admin/action"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/apitest"
)

// An action that is added for the web console must also be put on a page of the terminal console.
func TestEveryActionIsOnSomePage(t *testing.T) {
	f := apitest.New()
	f.Do(func(s *api.Status) {
		s.Alarms, s.Incidents = []api.Alarm{{Code: "clock-skew"}}, []api.Incident{{ID: "I-1"}}
		s.Members[0].Operator = &api.OperatorState{State: "drained"}
		db := &s.Services[0]
		db.Volumes[0].SetAside = []api.SetAside{{Set: "S1", Member: "b"}}
		db.Jobs = []api.Job{{Kind: api.JobDrill}, {Kind: api.JobBackup, Name: "tar"}, {Kind: api.JobDrill, Running: &api.JobRun{}}}
		s.Members = append(s.Members, api.Member{Name: "c", Role: "node", State: api.MemberUp})
		s.Services = append(s.Services, api.Service{Name: "stopped", State: api.StateStopped},
			api.Service{Name: "waiting", State: api.StateFailed, ProtectionReasons: []string{api.ReasonApprovalNeeded}},
			api.Service{Name: "moved", State: api.StateActive, Active: "b", Nodes: []string{"c", "b"}, PausedUntil: s.At, SwitchoverAt: &api.Arranged{}, Avoids: []api.Avoided{{}}})
	})
	d := start(t, local(t, f))
	offered := map[string]bool{"apply": true} // E runs hanode spec edit
	for p, response := range map[*page]any{
		servicesPage(): nil, membersPage(): nil, alarmsPage(): nil, restorePage("db"): &api.Archives{}, specsPage(): []api.SpecChange{{Version: 1}, {Version: 2}},
		checksPage("db"): []api.CheckLine{{Service: "db", Name: "sql"}, {Service: "db", Name: "port", State: "paused"}},
		dataPage("db"):   &api.VolumeAnswer{Nodes: []api.VolumeNode{{Node: "b", State: "all"}, {Node: "c", State: "away"}}},
		sitesPage(): &api.SiteStatus{Site: "paris", Links: []api.SiteLink{{Site: "lyon", State: "connected"}, {Site: "nice", State: "silent"}}, Services: []api.SiteService{
			{Name: "home", State: api.SiteHere, Holder: "paris", Home: "paris", Other: "lyon"}, {Name: "away", State: api.SiteAway, Holder: "lyon", Home: "paris", Other: "paris"},
			{Name: "lost", State: api.SiteAway, Holder: "nice", Other: "paris"}, {Name: "restarted", State: api.SiteUnconfirmed}}},
	} {
		p.value = response
		c := p.draw(d.m.frame(), p)
		forms := slices.Clone(c.actions)
		for _, r := range c.rows {
			forms = append(forms, r.options().actions...)
		}
		for _, form := range forms {
			offered[form.Get("do")] = true
			if _, ok := action.All()[form.Get("do")]; !ok {
				t.Errorf("%s offers the unknown action %s", p.title, form.Get("do"))
			}
		}
	}
	for name := range action.All() {
		if !offered[name] {
			t.Errorf("no page offers the action %s", name)
		}
	}
}

// rewinder resolves a relative time to a position, as the daemon does.
type rewinder struct {
	*apitest.Fake
	ran *string
}

func (r rewinder) Handlers() api.Handlers {
	h := r.Fake.Handlers()
	api.OpRewindTo.BindQuiet(h, r.RewindTo)
	return h
}

func (r rewinder) RewindTo(_ context.Context, q api.RewindToRequest) (*api.Outcome, error) {
	switch {
	case q.When == "":
		return nil, api.Errorf(api.CodeUsage, "name a restore point")
	case q.Plan:
		return &api.Outcome{Plan: &api.Plan{Order: "rewind to " + q.When, Base: 1, Rewind: &api.RewindPlan{When: "7,1,100"}}}, nil
	}
	*r.ran = q.When
	return &api.Outcome{Text: "rewound", Decision: "D-1"}, nil
}

func TestARewindGoesToThePointThatItsPlanShowed(t *testing.T) {
	var ran string
	d := start(t, local(t, rewinder{apitest.New(), &ran}))
	d.run(d.m.ask([]url.Values{form("rewind-to", "service", "db")}))
	d.press("5m ago")
	d.seesNo("[ Rewind ]")
	d.press("enter")
	d.sees("rewind to 5m ago")
	d.press("shift+tab", "db", "tab", "tab", "enter")
	if ran != "7,1,100" {
		t.Errorf("the daemon rewound to %q:\n%s", ran, d.screen())
	}
}

// printer is a service that prints one line between two requests.
type printer struct{ *apitest.Fake }

func (p printer) Handlers() api.Handlers {
	h := p.Fake.Handlers()
	api.OpOutput.BindQuiet(h, p.Output)
	return h
}

func (printer) Output(_ context.Context, q api.OutputQuery) (*api.Output, error) {
	n := q.After["a"] + 1
	return &api.Output{Nodes: []string{"a", "b"}, Cursor: map[string]int64{"a": n}, Missing: []api.MissingOutput{{Node: "b", Why: "b is unreachable."}},
		Lines: []api.OutputLine{{Node: "a", Process: "postgres", Text: "\x1b[31m" + api.Counted(n, "line") + "."}}}, nil
}

func TestOutputFollowsUntilTheUserScrollsBack(t *testing.T) {
	d := start(t, local(t, printer{apitest.New()}))
	d.press("o")
	for range 39 {
		d.wait(often)
	}
	d.sees("b is unreachable.", "a postgres: 39 lines.", "a postgres: 40 lines.", "following")
	d.press("k")
	d.wait(time.Minute)
	d.sees("39 lines.")
	d.seesNo("40 lines.", "following")
	d.press("f")
	d.sees("41 lines.", "following")
}

func TestTheSummaryNamesEachKindOfIncidentOnce(t *testing.T) {
	f := apitest.New()
	f.Do(func(s *api.Status) {
		s.Alarms = nil
		s.Incidents = []api.Incident{{ID: "I-1", Cause: api.CauseNode}, {ID: "I-2", Cause: api.CauseService}, {ID: "I-3", Cause: api.CauseNode}}
	})
	d := start(t, local(t, f))
	d.sees("3 unacknowledged (press 3): node incident, service incident")
	d.seesNo("service incident, node incident")
}

func TestAnIncidentIsExportedAndAcknowledged(t *testing.T) {
	t.Chdir(t.TempDir())
	f := apitest.New()
	f.Do(func(s *api.Status) {
		s.Incidents = []api.Incident{{ID: "I-1", Cause: api.CauseNode, Object: "b", Severity: "warn", Title: "b is unreachable."}}
		s.Alarms = []api.Alarm{{Code: "node-silent", Severity: "warn", Incident: "I-1"}, {Code: "failed-over", Severity: "warn", Incident: "I-1"}}
	})
	d := start(t, local(t, f))
	d.sees("1 unacknowledged")
	d.press("3")
	d.sees("b is unreachable.", "1 of 1")
	d.press("u")
	d.sees("node-silent", "1 of 2")
	d.press("u", "enter", "e")
	if report, err := os.ReadFile("I-1.md"); !strings.Contains(string(report), "b is unreachable") {
		t.Errorf("the report is %q: %v", report, err)
	}
	d.press("e")
	d.sees("Cannot save the report", "file exists")
	d.press("A", "right", "enter")
	if len(f.Orders) != 1 || !strings.Contains(f.Orders[0], "I-1") {
		t.Errorf("the daemon ran %q", f.Orders)
	}
}

func TestAResponseThatIsOutOfDateLosesItsColors(t *testing.T) {
	f := apitest.New()
	d := start(t, local(t, f))
	p := checksPage("db")
	p.fetch = func(context.Context, api.Backend, any) (any, error) {
		return []api.CheckLine{{Service: "db", Name: "sql", State: "ok"}}, nil
	}
	d.m.open(p)
	if d.wait(time.Second); !strings.Contains(d.raw(), "\x1b["+sgr[good]+"mok") {
		t.Fatalf("the check is not green:\n%q", d.raw())
	}
	f.Fail = refused
	if d.wait(time.Second); d.hasGreen() {
		t.Errorf("something is green without the daemon:\n%q", d.raw())
	}
}

// verbose is a service that prints lines of the maximum length.
type verbose struct{ *apitest.Fake }

func (v verbose) Handlers() api.Handlers {
	h := v.Fake.Handlers()
	api.OpOutput.BindQuiet(h, v.Output)
	return h
}

func (verbose) Output(context.Context, api.OutputQuery) (*api.Output, error) {
	line := api.OutputLine{Node: "a", Process: "app", Text: strings.Repeat("wörd ", 1365)}
	return &api.Output{Nodes: []string{"a"}, Lines: slices.Repeat([]api.OutputLine{line}, 30)}, nil
}

func TestLongLinesOfOutputDoNotAccumulate(t *testing.T) {
	d := start(t, local(t, verbose{apitest.New()}))
	d.press("o")
	d.wait(often)
	d.wait(often)
	d.sees("wörd wörd", "following")
	if kept := d.m.page().value.(*api.Output).Lines; len(kept) != maxOutputBytes/len(kept[0].Text) {
		t.Errorf("%d lines of %d bytes are kept", len(kept), len(kept[0].Text))
	}
}

func TestARendererCannotPassControlSequencesOn(t *testing.T) {
	got := pen{}.render(func(w io.Writer, _ ui.Options) { io.WriteString(w, "\x1b[1mbold\x1b[0m \x1b]0;title\a\n\x1b[2J\u009b") })
	if want := []string{"\x1b[1mbold\x1b[0m ?]0;title?", "?[2J?"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}
