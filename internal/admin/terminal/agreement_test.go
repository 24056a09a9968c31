package terminal

// These tests render one status through all four front ends. They are in this package because they need its driver.

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/x/ansi"

	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/admin/web"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/apitest"
)

type fixedStatus struct {
	*apitest.Fake
	status api.Status
}

func (f fixedStatus) Status(context.Context, api.StatusQuery) (*api.Status, error) {
	return &f.status, nil
}

// idleListener accepts nothing, so that the web console can run in fake time.
type idleListener chan struct{}

func (l idleListener) Accept() (net.Conn, error) { <-l; return nil, net.ErrClosed }
func (l idleListener) Close() error              { close(l); return nil }
func (l idleListener) Addr() net.Addr            { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)} }

// webOverview logs in to a web console and returns its first page.
func webOverview(t *testing.T, status api.Status) (page string) {
	synctest.Test(t, func(t *testing.T) {
		b := fixedStatus{apitest.New(), status}
		s, err := web.New(web.Config{Clusters: []web.Cluster{{Key: "lab", As: func(_, _ string) api.Backend { return b }}}})
		if err != nil {
			t.Fatal(err)
		}
		done := make(chan error)
		go func() { done <- s.Run(t.Context(), make(idleListener)) }()
		t.Cleanup(func() { <-done })
		synctest.Wait()
		_, form, _ := strings.Cut(s.Code(web.Visitor{User: "alice", Role: "read"}), "?")
		login, overview := httptest.NewRecorder(), httptest.NewRecorder()
		r := httptest.NewRequest(http.MethodPost, "http://localhost/login", strings.NewReader(form))
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		s.Handler().ServeHTTP(login, r)
		r = httptest.NewRequest(http.MethodGet, "http://localhost/c/lab/", nil)
		for _, c := range login.Result().Cookies() {
			r.AddCookie(c)
		}
		s.Handler().ServeHTTP(overview, r)
		page = overview.Body.String()
	})
	return page
}

type outputs struct {
	cli, terminal, web, nagios string
	exit                       int
}

func renderAll(t *testing.T, s api.Status) (o outputs) {
	var cli strings.Builder
	ui.Status(&cli, &s, ui.Options{Width: 200, Colour: true})
	d := start(t, local(t, fixedStatus{apitest.New(), s}))
	d.send(tea.WindowSizeMsg{Width: 200, Height: 60})
	o.cli, o.terminal, o.web = cli.String(), d.raw(), webOverview(t, s)
	o.nagios, o.exit = ui.Nagios(&s)
	return o
}

// withServices returns a healthy cluster with these services.
func withServices(names ...string) api.Status {
	s := apitest.Healthy()
	v := s.Services[0]
	s.Services = nil
	for _, v.Name = range names {
		s.Services = append(s.Services, v)
	}
	return s
}

var columnGap = regexp.MustCompile(`  +`)

// cellsOf returns the texts and colors in the row of a service.
func cellsOf(t *testing.T, screen, service string) []ui.Word {
	t.Helper()
	for line := range strings.Lines(screen) {
		var cells []ui.Word
		for _, raw := range columnGap.Split(strings.TrimSpace(line), -1) {
			cell := ui.Word{Text: ansi.Strip(raw)}
			for _, tone := range []string{good, warn, bad} {
				if strings.Contains(raw, "\x1b["+sgr[tone]+"m") {
					cell.Tone = tone
				}
			}
			cells = append(cells, cell)
		}
		if cells[0].Text == service && len(cells) > 5 {
			return cells
		}
	}
	t.Fatalf("%s has no row:\n%s", service, screen)
	return nil
}

func TestAllFrontEndsAgreeAboutAService(t *testing.T) {
	situations := map[string]func(*api.Status, *api.Service){
		"":             func(*api.Status, *api.Service) {},
		"no node":      func(_ *api.Status, v *api.Service) { v.Active = "" },
		"paused":       func(s *api.Status, v *api.Service) { v.PausedUntil = api.At(s.At.Add(time.Hour)) },
		"overdue":      func(_ *api.Status, v *api.Service) { v.Jobs = []api.Job{{Overdue: true}} },
		"everywhere":   func(_ *api.Status, v *api.Service) { v.Run, v.Active = "everywhere", "" },
		"last known":   func(s *api.Status, _ *api.Service) { s.Source = api.SourceLastKnown },
		"not admitted": func(s *api.Status, _ *api.Service) { s.Cluster.NotAdmitted = "it is waiting for the leader" },
		"partition": func(s *api.Status, _ *api.Service) {
			s.Node, s.Cluster.Partitions = "b", [][2]string{{"a", "b"}}
		},
		"isolated": func(s *api.Status, v *api.Service) {
			s.Cluster.Quorum, s.Members[1].State, v.Active = false, api.MemberSilent, ""
		},
	}
	for _, state := range []string{"", api.StateActive, api.StateStarting, api.StateStopped} {
		situations["lyon "+state] = func(_ *api.Status, v *api.Service) { v.Active, v.Site, v.OwnerState = "", "lyon", state }
	}
	webCell := regexp.MustCompile(`id="service-db".*class="condition"><span class="word (\w*)">([^<]*)`)
	for _, c := range []struct {
		state, protection, situation           string
		wantState, wantProtection, wantSummary string
		tone                                   string
		exit                                   int
	}{
		{"active", "protected", "", "active", "protected", "protected", good, 0},
		{"active", "protected", "overdue", "active", "protected", "protected", good, 0},
		{"active", "protected", "everywhere", "active", "protected", "protected", good, 0},
		{"active", "protected", "partition", "active", "unknown", "unknown", warn, 1},
		{"active", "degraded", "", "active", "degraded", "degraded", warn, 1},
		{"active", "degraded", "paused", "active", "paused", "degraded", warn, 1},
		{"active", "degraded", "partition", "active", "unknown", "unknown", warn, 1},
		{"active", "down", "", "active", "none", "down", bad, 2},
		{"starting", "degraded", "", "starting", "degraded", "starting", warn, 1},
		{"starting", "degraded", "partition", "unknown", "unknown", "unknown", warn, 1},
		{"starting", "down", "no node", "starting", "none", "starting", bad, 2},
		{"moving", "degraded", "", "moving", "degraded", "moving", warn, 1},
		{"moving", "down", "no node", "moving", "none", "moving", bad, 2},
		{"stopping", "degraded", "", "stopping", "degraded", "stopping", warn, 1},
		{"stopped", "protected", "no node", "stopped", "-", "stopped", plain, 0},
		{"failed", "down", "", "failed", "none", "down", bad, 2},
		{"failed", "down", "everywhere", "failed", "none", "down", bad, 2},
		{"failed", "down", "isolated", "failed", "none", "unknown", bad, 2},
		{"held", "down", "no node", "held", "none", "held", bad, 2},
		{"held", "degraded", "", "held", "none", "held", bad, 2},
		{"away", "protected", "lyon active", "away (lyon)", "protected", "away (lyon)", plain, 0},
		{"away", "protected", "lyon stopped", "away (lyon)", "protected", "away (lyon)", plain, 0},
		{"away", "protected", "lyon ", "away (lyon)", "protected", "away (lyon)", plain, 0}, // an older daemon
		{"away", "degraded", "lyon ", "away (lyon)", "degraded", "away (lyon)", warn, 1},
		{"away", "degraded", "lyon starting", "away (lyon)", "degraded", "away (lyon)", warn, 1},
		{"away", "down", "lyon ", "away (lyon)", "none", "away (lyon)", bad, 2},
		// In these, the daemon itself is critical.
		{"active", "protected", "not admitted", "active", "unknown", "unknown", warn, 2},
		{"active", "protected", "last known", "was active", "unknown", "was active", plain, 2},
		{"failed", "down", "last known", "was failed", "unknown", "was failed", plain, 2},
	} {
		t.Run(c.state+" "+c.protection+" "+c.situation, func(t *testing.T) {
			s := withServices("a1", "db") // the terminal console selects a1, and draws that row without colors
			for i := range s.Services {
				v := &s.Services[i]
				v.State, v.Protection = c.state, c.protection
				situations[c.situation](&s, v)
			}
			o := renderAll(t, s)
			expect := func(where string, got ui.Word, text string) {
				if got != (ui.Word{Text: text, Tone: c.tone}) {
					t.Errorf("%s shows %q, want %q in tone %q", where, got, text, c.tone)
				}
			}
			expect("the command line", cellsOf(t, o.cli, "db")[1], c.wantState)
			expect("the terminal console", cellsOf(t, o.terminal, "db")[2], c.wantState)
			expect("the terminal console", cellsOf(t, o.terminal, "db")[5], c.wantProtection)
			m := webCell.FindStringSubmatch(o.web)
			if m == nil {
				t.Fatalf("db has no row:\n%s", o.web)
			}
			expect("the web console", ui.Word{Text: m[2], Tone: m[1]}, c.wantSummary)
			problem := c.tone == warn || c.tone == bad || c.protection == api.Down
			if o.exit != c.exit || strings.Contains(o.nagios, "db "+c.wantState+" (") != problem {
				t.Errorf("the plugin exits with %d, want %d: %s", o.exit, c.exit, o.nagios)
			}
		})
	}
}

func TestAllFrontEndsListProblemsInTheSameOrder(t *testing.T) {
	var names []string
	for i := range 21 { // the command line sorts only a long list
		names = append(names, fmt.Sprint("s", i))
	}
	s := withServices(names...)
	for i, is := range map[int][2]string{0: {"away", "protected"}, 3: {"stopped", "protected"}, 5: {"active", "degraded"},
		7: {"starting", "degraded"}, 9: {"failed", "down"}, 10: {"held", "down"}} {
		s.Services[i].State, s.Services[i].Protection = is[0], is[1]
	}
	want := strings.Fields("s9 s10 s7 s5 s3 s1 s2 s4 s6 s8 s11 s12 s13 s14 s15 s16 s17 s18 s19 s20 s0")
	o := renderAll(t, s)
	for _, c := range []struct {
		where, text, row string
		want             []string
	}{
		{"the command line", o.cli, `(?m)^(s\d+)  `, want},
		{"the terminal console", o.terminal, `(?m)^\W*(s\d+)  +\S`, want},
		{"the web console", o.web, `<tr id="service-(\w+)"`, want},
		{"the plugin", o.nagios, `[:;] (s\d+) `, want[:4]},
	} {
		var got []string
		for _, m := range regexp.MustCompile(c.row).FindAllStringSubmatch(ansi.Strip(c.text), -1) {
			got = append(got, m[1])
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s lists %v, want %v", c.where, got, c.want)
		}
	}
}
