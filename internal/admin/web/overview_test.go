package web

import (
	"bufio"
	"context"
	"fmt"
	"html"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/apitest"
	"github.com/hanode/hanode/internal/api/incident"
	"github.com/hanode/hanode/internal/test/tier"
)

const (
	nodeOne, nodeTwo = "fra-prod-database-01", "fra-prod-database-02"
	incidentID       = "I-20260301-030800-3F2"
)

// fleet is a healthy cluster with long host names, in which web1 to webN are active on nodeOne.
func fleet(n int) api.Status {
	s := apitest.Healthy()
	s.Members[0].Name, s.Members[1].Name, s.Node = nodeOne, nodeTwo, nodeTwo
	one := s.Services[0]
	one.Nodes, one.InSync, one.Active, one.Standby, one.Volumes, one.Checks = []string{nodeOne, nodeTwo}, []string{nodeOne, nodeTwo}, nodeOne, nodeTwo, nil, nil
	one.SetOutlook(api.OutlookFailover, api.TakesOver(nodeTwo))
	s.Services = nil
	for i := range n {
		one.Name, one.Identity = fmt.Sprint("web", i+1), []api.Identity{{Address: fmt.Sprintf("10.0.%d.%d/16", 1+i/250, 1+i%250), State: "announced"}}
		s.Services = append(s.Services, one)
	}
	return s
}

// afterDeath is fleet after nodeOne has died.
func afterDeath(n int) api.Status {
	s := fleet(n)
	s.Members[0].State, s.Cluster.Votes.Heard, s.Cluster.Protection = api.MemberSilent, 2, api.Degraded
	in := api.Incident{ID: incidentID, Cause: api.CauseNode, Object: nodeOne, Severity: "crit", Began: s.At, Title: nodeOne + " is unreachable.", Affected: n, LongestOutageMs: api.Ms(1800 * time.Millisecond),
		Actions: []string{"If it is permanently lost, run hanode member replace " + nodeOne + "."}, Alarms: []api.IncidentAlarm{{Code: "node-silent", Count: 1}, {Code: "failed-over", Count: n}}}
	s.Alarms = []api.Alarm{{Code: "disk-space", Severity: "warn", Object: nodeTwo, Text: "an old warning"}}
	for i := range s.Services {
		sv := &s.Services[i]
		sv.Active, sv.Standby, sv.Protection = nodeTwo, "", api.Degraded
		sv.SetOutlook(api.OutlookDown, api.DownUntil(nodeTwo))
		s.Alarms = append(s.Alarms, api.Alarm{Code: "failed-over", Severity: "warn", Object: sv.Name, Text: sv.Name + " failed over", Incident: in.ID})
		in.Services = append(in.Services, api.IncidentService{Name: sv.Name, From: nodeOne, To: nodeTwo, Decision: fmt.Sprint("D-", i+1), Clients: api.ClientsServed, OutageMs: in.LongestOutageMs, Measured: true})
	}
	s.Alarms = append(s.Alarms, api.Alarm{Code: "node-silent", Severity: "crit", Object: nodeOne, Text: nodeOne + " is unreachable", Incident: in.ID})
	s.Incidents = []api.Incident{in}
	return s
}

func fakeWith(s api.Status) *apitest.Fake {
	f := apitest.New()
	f.Do(func(st *api.Status) { *st = s })
	return f
}

var tags = regexp.MustCompile(`<[^>]*>`)

// textOf returns the text of the first part of a page between two marks.
func textOf(page, from, to string) string {
	_, rest, _ := strings.Cut(page, from)
	part, _, _ := strings.Cut(rest, to)
	return strings.TrimSpace(html.UnescapeString(tags.ReplaceAllString(part, "")))
}

func rowsOf(page string) (names []string) {
	for _, m := range regexp.MustCompile(`<tr id="service-([^"]+)"`).FindAllStringSubmatch(page, -1) {
		names = append(names, m[1])
	}
	return names
}

func contains(t *testing.T, what, page string, want ...string) {
	t.Helper()
	for _, text := range want {
		if !strings.Contains(page, text) {
			t.Errorf("%s does not contain %q:\n%.2000s", what, text, textOf(page, "<main", "</main>"))
		}
	}
}

func TestADeadNodeWithManyServicesIsOneProblem(t *testing.T) {
	st := afterDeath(500)
	f := fakeWith(st)
	c := run(t, Config{Clusters: oneCluster(f)}, "operate")
	_, page := c.get(t, "/c/lab/")
	if first, want := textOf(page, `<main id="main" tabindex="-1">`, "</h1>"), incident.Headline(&st).Line(); first != want || !strings.HasPrefix(first, nodeOne+" is unreachable") {
		t.Errorf("the first line is %q, want %q", first, want)
	}
	contains(t, "the overview", page, "node-silent", "failed-over × 500", "an old warning", "Showing 50 of 500 services", "03:08:02 UTC")
	if strings.Contains(page, "do=switchover") || strings.Contains(page, "do=failback") || len(page) > 100<<10 {
		t.Errorf("the overview has %d bytes, or offers a move to the dead node", len(page))
	}
	_, alarms := c.get(t, "/c/lab/alarms")
	contains(t, "the alarms", alarms, "node-silent", "499 more like this")
	for name, page := range map[string]string{"overview": page, "alarms": alarms} {
		if acks, others := strings.Count(page, "do=incident-ack"), strings.Count(page, "do=ack"); acks != 1 || others != 1 {
			t.Errorf("%s: %d buttons acknowledge the incident, and %d an alarm", name, acks, others)
		}
	}
}

func TestAnIncidentHasAPageAReportAndOneAcknowledgment(t *testing.T) {
	st := afterDeath(200)
	f := fakeWith(st)
	c := run(t, Config{Clusters: append([]Cluster{{Key: "other", Name: "other", As: oneCluster(apitest.New())[0].As}}, oneCluster(f)...)}, "operate")
	path := "/c/lab/incidents/" + incidentID
	resp, err := plainly.Do(c.request(t, http.MethodGet, "/incidents/"+incidentID+"?cluster=shop", "")) // both clusters have that name
	if err != nil {
		t.Fatal(err)
	}
	if resp.Body.Close(); resp.Header.Get("Location") != path {
		t.Errorf("the link of an alert leads to %q", resp.Header.Get("Location"))
	}
	_, page := c.get(t, path)
	contains(t, "the incident", page, nodeOne+" is unreachable.", "1.8 s", `href="/c/lab/decision/D-7"`, "Show 150 more", `title="Copy">hanode member replace `+nodeOne+"</button>", "do=incident-ack")
	if _, report := c.get(t, path+"?format=md"); report != incident.Markdown("shop", &st.Incidents[0]) {
		t.Errorf("the report: %.500s", report)
	}
	for _, missing := range []string{"/incidents/I-1", "/c/lab/incidents/I-1"} {
		if status, _ := c.get(t, missing); status != http.StatusNotFound {
			t.Errorf("%s: %d", missing, status)
		}
	}
	contains(t, "the result", c.finish(t, "/c/lab/order", "do=incident-ack&incident="+incidentID), "is acknowledged")
	f.Do(func(s *api.Status) {
		if len(f.Orders) != 1 || s.Incidents[0].AckedAt.IsZero() {
			t.Errorf("executed %q", f.Orders)
		}
	})
}

func TestTheTableIsSearchedFilteredAndSorted(t *testing.T) {
	st := fleet(120)
	st.Services[99].State, st.Services[99].Protection = api.StateFailed, api.Down
	st.Services[9].Active, st.Services[9].Standby, st.Services[9].Protection = nodeTwo, nodeOne, api.Degraded
	c := run(t, Config{Clusters: oneCluster(fakeWith(st))}, "read")
	for query, want := range map[string]struct {
		first string
		rows  int
	}{
		"":                        {"web100 web10 web1 web2", tableRows},
		"sort=name&rows=all":      {"web1 web2 web3", 120},
		"sort=-name":              {"web120 web119", tableRows},
		"q=WEB11":                 {"web11 web110", 11},
		"q=10.0.1.77":             {"web77", 1},
		"q=web1+database-02":      {"web10", 1},
		"show=down":               {"web100", 1},
		"show=degraded&q=nothing": {"", 0},
		"sort=x&show=y&node=z":    {"web100", tableRows},
		"node=" + nodeOne:         {"web10 web1 web2", tableRows},
	} {
		_, page := c.get(t, "/c/lab/?"+query)
		if rows := rowsOf(page); len(rows) != want.rows || !strings.HasPrefix(strings.Join(rows, " "), want.first) {
			t.Errorf("?%s: %v", query, rows)
		}
	}
}

func TestNothingIsGreenOrOfferedWithoutEvidence(t *testing.T) {
	failed := fleet(1)
	failed.Cluster.Protection, failed.Services[0].State, failed.Services[0].Protection = api.Down, api.StateFailed, api.Down
	stopped := fleet(1)
	stopped.Services[0].State, stopped.Services[0].Active = api.StateStopped, ""
	isolated := afterDeath(1)
	isolated.Members[2].State, isolated.Cluster.Quorum, isolated.Cluster.Votes.Heard, isolated.Cluster.Protection = api.MemberSilent, false, 1, api.Down
	isolated.Services[0].State, isolated.Services[0].Active, isolated.Services[0].Protection = api.StateFailed, "", api.Down

	green := regexp.MustCompile(`class="(hero|role|protection) good|class="good|good serving`)
	for name, st := range map[string]api.Status{"failed": failed, "stopped": stopped, "isolated": isolated} {
		c := run(t, Config{Clusters: oneCluster(fakeWith(st))}, "admin")
		for _, path := range []string{"", "service/web1", "members", "alarms", "data", "incidents/" + incidentID} {
			_, page := c.get(t, "/c/lab/"+path)
			if found := green.FindString(page); found != "" {
				t.Errorf("%s, /%s: %s", name, path, found)
			}
			if offered := regexp.MustCompile(`do=[\w-]+|name="do"`).FindAllString(strings.ReplaceAll(page, "do=alert-test", ""), -1); !st.Cluster.Quorum && len(offered) > 0 {
				t.Errorf("without a quorum, /%s offers %v", path, offered)
			}
		}
	}
}

func TestOnlyChangesAreSentToTheBrowser(t *testing.T) {
	f := fakeWith(fleet(500))
	c := run(t, Config{Clusters: oneCluster(withHistory{f})}, "operate")
	resp, err := plainly.Do(c.request(t, http.MethodGet, "/live?at=/c/lab/%3Frows=all", ""))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	stream := bufio.NewReader(resp.Body)
	var chunks []string
	until := func(text string) (received int) {
		for end := time.Now().Add(tier.Hang); !strings.Contains(strings.Join(chunks, ""), text); {
			line, err := stream.ReadString('\n')
			if err != nil || time.Now().After(end) {
				t.Fatalf("the page does not get %q: %v", text, err)
			}
			if patch, ok := strings.CutPrefix(line, "data: ["); ok {
				chunks, received = applyPatch(t, chunks, []byte("["+patch)), len(line)
			}
		}
		return received
	}
	whole := until("service-web500")
	until("99.840%") // the availability may follow the first patch
	f.Do(func(s *api.Status) { s.At.Time, s.Services[300].Note = s.At.Add(time.Second), "a new remark" })
	if change := until("a new remark"); whole < 200<<10 || change > 3<<10 {
		t.Errorf("the page has %d bytes, and the patch for one row %d", whole, change)
	}
}

// withHistory has 90 days of availability: ten without data, an outage, a stop, and a day that is partly unknown.
type withHistory struct{ *apitest.Fake }

func (w withHistory) Handlers() api.Handlers {
	h := w.Fake.Handlers()
	api.OpAvailability.BindQuiet(h, w.Availability)
	return h
}

func (withHistory) Availability(context.Context, api.AvailabilityQuery) (*api.Availability, error) {
	first := apitest.Epoch0.Truncate(24*time.Hour).AddDate(0, 0, 1-api.AvailabilityDays)
	sv := api.ServiceAvailability{Service: "web1", Since: api.At(first.AddDate(0, 0, 10)), Outages: 2, LongestMs: api.Ms(3 * time.Hour)}
	for i := range api.AvailabilityDays {
		day := map[int]api.Uptime{30: {DownMs: api.Ms(2 * time.Second)}, 45: {StoppedMs: api.Ms(24 * time.Hour)}, 60: {UnknownMs: api.Ms(12 * time.Hour)}, 80: {DownMs: sv.LongestMs}}[i]
		if day.UpMs = api.Ms(24*time.Hour - day.Total()); i < 10 {
			day = api.Uptime{UnknownMs: api.Ms(24 * time.Hour)}
		}
		sv.Days = append(sv.Days, api.DayAvailability{Date: first.AddDate(0, 0, i).Format(time.DateOnly), Uptime: day})
		sv.UpMs, sv.DownMs = sv.UpMs+day.UpMs, sv.DownMs+day.DownMs
	}
	return &api.Availability{Services: []api.ServiceAvailability{sv}}, nil
}

func TestTheAvailabilityBarIsGreenOnlyWhereTheServiceWasSeenServing(t *testing.T) {
	_, page := run(t, Config{Clusters: oneCluster(withHistory{fakeWith(fleet(1))})}, "read").get(t, "/c/lab/service/web1")
	contains(t, "the service", page, "99.840%", `class="down" x="300" width="8" height="20"`, `class="up" x="600" y="50" width="8" height="50"`, "down for 2 s")
	if up, down := strings.Count(page, `<rect class="up"`), strings.Count(page, `<rect class="down"`); up != 79 || down != 2 {
		t.Errorf("%d days are green, and %d red", up, down)
	}
}

// printing has output on one node, and does not reach the other.
type printing struct{ *apitest.Fake }

func (p printing) Handlers() api.Handlers {
	h := p.Fake.Handlers()
	api.OpOutput.BindQuiet(h, p.Output)
	return h
}

func (printing) Output(context.Context, api.OutputQuery) (*api.Output, error) {
	return &api.Output{Lines: []api.OutputLine{{At: api.At(apitest.Epoch0), Node: nodeTwo, Process: "nginx", Text: "secret \x1b[31m" + markup}},
		Missing: []api.MissingOutput{{Node: nodeOne, Why: nodeOne + " is unreachable."}}}, nil
}

func TestOutputIsOneClickAwayForOperatorsOnly(t *testing.T) {
	cfg := Config{Clusters: oneCluster(printing{fakeWith(fleet(1))})}
	c := run(t, cfg, "operate")
	_, page := c.get(t, "/c/lab/")
	contains(t, "the overview", page, `href="service/web1/output"`)
	_, page = c.get(t, "/c/lab/service/web1/output")
	contains(t, "the output", page, "secret &lt;img", nodeOne+" is unreachable.", "03:08:02 UTC")
	reader := run(t, cfg, "read")
	for _, query := range []string{"", "?format=json"} {
		if status, page := reader.get(t, "/c/lab/service/web1/output"+query); status != http.StatusForbidden || strings.Contains(page, "secret") {
			t.Errorf("a reader gets %d: %s", status, page)
		}
	}
}

func TestCommandsAndDecisionsAreFoundInSentences(t *testing.T) {
	for _, want := range []string{
		"[systemctl start hanode], then [hanode status] (or choose the daemon with --socket)",
		"review [hanode explain D-27], then run [hanode alarm ack failed-over]",
		"Failed over (<D-27>). See <D-3> (incident <" + incidentID + ">).",
		"hanode retries every 5 s, so restart hanode on this node",
		"run [hanode site switchover db --to lyon --accept-loss] on a",
		"[systemctl status hanode]     on the unreachable members",
		"",
	} {
		got := ""
		for _, p := range phrasesOf("lab", strings.NewReplacer("[", "", "]", "", "<", "", ">", "").Replace(want)) {
			switch {
			case p.Command:
				got += "[" + p.Text + "]"
			case p.Href == "/c/lab/decision/"+p.Text, p.Href == "/c/lab/incidents/"+incidentID:
				got += "<" + p.Text + ">"
			default:
				got += p.Text
			}
		}
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestHighlightingKeepsTheTextOfASpec(t *testing.T) {
	line, got := `  service "a#b" { nodes = ["x\"y"] } # "z"`, ""
	var classes []string
	for _, token := range highlight(line) {
		if got += token.Text; token.Class != "" {
			classes = append(classes, token.Class)
		}
	}
	if got != line || strings.Join(classes, " ") != "block string string comment" {
		t.Errorf("%q, %v", got, classes)
	}
}
