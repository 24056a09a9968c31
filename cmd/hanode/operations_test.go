package main

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/web"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/apitest"
	"github.com/hanode/hanode/internal/test/tier"
)

// The dummy operation consists of one entry, one handler and its command.
var opDummy = api.Define[dummyRequest, *api.Outcome](api.Operation{Name: "dummy", Route: "POST /v1/dummy", Role: api.RoleAdmin, Confirm: api.ConfirmTyped,
	Button: "Shred", Args: "{thing}", Summary: "Shreds a thing."},
	func(r dummyRequest) []string { return []string{r.Thing} })

type dummyRequest struct {
	api.Order
	Thing string `json:"thing"`
}

type dummyDaemon struct {
	*apitest.Fake
	shredded chan string
}

func (d dummyDaemon) Handlers() api.Handlers {
	h := d.Fake.Handlers()
	opDummy.BindQuiet(h, d.Dummy)
	return h
}

func (d dummyDaemon) Dummy(_ context.Context, r dummyRequest) (*api.Outcome, error) {
	if r.Plan {
		return &api.Outcome{Plan: &api.Plan{Order: "shredding of " + r.Thing, Base: 1}}, nil
	}
	d.shredded <- r.Thing + " by " + r.Who
	return &api.Outcome{Text: "shredded"}, nil
}

func dummyCmd(e *env) *cobra.Command {
	var o orderFlags
	cmd := &cobra.Command{Use: "dummy THING", RunE: cli.Run(func(ctx context.Context, args []string) error {
		return e.carryOut(ctx, order{flags: o, what: "shred " + args[0], do: send(e, opDummy, &dummyRequest{Thing: args[0]})})
	})}
	o.register(cmd, time.Minute)
	return cmd
}

// serveOnLoopback runs serve until the test ends, and returns its address.
func serveOnLoopback(t *testing.T, serve func(context.Context, net.Listener) error) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() {
		if err := serve(t.Context(), ln); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(running.Wait)
	return ln.Addr().String()
}

// connectAs returns a client that reaches b through the real router, as an operator with a role.
func connectAs(t *testing.T, b api.Backend, role string) *api.Client {
	srv, err := api.NewServer(api.Config{Backend: b})
	if err != nil {
		t.Fatal(err)
	}
	addr := serveOnLoopback(t, func(ctx context.Context, ln net.Listener) error {
		return srv.ServeMembers(ctx, ln, func(context.Context, net.Conn) (api.Caller, error) {
			return api.Caller{Operator: "alice", Role: func() string { return role }}, nil
		})
	})
	c := api.Forward("a", func(ctx context.Context) (net.Conn, error) { return new(net.Dialer).DialContext(ctx, "tcp", addr) })
	t.Cleanup(c.Close)
	return c
}

// openConsole logs in to the real console, and returns a function that sends it requests.
func openConsole(t *testing.T, b api.Backend, role string) func(method, path string, form url.Values) *httptest.ResponseRecorder {
	s, err := web.New(web.Config{Clusters: []web.Cluster{{Key: "lab", Name: "lab", Command: "hanode", As: func(string, string) api.Backend { return b }}}})
	if err != nil {
		t.Fatal(err)
	}
	addr := serveOnLoopback(t, s.Run)
	cookie := ""
	do := func(method, path string, form url.Values) *httptest.ResponseRecorder {
		r, err := http.NewRequestWithContext(t.Context(), method, "http://"+addr+path, strings.NewReader(form.Encode()))
		if err != nil {
			t.Fatal(err)
		}
		r.Close = true
		r.Header = http.Header{"Content-Type": {"application/x-www-form-urlencoded"}, "Cookie": {cookie}}
		resp, err := new(http.Transport).RoundTrip(r)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		out := &httptest.ResponseRecorder{Code: resp.StatusCode, Body: new(bytes.Buffer)}
		if _, err := io.Copy(out.Body, resp.Body); err != nil {
			t.Fatal(err)
		}
		for _, c := range resp.Cookies() {
			cookie = c.Name + "=" + c.Value
		}
		return out
	}
	_, code, _ := strings.Cut(s.Code(web.Visitor{User: "alice", Role: role}), "code=")
	do("POST", "/login", url.Values{"code": {code}})
	return do
}

func TestANewOperationNeedsOneEntryAndOneHandler(t *testing.T) {
	daemon := dummyDaemon{apitest.New(), make(chan string, 10)}
	admin, operator := connectAs(t, daemon, "admin"), connectAs(t, daemon, "operate")
	command := func(b api.Backend, terminal bool, typed string, flags ...string) result {
		w := newWorld(t)
		w.person = terminal
		var out, errOut bytes.Buffer
		e := w.env(strings.NewReader(typed+"\n"), &out, &errOut)
		e.dial = func(string) (api.Backend, func()) { return b, func() {} }
		root := commands(e)
		root.AddCommand(dummyCmd(e))
		status := cli.Execute(t.Context(), e.Env, root, append([]string{"dummy", "paper"}, flags...))
		return result{status, out.String(), errOut.String()}
	}
	console, operatorConsole := openConsole(t, admin, "admin"), openConsole(t, operator, "operate")
	submit := func(typed string) url.Values {
		return url.Values{"do": {"dummy"}, "thing": {"paper"}, "typed": {typed}}
	}
	wantRuns := func(what string, n int) {
		t.Helper()
		for range n {
			select {
			case got := <-daemon.shredded:
				if got != "paper by alice (remote)" {
					t.Errorf("%s: the handler got %q", what, got)
				}
			case <-time.After(tier.Timeout(10 * time.Second)):
				t.Fatalf("%s: the handler did not run", what)
			}
		}
		if len(daemon.shredded) > 0 {
			t.Fatalf("%s: the handler ran for %q", what, <-daemon.shredded)
		}
	}

	const needsAdmin = "requires the role admin"
	if r := command(operator, false, "", "--yes"); r.status != api.ExitRefused || !strings.Contains(r.errOut, needsAdmin) {
		t.Errorf("the router admitted an operator: %+v", r)
	}
	if r := operatorConsole("POST", "/c/lab/order", submit("paper")); r.Code != http.StatusForbidden || !strings.Contains(r.Body.String(), needsAdmin) {
		t.Errorf("the console admitted an operator: %d %s", r.Code, r.Body)
	}
	wantRuns("without the role", 0)

	defer func() { opDummy.Confirm = api.ConfirmTyped }()
	for _, c := range []struct {
		level               api.Level
		asks, script, typed bool // a terminal asks; a script runs without --yes; "yes" is not enough
	}{
		{api.ConfirmNone, false, true, false},
		{api.ConfirmPrompt, true, true, false},
		{api.ConfirmRequired, true, false, false},
		{api.ConfirmTyped, true, false, true},
	} {
		opDummy.Confirm = c.level
		runs := func(what string, ran, want bool) {
			t.Helper()
			if ran != want {
				t.Fatalf("level %v, %s: accepted is %v", c.level, what, ran)
			}
			wantRuns(what, map[bool]int{true: 1}[want])
		}
		runs("script", command(admin, false, "").status == 0, c.script)
		runs("script with --yes", command(admin, false, "", "--yes").status == 0, true)
		runs("terminal, answer no", command(admin, true, "no").status == 0, !c.asks)
		runs("terminal, answer yes", command(admin, true, "yes").status == 0, !c.typed)
		runs("console, answer yes", console("POST", "/c/lab/order", submit("yes")).Code == http.StatusSeeOther, !c.typed)

		dialog := console("GET", "/c/lab/order?do=dummy&thing=paper", nil).Body.String()
		for text, want := range map[string]bool{"shredding of paper": true, "hanode dummy paper": true, `data-confirm="` + c.level.String(): true,
			"main loses": !c.script, `data-want="paper"`: c.typed} {
			if strings.Contains(dialog, text) != want {
				t.Errorf("level %v: the dialog contains %q: %v", c.level, text, !want)
			}
		}
		if c.typed {
			runs("terminal, name typed", command(admin, true, "paper").status == 0, true)
			runs("console, name typed", console("POST", "/c/lab/order", submit("paper")).Code == http.StatusSeeOther, true)
		}
	}
}

// These commands used to ask only for yes or no, while the console asked for the name.
func TestTheTerminalAsksForTheSameNameAsTheConsole(t *testing.T) {
	for line, phrase := range map[string]string{
		"member remove b": "b", "upgrade finish": "upgrade finish", "site remove lyon": "lyon",
		"volume replace db/data --node b": "db", "volume divergent discard db/data S1": "db",
	} {
		for typed, want := range map[string]int{"yes": api.ExitRefused, phrase: api.ExitDone} {
			w := newWorld(t)
			w.person, w.in = true, typed+"\n"
			if r := w.run(strings.Fields(line)...); r.status != want {
				t.Errorf("%s, typed %q: %+v", line, typed, r)
			}
		}
	}
}
