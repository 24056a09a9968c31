package web

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/apitest"
	"github.com/hanode/hanode/internal/test/browser"
	"github.com/hanode/hanode/internal/test/tier"
)

// archived is a cluster whose database has restore points for the last six hours. It reports the actions that it receives.
type archived struct {
	*apitest.Fake
	archives []api.Archive
	reports  []api.JobReport
	received chan string
}

func (f *archived) Handlers() api.Handlers {
	h := f.Fake.Handlers()
	api.OpDrillRun.BindQuiet(h, f.DrillRun)
	api.OpJobReports.BindQuiet(h, f.JobReports)
	api.OpRewindList.BindQuiet(h, f.RewindList)
	api.OpRewindTo.BindQuiet(h, f.RewindTo)
	return h
}

func archivedAgo(minutes int) api.Time {
	return api.At(apitest.Healthy().At.Add(-time.Duration(minutes) * time.Minute).Truncate(time.Second))
}

func newArchived() *archived {
	ago := archivedAgo
	marks := []api.RestorePoint{{Bookmark: "before-migration", Time: ago(200)}, {Bookmark: "release-41", Time: ago(45)}}
	f := &archived{Fake: apitest.New(), received: make(chan string, 10), archives: []api.Archive{
		{Node: "a", State: api.ArchiveRecording, Earliest: ago(360), HistoryBytes: 900 << 20, MaxBytes: 25 << 30, Bookmarks: marks,
			Ranges: []api.RestoreRange{{From: ago(360), Until: ago(150)}, {From: ago(150), Until: ago(149), Last: "7.2.1234", Diverged: true}, {From: ago(110), Until: ago(0)}},
			Gaps:   []api.RestoreGap{{From: ago(149), Until: ago(111), Why: "the recorder was not running"}}},
		{Node: "b", State: api.ArchiveRecording, Earliest: ago(300), HistoryBytes: 700 << 20, MaxBytes: 25 << 30, Bookmarks: marks, Ranges: []api.RestoreRange{{From: ago(300), Until: ago(0)}}},
		{Node: "c", Site: "lyon", State: api.ArchiveUnknown, Why: "the node is unreachable"},
	}}
	failed := api.JobRun{ID: "r2", Node: "b", Started: ago(31), Ended: ago(30), Point: ago(31), Result: api.JobFailed, Reason: "user postgres does not exist"}
	passed := api.JobRun{ID: "r1", Node: "b", By: "alice", Started: ago(98), Ended: ago(90), Point: ago(98), Result: api.JobSucceeded}
	f.reports = []api.JobReport{
		{JobRun: failed, Service: "db", Kind: api.JobDrill, Position: "8.1.77", ReadyMs: api.NotKnown, Checks: []api.Check{{Name: "sql", State: "failing", Output: "connection refused"}},
			Output: []string{"starting <script>postgres</script>", "exit status 1"}, Untested: []string{"the real network and other machines"}},
		{JobRun: passed, Service: "db", Kind: api.JobBackup, Name: "offsite", Position: "8.1.9", ReadyMs: api.NotKnown},
	}
	f.Do(func(s *api.Status) {
		s.Services[0].Archives = f.archives
		s.Services[0].Jobs = []api.Job{{Kind: api.JobDrill, Last: &failed, Failing: true}, {Kind: api.JobBackup, Name: "offsite", Last: &passed, LastSuccess: &passed, Next: ago(-600)}}
	})
	return f
}

func (f *archived) RewindList(context.Context, api.RewindQuery) (*api.Archives, error) {
	return &api.Archives{Service: "db", Nodes: f.archives}, nil
}

func (f *archived) JobReports(_ context.Context, q api.JobQuery) (*api.JobReports, error) {
	return &api.JobReports{Reports: slices.DeleteFunc(slices.Clone(f.reports), func(r api.JobReport) bool { return q.ID != "" && r.ID != q.ID })}, nil
}

func (f *archived) act(o api.Order, what string) (*api.Outcome, error) {
	if o.Plan {
		return &api.Outcome{Plan: &api.Plan{Order: what, Base: 1}}, nil
	}
	f.received <- what
	return &api.Outcome{Text: "done"}, nil
}

func (f *archived) RewindTo(_ context.Context, r api.RewindToRequest) (*api.Outcome, error) {
	return f.act(r.Order, words("rewind", r.Service, r.When, r.Node))
}

func (f *archived) DrillRun(_ context.Context, r api.DrillRequest) (*api.Outcome, error) {
	return f.act(r.Order, words("drill", r.Service, r.When, r.Node))
}

const recoveryOfDB = "/c/lab/service/db/recovery"

func TestTheRecoveryPageSaysWhichNodesHaveAPoint(t *testing.T) {
	c := run(t, Config{Clusters: oneCluster(newArchived())}, "admin")
	at := func(minutes int) string { return "?when=" + archivedAgo(minutes).UTC().Format(time.RFC3339) }
	for path, want := range map[string][]string{
		"":                       {"the recorder was not running", "before-migration", "the node is unreachable", "FAILED", "!do=rewind-to"},
		at(330):                  {"is available on a.", "do=drill&amp;node=a", "do=rewind-to&amp;service=db", "The restore points on c are unknown."},
		at(130):                  {"is available on b.", "do=drill&amp;node=b"},
		at(400):                  {"is not a restore point", "!do=rewind-to"},
		at(-5):                   {"is not a restore point", "!do=rewind-to"},
		"?when=release-41":       {"Bookmark release-41", "is available on a, b.", "do=drill&amp;node=b&amp;service=db&amp;when=release-41"},
		"?when=7.2.1234&node=a":  {"Diverged position", "do=rewind-to&amp;node=a"},
		"?when=<b>x&window=junk": {"&lt;b&gt;x", "!<b>x"},
		"?window=5m":             {`!class="missing" x=`, "!data-when"},
		"/r2":                    {"user postgres does not exist", "connection refused", "&lt;script&gt;", "the real network", "!Healthy after"},
		"/r9":                    {"No reachable node has this report."},
	} {
		status, body := c.get(t, recoveryOfDB+path)
		for _, text := range want {
			if text, absent := strings.CutPrefix(text, "!"); status != http.StatusOK || strings.Contains(body, text) == absent {
				t.Errorf("%s: status %d; the page contains %q: %v", path, status, text, absent)
			}
		}
	}
	for _, path := range []string{"/c/lab/service/db", "/c/lab/data"} {
		if _, body := c.get(t, path); !strings.Contains(body, `href="`+recoveryOfDB+`"`) {
			t.Errorf("%s has no link to the recovery page", path)
		}
	}
}

func TestARestorePointIsChosenByMouseOrKeyboard(t *testing.T) {
	b, f := browser.Start(t), newArchived()
	c := run(t, Config{Clusters: oneCluster(f)}, "admin")
	p := b.Open(t, "")
	c.login(p)
	received := func(want string) {
		t.Helper()
		select {
		case got := <-f.received:
			if got != want {
				t.Errorf("the cluster received %q, want %q", got, want)
			}
		case <-time.After(tier.Timeout(30 * time.Second)):
			t.Fatalf("the cluster did not receive %q", want)
		}
	}
	p.Visit(c.url + recoveryOfDB)
	p.Click(".timeline > svg") // in the middle
	p.Sees("#selected", "is available on a, b.")
	p.Review("recovery")

	p.Press("#bookmarks a")
	p.Sees("#selected", "Bookmark release-41")
	p.Press("#selected a[href*='do=drill']")
	p.Sees("#dialog", "hanode drill run db --at release-41 --node b")
	p.Press("#dialog .main")
	received("drill db release-41 b")
	p.Sees("#dialog", "done")
	// The browser reports the closing of a dialog late. That must not cancel the request for the next one.
	p.JS(`window.fetch = (real => async (...args) => (await new Promise(done => setTimeout(done, 200)), real(...args)))(fetch.bind(window)), ""`)
	p.JS(`document.getElementById("dialog").close(), document.querySelector("#selected a[href*='do=rewind-to']").click(), ""`)
	p.Sees("#dialog", "To confirm, type db")
	p.Key("Escape")
	p.Until(`!document.querySelector("#dialog #box")`)

	p.Press("#selected a[href*='do=rewind-to']")
	p.Sees("#dialog", "To confirm, type db")
	p.TabTo("#dialog [name=typed]")
	p.Type("db")
	p.Press("#dialog .main")
	received("rewind db release-41")

	p.Visit(c.url + recoveryOfDB + "/r2")
	p.Review("drill-report")
	if len(p.Complaints()) > 0 {
		t.Errorf("the browser complains: %s", p.Complaints())
	}
}
