package web

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/apitest"
	"github.com/hanode/hanode/internal/test/browser"
	"github.com/hanode/hanode/internal/test/tier"
)

// replay is a cluster as it answered at one moment of docs/troubleshooting/reading-status.md; see the lab's test of that document.
type replay struct {
	*apitest.Fake
	status  *api.Status
	explain *api.Explanation
	events  []api.Event
}

func (r *replay) Handlers() api.Handlers {
	h := r.Fake.Handlers()
	api.OpExplain.BindQuiet(h, r.Explain)
	api.OpEvents.Bind(h, r.Events)
	api.OpDecisions.BindQuiet(h, r.Decisions)
	return h
}

func readReplay(t testing.TB, name string) *replay {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("testdata", "screens", name+".json"))
	if err != nil {
		t.Fatal(err)
	}
	r := &replay{Fake: apitest.New()}
	if err := json.Unmarshal(b, &struct {
		Status  **api.Status
		Explain **api.Explanation
		Events  *[]api.Event
	}{&r.status, &r.explain, &r.events}); err != nil {
		t.Fatal(err)
	}
	var machine []api.Alarm // what the lab's machine was to blame for
	for _, a := range r.status.Alarms {
		if !strings.Contains("profile-not-kept slow-log disk-space clock late unwell", a.Code) {
			machine = append(machine, a)
		}
	}
	r.status.Alarms = machine
	return r
}

func (r *replay) Status(ctx context.Context, q api.StatusQuery) (*api.Status, error) {
	if r.status == nil {
		return r.Fake.Status(ctx, q)
	}
	return r.status, nil
}
func (r *replay) Explain(context.Context, string) (*api.Explanation, error) { return r.explain, nil }
func (r *replay) Decisions(context.Context, int) ([]api.Decision, error) {
	return []api.Decision{*r.explain.Decision}, nil
}
func (r *replay) Events(ctx context.Context, _ api.EventQuery, yield func(api.Event) error) error {
	for _, e := range r.events {
		if err := yield(e); err != nil {
			return err
		}
	}
	<-ctx.Done()
	return ctx.Err()
}

// console runs a Server on loopback until the test ends, for a visitor who is logged in.
type console struct {
	*Server
	url    string
	cookie string
}

func oneCluster(b api.Backend) []Cluster {
	return []Cluster{{Key: "lab", Name: "lab", As: func(string, string) api.Backend { return b }, Command: "hanode"}}
}

func run(t *testing.T, cfg Config, role string) *console {
	t.Helper()
	if cfg.Zone == nil {
		cfg.Zone = time.UTC
	}
	cfg.Version = "1.0.3"
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx, ln) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	c := &console{Server: s, url: "http://" + ln.Addr().String()}
	_, code, _ := strings.Cut(s.Code(Visitor{User: "alice", Role: role, How: "Logged in from a shell on a"}), "code=")
	c.cookie = s.sessions.enter(code)
	for end := time.Now().Add(tier.Timeout(5 * time.Second)); ; time.Sleep(5 * time.Millisecond) {
		ready := true
		for _, f := range s.feeds {
			at := f.glance()
			ready = ready && (at.Status != nil || at.Failed != nil)
		}
		if ready || time.Now().After(end) {
			return c
		}
	}
}

// request makes one of the visitor.
func (c *console) request(t *testing.T, method, path, body string) *http.Request {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, c.url+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	if method == http.MethodPost {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	r.AddCookie(&http.Cookie{Name: cookieName, Value: c.cookie})
	return r
}

// login puts the visitor's session into a browser.
func (c *console) login(p *browser.Tab) {
	p.Helper()
	p.Do("Network.setCookie", browser.Object{"name": cookieName, "value": c.cookie, "url": c.url, "path": "/", "secure": true, "httpOnly": true})
	// After a stall of 2.5 s, the page would show a banner, which moves or hides what a test is about to click.
	p.Do("Page.addScriptToEvaluateOnNewDocument", browser.Object{"source": "Date.now = () => 0"})
}
