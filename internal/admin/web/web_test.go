package web

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/admin/action"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/apitest"
	"github.com/hanode/hanode/internal/test/leaktest"
	"github.com/hanode/hanode/internal/test/tier"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

var plainly = &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }, Transport: &http.Transport{DisableKeepAlives: true}}

func answered(t *testing.T, r *http.Request) (int, string) {
	t.Helper()
	resp, err := plainly.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(b)
}

func (c *console) get(t *testing.T, path string) (int, string) {
	t.Helper()
	return answered(t, c.request(t, http.MethodGet, path, ""))
}

// addresses are all pages that can be looked at, with something in the place of each wildcard.
func (c *console) addresses() (out []string) {
	fill := strings.NewReplacer("{$}", "", "{cluster}", "lab", "{name}", "db", "{id}", "D-1", "{no}", "1")
	for pattern := range c.pagesOf() {
		if path, ok := strings.CutPrefix(pattern, "GET "); ok {
			out = append(out, fill.Replace(path))
		}
	}
	for name := range action.All() {
		out = append(out, "/c/lab/order?do="+name+"&service=db&member=b&code=clock-skew&for=1h&check=sql&node=b&site=lyon&back=1&version=1")
	}
	slices.Sort(out)
	return out
}

func troubled() *apitest.Fake {
	f := apitest.New()
	f.Do(func(s *api.Status) {
		s.Alarms = []api.Alarm{{Code: "clock-skew", Severity: "warn", Object: "b", Text: "b's wall clock is late", Remedy: "look at b"}}
	})
	return f
}

func TestNothingIsChangedByAGet(t *testing.T) {
	f := troubled()
	c := run(t, Config{Clusters: oneCluster(f)}, "admin")
	before, _ := f.Switchover(t.Context(), api.MoveRequest{Service: "db", Order: api.Order{Plan: true}}, nil)
	for _, a := range c.addresses() {
		if status, body := c.get(t, a); status >= 500 {
			t.Errorf("%s: %d %s", a, status, body)
		}
	}
	after, _ := f.Switchover(t.Context(), api.MoveRequest{Service: "db", Order: api.Order{Plan: true}}, nil)
	if len(f.Orders) > 0 || before.Plan.Base != after.Plan.Base {
		t.Errorf("orders %q; state %d, then %d", f.Orders, before.Plan.Base, after.Plan.Base)
	}
}

func TestWhoIsNotLoggedInSeesNothingAndOrdersNothing(t *testing.T) {
	f := troubled()
	c := run(t, Config{Clusters: oneCluster(f)}, "admin")
	c.cookie = "none"
	for _, a := range append(c.addresses(), "/live?at=/c/lab/") {
		if status, body := c.get(t, a); status != http.StatusUnauthorized || strings.Contains(body, ">db<") {
			t.Errorf("%s: %d %s", a, status, body)
		}
	}
	if status, _ := answered(t, c.request(t, http.MethodPost, "/c/lab/order", "do=switchover&service=db")); status != http.StatusUnauthorized || len(f.Orders) > 0 {
		t.Errorf("an order: %d, %q", status, f.Orders)
	}
}

func TestALoginWorksOnceAndEndsByItself(t *testing.T) {
	var mu sync.Mutex
	now := apitest.Epoch0
	c := run(t, Config{Clusters: oneCluster(apitest.New()), Now: func() time.Time { mu.Lock(); defer mu.Unlock(); return now }}, "read")
	later := func(d time.Duration) { mu.Lock(); defer mu.Unlock(); now = now.Add(d) }
	enter := func(path string) (int, string) {
		_, code, _ := strings.Cut(path, "code=")
		r := c.request(t, http.MethodPost, "/login", "code="+code)
		r.Header.Del("Cookie")
		resp, err := plainly.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		return resp.StatusCode, resp.Header.Get("Set-Cookie")
	}
	path := c.Code(Visitor{User: "bob", Role: "read"})
	for range 2 { // to look at the address is not to log in
		if status, body := c.get(t, path); status != http.StatusOK || !strings.Contains(body, "data-enter") {
			t.Fatalf("%d %s", status, body)
		}
	}
	status, cookie := enter(path)
	for _, want := range []string{"hanode=", "Path=/", "HttpOnly", "SameSite=Lax"} {
		if status != http.StatusSeeOther || !strings.Contains(cookie, want) {
			t.Errorf("%d, cookie %q lacks %s", status, cookie, want)
		}
	}
	if status, cookie := enter(path); status != http.StatusForbidden || cookie != "" {
		t.Errorf("the second time: %d %q", status, cookie)
	}
	old := c.Code(Visitor{User: "bob", Role: "read"})
	later(codeFor + time.Second)
	if status, _ := enter(old); status != http.StatusForbidden {
		t.Errorf("after a minute: %d", status)
	}
	for range 13 { // in use all the time
		later(55 * time.Minute)
		c.get(t, "/me")
	}
	if status, _ := c.get(t, "/me"); status != http.StatusOK {
		t.Errorf("in use for less than %v: %d", sessionFor, status)
	}
	later(10 * time.Minute)
	if status, _ := c.get(t, "/me"); status != http.StatusUnauthorized {
		t.Errorf("after %v: %d", sessionFor, status)
	}
}

func TestForeignHostsAndOriginsAreRefused(t *testing.T) {
	f := troubled()
	c := run(t, Config{Clusters: oneCluster(f), Hosts: []string{"console.example.org"}}, "admin")
	for host, want := range map[string]int{"127.0.0.1": 200, "localhost:7443": 200, "console.example.org": 200, "evil.example": 421, "127.0.0.1.evil.example": 421, "": 421} {
		r := c.request(t, http.MethodGet, "/me", "")
		if r.Host = host; host == "" {
			r.Host = "."
		}
		if status, _ := answered(t, r); status != want {
			t.Errorf("host %q: %d, want %d", host, status, want)
		}
	}
	for _, h := range []http.Header{{"Origin": {"http://evil.example"}}, {"Sec-Fetch-Site": {"cross-site"}}, {"Sec-Fetch-Site": {"same-site"}}, {"Origin": {"null"}}} {
		r := c.request(t, http.MethodPost, "/c/lab/order", "do=switchover&service=db")
		for k, v := range h {
			r.Header[k] = v
		}
		if status, _ := answered(t, r); status != http.StatusForbidden {
			t.Errorf("%v: %d", h, status)
		}
	}
	if len(f.Orders) > 0 {
		t.Errorf("obeyed: %q", f.Orders)
	}
	resp, err := plainly.Do(c.request(t, http.MethodGet, "/c/lab/", ""))
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if p := resp.Header.Get("Content-Security-Policy"); !strings.HasPrefix(p, "default-src 'none'") || strings.Contains(p, "unsafe") {
		t.Errorf("policy %q", p)
	}
}

// markup is what somebody may have put into every text that they can choose.
const markup = `<img src=x onerror=alert(1)><script>alert(2)</script>"'`

func TestTextOfUsersStaysText(t *testing.T) {
	f := apitest.New()
	f.Do(func(s *api.Status) {
		db := &s.Services[0]
		db.Note, db.IfActiveFails = markup, markup
		db.Checks[0].Output, db.Checks[0].State = markup, "failing"
		db.Processes[0].Name, s.Members[2].Name = markup, markup
		db.Volumes[0].Name, db.Volumes[0].Path, db.Volumes[0].Copies[1].Why = markup, markup, markup
		db.Operator = &api.OperatorState{State: "held", By: markup, Reason: markup}
		s.Cluster.Name, s.Members[1].Site, s.Members[1].Version = markup, markup, markup
		s.Alarms = []api.Alarm{{Code: markup, Severity: "crit", Object: markup, Text: markup, Remedy: markup, Member: markup}, {Code: "x", Severity: markup, Text: markup, AckedBy: markup}}
		s.Incidents = []api.Incident{{ID: "D-1", Severity: markup, Title: markup, Summary: markup, Lost: markup, Actions: []string{markup, "hanode status " + markup}, AckedBy: markup,
			Alarms: []api.IncidentAlarm{{Code: markup}}, Services: []api.IncidentService{{Name: markup, To: markup, Decision: markup, Note: markup}}, Timeline: []api.IncidentEntry{{Text: markup}}}}
		evil := *db
		evil.Name = markup
		s.Services = append(s.Services, evil)
	})
	f.Happen(markup)
	if _, err := f.Switchover(t.Context(), api.MoveRequest{Service: "db", Order: api.Order{Who: markup, Reason: markup}}, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := f.Apply(t.Context(), api.ApplyRequest{Text: `service "db"` + markup, Order: api.Order{Who: markup, Reason: markup}}, nil); err != nil {
		t.Fatal(err)
	}
	c := run(t, Config{Clusters: oneCluster(f), CheckSpec: func(string, []byte) []api.Diagnostic { return []api.Diagnostic{{Line: 1, Text: markup, Do: markup}} }}, "admin")
	seen := 0
	raw := regexp.MustCompile(`(?i)<img|<script>|\sonerror="?=|javascript:|style=`)
	for _, a := range append(c.addresses(), "/c/lab/service/"+url.PathEscape(markup), "/c/lab/log?text="+url.QueryEscape(markup), "/c/lab/?q="+url.QueryEscape(markup)+"&node="+url.QueryEscape(markup), "/c/lab/bulk/plan?do=pause&all=yes", "/c/lab/spec?version=2&with=1", "/c/lab/decision/D-1?format=svg", "/c/lab/decision/D-1?with=D-1", "/c/lab/order?do=drain&member="+url.QueryEscape(markup)) {
		_, body := c.get(t, a)
		if found := raw.FindString(body); found != "" {
			t.Errorf("%s has %q", a, found)
		}
		seen += strings.Count(body, "&lt;script&gt;")
	}
	if seen < 20 {
		t.Errorf("the text stands %d times on the pages: was it shown at all?", seen)
	}
}

// lines takes a log.
type lines chan string

func (l lines) Write(b []byte) (int, error) {
	l <- string(b)
	return len(b), nil
}

func TestAnOrderIsPlannedGivenWithItsBaseAndFollowed(t *testing.T) {
	f := troubled()
	log := make(lines, 10)
	c := run(t, Config{Clusters: oneCluster(f), Log: slog.New(slog.NewJSONHandler(log, nil))}, "operate")
	base := regexp.MustCompile(`name="base" value="(\d+)"`)
	_, dialog := c.get(t, "/c/lab/order?do=switchover&service=db")
	for _, want := range []string{"hanode switchover db", "Expected outage: <b>unknown</b>", "hold new writes", "<b>At risk:</b> nothing</p>"} {
		if !strings.Contains(dialog, want) {
			t.Errorf("the dialog does not say %q:\n%s", want, dialog)
		}
	}
	form := url.Values{"do": {"switchover"}, "service": {"db"}, "base": base.FindStringSubmatch(dialog)[1:], "reason": {"test"}}
	end := func() string {
		t.Helper()
		resp, err := plainly.Do(c.request(t, http.MethodPost, "/c/lab/order", form.Encode()))
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		for stop := time.Now().Add(tier.Timeout(10 * time.Second)); ; time.Sleep(5 * time.Millisecond) {
			if _, body := c.get(t, resp.Header.Get("Location")); !strings.Contains(body, "data-running") || time.Now().After(stop) {
				return body
			}
		}
	}
	if got := end(); !strings.Contains(got, "db is active on b, epoch 8 (D-1)") || !strings.Contains(got, "VIP reachable after 28 ms") || !strings.Contains(got, "epoch 8 granted") {
		t.Errorf("the end: %s", got)
	}
	if got := end(); !strings.Contains(got, "since this plan was made") { // the same plan once more
		t.Errorf("on a world that has moved: %s", got)
	}
	if len(f.Orders) != 1 {
		t.Errorf("obeyed: %q", f.Orders)
	}
	for _, want := range []string{`"decision":"D-1"`, "action failed"} {
		if l := <-log; !strings.Contains(l, `"who":"alice","cluster":"shop","command":"hanode switchover db","reason":"test"`) || !strings.Contains(l, want) {
			t.Errorf("the log: %s", l)
		}
	}
}

func TestWhoMayOnlyLookSeesWhyAndCannotOrder(t *testing.T) {
	for name, cfg := range map[string]Config{"role": {}, "read-only": {ReadOnly: true}} {
		f := troubled()
		cfg.Clusters = oneCluster(f)
		c := run(t, cfg, map[string]string{"role": "read", "read-only": "admin"}[name])
		if _, body := c.get(t, "/c/lab/"); strings.Contains(body, "data-ask") || !strings.Contains(body, "requires the role operate, but alice has the role read") || !strings.Contains(body, `aria-disabled="true"`) {
			t.Errorf("%s: %s", name, body)
		}
		if status, _ := answered(t, c.request(t, http.MethodPost, "/c/lab/order", "do=switchover&service=db")); status != http.StatusForbidden || len(f.Orders) > 0 {
			t.Errorf("%s: %d, %q", name, status, f.Orders)
		}
	}
}

func TestAMemberIsRemovedOnlyByWhoHasJustLoggedInAndTypesItsName(t *testing.T) {
	var mu sync.Mutex
	now := apitest.Epoch0
	f := troubled()
	c := run(t, Config{Clusters: oneCluster(f), Now: func() time.Time { mu.Lock(); defer mu.Unlock(); return now }}, "admin")
	give := func(typed string) (int, string) {
		return answered(t, c.request(t, http.MethodPost, "/c/lab/order", "do=remove&member=b&typed="+typed))
	}
	if _, body := c.get(t, "/c/lab/order?do=remove&member=b"); !strings.Contains(body, "To confirm, type <b>b</b>") {
		t.Errorf("the dialog: %s", body)
	}
	if status, body := give(""); status != http.StatusForbidden || !strings.Contains(body, "you must type") {
		t.Errorf("without its name: %d %s", status, body)
	}
	mu.Lock()
	now = now.Add(freshFor + time.Second)
	mu.Unlock()
	if status, body := give("b"); status != http.StatusForbidden || !strings.Contains(body, "a login within the last 5 min") {
		t.Errorf("later: %d %s", status, body)
	}
	if len(f.Orders) > 0 {
		t.Errorf("obeyed: %q", f.Orders)
	}
}

// hanging answers nothing.
type hanging struct{ *apitest.Fake }

func (d hanging) Handlers() api.Handlers {
	h := d.Fake.Handlers()
	api.OpEvents.Bind(h, d.Events)
	return h
}

func (hanging) Status(ctx context.Context, _ api.StatusQuery) (*api.Status, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func (hanging) Events(ctx context.Context, _ api.EventQuery, _ func(api.Event) error) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestFiftyClustersOfWhichOneHangs(t *testing.T) {
	var all []Cluster
	for i := range 50 {
		f := apitest.New()
		f.Do(func(s *api.Status) {
			s.Cluster.Name = fmt.Sprint("site-", i)
			if i == 20 {
				s.Cluster.Protection, s.Services[0].Protection, s.Services[0].IfActiveFails = api.Degraded, api.Degraded, api.DownUntil("a")
			}
		})
		b := api.Backend(f)
		if i == 30 {
			b = hanging{f}
		}
		all = append(all, Cluster{Key: fmt.Sprint("k", i), Name: fmt.Sprint("pass-", i), Command: "hanode", As: func(string, string) api.Backend { return b }})
	}
	c := run(t, Config{Clusters: all}, "read")
	_, body := c.get(t, "/")
	rows := regexp.MustCompile(`<b>((?:site|pass)-\d+)</b>`).FindAllStringSubmatch(body, -1)
	if len(rows) != 50 || rows[0][1] != "pass-30" || rows[1][1] != "site-20" {
		t.Errorf("%d rows, the worst: %v", len(rows), rows[:min(3, len(rows))])
	}
	if _, body := c.get(t, "/c/k30/"); !strings.Contains(body, "No data from this cluster yet") {
		t.Errorf("the one that hangs: %s", body)
	}
}

func TestTheFirstScreenIsSmallAndTheLogIsBounded(t *testing.T) {
	f := troubled()
	for i := range maxEvents + 500 {
		f.Happen(fmt.Sprintf("event %d of many", i))
	}
	c := run(t, Config{Clusters: oneCluster(f)}, "operate")
	_, now := c.get(t, "/c/lab/")
	size := len(now)
	for name, b := range assets {
		if !strings.Contains(now, name) {
			t.Errorf("the page does not load %s", name)
		}
		size += len(b)
	}
	if size > 60<<10 {
		t.Errorf("the first screen has %d bytes", size)
	}
	t.Logf("the first screen has %d bytes, of which the page %d", size, len(now))
	var log string
	for end := time.Now().Add(tier.Timeout(10 * time.Second)); !strings.Contains(log, "event 10499 of many") && time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		_, log = c.get(t, "/c/lab/log")
	}
	if n := strings.Count(log, "of many"); n != logPage || !strings.Contains(log, "before=") {
		t.Errorf("%d events on a page", n)
	}
	if _, body := c.get(t, "/c/lab/log?text=event+7000+"); strings.Count(body, "event 7000 of many") != 1 {
		t.Errorf("an old one is not found: %s", body)
	}
	fd := c.feeds[0]
	fd.mu.Lock()
	defer fd.mu.Unlock()
	if n := len(fd.events); n > maxEvents+maxEvents/10 {
		t.Errorf("%d events are kept", n)
	}
}

// Otherwise the entry of the user's next action could precede it.
func TestAnActionIsLoggedBeforeItIsShownAsFinished(t *testing.T) {
	var o orders
	o.begin(t.Context())
	logged := false
	no, err := o.give(running{}, func(context.Context, api.Progress) (*result, error) { return new(result), nil }, func(r running) {
		logged = r.Done() && r.Outcome != nil && !o.find(r.No).Done()
	})
	o.wait()
	if err != nil || !logged || !o.find(no).Done() || o.find(no).Outcome == nil {
		t.Errorf("logged first: %v, action %+v, error %v", logged, o.find(no), err)
	}
}
