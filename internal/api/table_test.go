package api

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestEveryEntryIsComplete(t *testing.T) {
	seen := map[string]bool{}
	for _, op := range table {
		if op.Role != RoleMember && !slices.Contains(RemoteRoles, string(op.Role)) {
			t.Errorf("%s has no role", op.Route)
		}
		if op.Name == "" || op.Summary == "" || seen[op.Name] || seen[op.Route] {
			t.Errorf("%s needs a unique name and route, a handler and a summary", op.Route)
		}
		seen[op.Name], seen[op.Route] = true, true
		if op.Method() != http.MethodPost && (op.Method() != http.MethodGet || op.Confirm != ConfirmNone || op.Strict || len(op.Actions) > 1) {
			t.Errorf("%s: an operation that changes something must use POST", op.Route)
		}
		if op.Button != "" && op.Response != reflect.TypeFor[*Outcome]() {
			t.Errorf("%s has a button, so it must return an Outcome", op.Route)
		}
		request := reflect.New(op.Request).Elem()
		for key, f := range op.parameters(request) {
			if !f.IsValid() {
				t.Errorf("%s: the request has no field %s", op.Route, key)
			}
		}
		if fields(request)["plan"].IsValid() && !op.NoPlan && op.Response != reflect.TypeFor[*Outcome]() && op.Response != reflect.TypeFor[*VolumeAnswer]() {
			t.Errorf("%s cannot return a plan, so it needs NoPlan", op.Route)
		}
		for key := range op.Raise {
			if !fields(request)[key].IsValid() {
				t.Errorf("%s: the request has no field %s", op.Route, key)
			}
		}
	}
}

func TestADryRunNeverReachesAHandlerWithoutAPlan(t *testing.T) {
	for _, op := range []*Operation{OpTokenCreate.Operation, OpOperatorCreate.Operation, OpSiteInvite.Operation, OpSiteJoin.Operation} {
		_, err := op.Invoke(t.Context(), new(recorder), op.NewRequest(Order{Plan: true}, func(string) string { return "x" }), nil)
		if err == nil || AsError(err).Code != CodeUsage {
			t.Errorf("%s with plan: %v", op.Name, err)
		}
	}
}

// recorder is a daemon that notes which of its handlers ran.
type recorder struct {
	Backend
	ran       []any
	forgotten Op[None, *Outcome]
}

func (b *recorder) Handlers() Handlers {
	h := Handlers{}
	b.forgotten.BindQuiet(h, NoRequest(b.Forgotten))
	OpAlarms.BindQuiet(h, NoRequest(b.Alarms))
	OpVolumeStatus.BindQuiet(h, b.Volume)
	OpVolume.BindQuiet(h, b.Volume)
	return h
}

func (b *recorder) Forgotten(context.Context) (*Outcome, error) {
	b.ran = append(b.ran, "forgotten")
	return &Outcome{}, nil
}

func (b *recorder) Volume(_ context.Context, r VolumeRequest) (*VolumeAnswer, error) {
	b.ran = append(b.ran, r)
	return &VolumeAnswer{}, nil
}

func (b *recorder) Alarms(context.Context) ([]Alarm, error) { return nil, nil }

// request sends one request through the real router, as the given caller.
func request(t *testing.T, cfg Config, p peer, route, body string) (int, string) {
	t.Helper()
	s, err := NewServer(cfg)
	if err != nil {
		t.Fatal(err)
	}
	method, target, _ := strings.Cut(route, " ")
	r := httptest.NewRequestWithContext(context.WithValue(t.Context(), peerKey{}, p), method, target, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/json")
	w := httptest.NewRecorder()
	s.mux.ServeHTTP(withDeadlines{w}, r)
	return w.Code, w.Body.String()
}

type withDeadlines struct{ *httptest.ResponseRecorder }

func (withDeadlines) SetReadDeadline(time.Time) error { return nil }

var callers = map[Role]peer{RoleRead: {who: "ann"}, RoleOperate: {who: "ann", role: mayOperate}, RoleAdmin: {who: "root", role: mayAll}, RoleMember: {member: "b"}}

func TestTheRouterRefusesAnEntryWithoutARole(t *testing.T) {
	defer func(before []*Operation) { table = before }(Operations())
	b := &recorder{forgotten: Define[None, *Outcome](Operation{Name: "forgotten", Route: "GET /v1/forgotten"})}
	for role, p := range callers {
		if status, body := request(t, Config{Backend: b}, p, "GET /v1/forgotten", ""); status != http.StatusForbidden || !strings.Contains(body, "no role") || b.ran != nil {
			t.Errorf("as %s: %d %s", role, status, body)
		}
	}
}

// releasedRoutes lists the routes of release 34251dde by the role that they required.
var releasedRoutes = map[Role]string{
	RoleRead: `GET:version GET:status GET:explain GET:alarms GET:decisions GET:leader GET:members GET:spec GET:spec/log GET:debug/bundle GET:checks
		GET:upgrade GET:cert GET:operators GET:sites GET:sites/arbiter GET:volume POST:events POST:wait`,
	RoleOperate: `POST:spec/apply POST:switchover POST:failover POST:failback POST:service POST:pause POST:resume POST:alarms/ack POST:members/set
		POST:members/drain POST:members/undrain POST:leader/transfer POST:checks/order POST:alerts/test POST:approve POST:sites/switchover
		POST:sites/failback POST:volume`,
	RoleAdmin: `POST:force POST:recover POST:token POST:members/replace POST:members/remove POST:leave GET:backup POST:keys/rotate POST:upgrade/finish
		POST:cert/renew POST:operators/create POST:operators/remove POST:sites/invite POST:sites/join POST:sites/remove POST:sites/failover
		POST:sites/claim POST:sites/arbiter/join POST:sites/arbiter/remove`,
	RoleMember: `POST:members/validate`,
}

func TestReleasedRoutesKeepTheirRoles(t *testing.T) {
	ascending := []Role{RoleRead, RoleOperate, RoleAdmin, RoleMember}
	for need, role := range ascending {
		for _, short := range strings.Fields(releasedRoutes[role]) {
			route := strings.Replace(short, ":", " /v1/", 1)
			if !slices.ContainsFunc(table, func(op *Operation) bool { return op.Route == route }) {
				t.Errorf("%s is missing", route)
			}
			for has, caller := range ascending {
				status, body := request(t, Config{Backend: noHandlers{}}, callers[caller], route, "{}")
				if denied := status == http.StatusForbidden; denied != (has < need) {
					t.Errorf("%s as %s: %d %s", route, caller, status, body)
				}
			}
		}
	}
}

type noHandlers struct{}

func (noHandlers) Version(context.Context) (*Version, error)            { return &Version{}, nil }
func (noHandlers) Status(context.Context, StatusQuery) (*Status, error) { return &Status{}, nil }

func TestApplyNeedsAdminCoversTheReleasedOperations(t *testing.T) {
	restricted := func(route, body string) bool {
		_, got := request(t, Config{Backend: noHandlers{}, Strict: func() bool { return true }}, callers[RoleOperate], route, body)
		return strings.Contains(got, "apply_needs_admin")
	}
	if !restricted(OpApply.Route, `{}`) || restricted(OpApply.Route, `{"plan":true}`) || restricted(OpSwitchover.Route, `{}`) {
		t.Error("apply is restricted, but its plan and other operations are not")
	}
	want := []string{VolumeResync, VolumeReplace, VolumeAdopt, VolumeRelease, VolumeRestore, VolumeDiscard, VolumeMerge}
	for _, a := range OpVolume.Actions {
		if got := restricted(OpVolume.Route, `{"action":"`+a.Name+`"}`); got != slices.Contains(want, a.Name) {
			t.Errorf("volume %s: restricted is %v", a.Name, got)
		}
	}
}

func TestAGetReadsOnlyItsListedParameters(t *testing.T) {
	b := &recorder{}
	request(t, Config{Backend: b}, callers[RoleRead], "GET /v1/volume?service=db&volume=data&action=replace&node=b", "")
	if want := []any{VolumeRequest{Action: VolumeStatus, Service: "db", Volume: "data"}}; !reflect.DeepEqual(b.ran, want) {
		t.Errorf("the handler got %+v", b.ran)
	}
	if _, body := request(t, Config{Backend: b}, callers[RoleRead], OpAlarms.Route, ""); body != "[]\n" {
		t.Errorf("an empty list is %q", body)
	}
	for got, want := range map[string]string{
		OpStatus.url(StatusQuery{}): "/v1/status", OpExplain.url("a b"): "/v1/explain?target=a+b", OpSpec.url(uint64(3)): "/v1/spec?version=3",
		OpSiteStatus.url(SiteQuery{Local: true, Replica: "db"}): "/v1/sites?local=true&replica=db",
	} {
		if got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}

// Released scripts pass --yes for exactly these requests.
func TestScriptsNeedYesForTheSameRequestsAsReleased(t *testing.T) {
	want := []string{"apply remove", "force", "leave", "member remove", "member replace", "recover", "service restart", "service stop",
		"site arbiter remove", "site claim", "site failback accept_loss", "site failover", "site remove", "site switchover accept_loss", "upgrade finish",
		"volume adopt", "volume disconnect", "volume divergent-discard", "volume divergent-merge", "volume release", "volume replace"}
	var got []string
	check := func(op *Operation, variant string, request any) {
		if op.Confirmation(request).Level >= ConfirmRequired {
			got = append(got, strings.TrimSpace(op.Name+" "+variant))
		}
	}
	for _, op := range table {
		check(op, "", reflect.Zero(op.Request).Interface())
		for _, a := range op.Actions {
			check(op, a.Name, op.NewRequest(Order{}, func(key string) string { return map[string]string{"action": a.Name}[key] }))
		}
	}
	check(OpApply.Operation, "remove", ApplyRequest{Remove: []string{"db"}})
	check(OpApply.Operation, "with an empty list", ApplyRequest{Remove: []string{}})
	check(OpSiteSwitchover.Operation, "accept_loss", SiteMoveRequest{AcceptLoss: true})
	check(OpSiteFailback.Operation, "accept_loss", SiteMoveRequest{AcceptLoss: true})
	released := func(name string) bool { // an operation that was added later may need --yes too
		return slices.ContainsFunc(table, func(op *Operation) bool {
			return strings.HasPrefix(name+" ", op.Name+" ") && slices.Contains(strings.Fields(releasedRoutes[op.Role]), strings.Replace(op.Route, " /v1/", ":", 1))
		})
	}
	got = slices.DeleteFunc(got, func(name string) bool { return !released(name) })
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
	if c := OpVolume.Confirmation(VolumeRequest{Order: Order{Discard: []string{"db"}}, Action: VolumeResync}); c.Level != ConfirmRequired {
		t.Errorf("resync with discard: %v", c.Level)
	}
}

func TestVolumeStatusFallsBackByErrorCode(t *testing.T) {
	notFound := &Error{Code: CodeNotFound, What: "any text"}
	for name, c := range map[string]struct {
		post func(http.ResponseWriter)
		want Code
	}{
		"an older daemon has only POST":        {func(w http.ResponseWriter) { _, _ = w.Write([]byte(`{"result":{"service":"db"}}`)) }, ""},
		"a reader asks for an unknown service": {func(w http.ResponseWriter) { refuse(w, Denied("read-only", "")) }, CodeNotFound},
	} {
		daemon := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet {
				refuse(w, notFound)
				return
			}
			c.post(w)
		}))
		client := Forward("b", func(ctx context.Context) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", daemon.Listener.Addr().String())
		})
		a, err := CallVolume(t.Context(), client, VolumeRequest{Action: VolumeStatus, Service: "db"}, nil)
		if c.want == "" && (err != nil || a.Service != "db") || c.want != "" && !hasCode(err, c.want) {
			t.Errorf("%s: %+v, %v", name, a, err)
		}
		client.Close()
		daemon.Close()
	}
}
