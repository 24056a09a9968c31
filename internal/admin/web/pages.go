package web

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/admin/action"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
)

// pagesOf are all pages, by method and path. A GET changes nothing: a test walks through them.
func (s *Server) pagesOf() map[string]http.HandlerFunc {
	return map[string]http.HandlerFunc{
		"GET /{$}":                        s.first,
		"GET /clusters":                   s.clusters,
		"GET /rehearsal":                  s.rehearsal,
		"POST /rehearsal":                 s.rehearsal,
		"GET /c/{cluster}/sites":          s.sites,
		"GET /c/{cluster}/decisions":      s.decisionList,
		"GET /me":                         s.me,
		"GET /c/{cluster}/{$}":            s.overview,
		"GET /c/{cluster}/service/{name}": s.service,
		"GET /c/{cluster}/decision/{id}":  s.decision,
		"GET /c/{cluster}/log":            s.log,
		"GET /c/{cluster}/alarms":         s.alarms,
		"GET /c/{cluster}/members":        s.members,
		"GET /c/{cluster}/data":           s.data,
		"GET /c/{cluster}/verify":         s.verify,
		"POST /c/{cluster}/verify":        s.verify,
		"GET /c/{cluster}/spec":           s.spec,
		"GET /c/{cluster}/spec/edit":      s.editSpec,
		"POST /c/{cluster}/spec/check":    s.checkSpec,
		"POST /c/{cluster}/spec/plan":     s.planSpec,
		"GET /c/{cluster}/order":          s.askOrder,
		"POST /c/{cluster}/order":         s.giveOrder,
		"GET /c/{cluster}/order/{no}":     s.order,

		"GET /c/{cluster}/service/{name}/recovery":      s.recovery,
		"GET /c/{cluster}/service/{name}/recovery/{id}": s.jobReport,
		"GET /c/{cluster}/service/{name}/output":        s.output,

		"GET /incidents/{id}":                 s.findIncident,
		"GET /c/{cluster}/incidents":          s.incidentList,
		"GET /c/{cluster}/incidents/{id}":     s.incident,
		"GET /c/{cluster}/bulk/plan":          s.planBulk,
		"POST /c/{cluster}/bulk/plan":         s.planBulk,
		"POST /c/{cluster}/bulk":              s.runBulk,
		"POST /c/{cluster}/order/{no}/cancel": s.haltBulk,
	}
}

func (s *Server) routes() {
	s.pages = http.NewServeMux()
	for pattern, page := range s.pagesOf() {
		s.pages.HandleFunc(pattern, page)
	}
	s.pages.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) { s.missing(w, r, "This page does not exist.") })
}

func (s *Server) first(w http.ResponseWriter, r *http.Request) {
	if len(s.feeds) == 1 {
		http.Redirect(w, r, s.root(r)+"/c/"+url.PathEscape(s.feeds[0].Key)+"/", http.StatusSeeOther)
		return
	}
	s.clusters(w, r)
}

// clusterLine is a cluster among many.
type clusterLine struct {
	Key, Name         string
	Head              ui.Head
	Age               string
	Old               bool
	Why               string // it does not answer
	Headline          ui.Word
	Alarms, Incidents badgeCount
	rank              int
}

func (s *Server) clusters(w http.ResponseWriter, r *http.Request) {
	v := s.frame(r, "clusters")
	v.Title = "Clusters"
	var all []clusterLine
	for _, f := range s.feeds {
		all = append(all, f.seenBy(s.roleOf(v.Visitor, f)).line())
	}
	slices.SortStableFunc(all, func(a, b clusterLine) int { return cmp.Compare(b.rank, a.rank) })
	s.show(w, http.StatusOK, v, "clusters", all)
}

func (f *feed) line() clusterLine {
	at := f.glance()
	l := clusterLine{Key: f.Key, Name: f.Name, Age: ui.Age(at.Age), Old: at.Old}
	if at.Failed != nil {
		l.Why = strings.TrimSuffix(at.Failed.What+": "+at.Failed.Why, ": ")
	}
	if at.Status == nil {
		l.rank = 3
		return l
	}
	l.Name, l.Head = at.Status.Cluster.Name, ui.HeadOf(at.Status)
	h := incident.Headline(at.Status)
	l.Headline = ui.Word{Text: h.Line(), Tone: levelTone(h.Level)}
	l.Incidents, l.Alarms = openProblems(at.Status)
	protection := slices.Index([]string{api.Protected, api.Degraded, api.Down}, at.Status.Cluster.Protection)
	if l.rank = max(protection, ui.ToneRank(l.Headline.Tone)-1); l.Old {
		l.rank = 3
	}
	return l
}

func (s *Server) me(w http.ResponseWriter, r *http.Request) {
	v := s.frame(r, "me")
	v.Title = "Account"
	type right struct{ Key, Name, User, Role string }
	var rights []right
	for _, f := range s.feeds {
		rights = append(rights, right{f.Key, f.Name, cmp.Or(f.User, v.Visitor.User), s.roleOf(v.Visitor, f)})
	}
	var logins []string
	for _, l := range s.sessions.ofUser(v.Visitor.User) {
		logins = append(logins, v.opts.Clock(l.Began))
	}
	s.show(w, http.StatusOK, v, "me", struct {
		Rights   []right
		Until    string
		ReadOnly bool
		Logins   []string
	}{rights, v.opts.Clock(v.Visitor.Began.Add(sessionFor)), s.cfg.ReadOnly, logins})
}

// roleOf is what the visitor may do on a cluster. The daemon judges each request anew.
func (s *Server) roleOf(v *session, f *feed) string {
	switch {
	case s.cfg.ReadOnly:
		return "read"
	case f.Role != "":
		return lesserRole(f.Role, v.Role)
	}
	return v.Role
}

// logPage is how many events a page of the log has.
const logPage = 200

func (s *Server) log(w http.ResponseWriter, r *http.Request) {
	v := s.view(w, r, "log")
	if v == nil {
		return
	}
	q := r.URL.Query()
	service, severity, text := q.Get("service"), q.Get("severity"), strings.ToLower(q.Get("text"))
	before := number(q.Get("before"))
	type line struct {
		Day, Clock, Object, Decision string
		Text                         []phrase
		Severity                     ui.Word
	}
	events, more := v.feed.newest(logPage, func(e *api.Event) bool {
		return (before == 0 || e.Seq < before) && (service == "" || e.Service == service || e.Node == service) && (severity == "" || e.Severity == severity || severity == "warn" && e.Severity == "crit") &&
			(text == "" || strings.Contains(strings.ToLower(e.Text+" "+e.Who+" "+e.Decision), text))
	})
	var lines []line
	day := ""
	for i := range events {
		e := &events[i]
		object, what := ui.EventWords(e)
		l := line{Clock: e.At.In(s.cfg.Zone).Format("15:04:05"), Object: object, Text: v.Phrases(what), Decision: e.Decision, Severity: ui.Severity(e.Severity)}
		if d := e.At.In(s.cfg.Zone).Format("Monday, 2 January 2006 (MST)"); d != day {
			l.Day, day = d, d
		}
		lines = append(lines, l)
	}
	older := ""
	if more {
		q.Set("before", decimal(events[len(events)-1].Seq))
		older = "?" + q.Encode()
	}
	v.Title, v.Facts = "Log · "+v.Name, api.List[api.Event](events)
	s.show(w, http.StatusOK, v, "log", struct {
		Lines                   []line
		Service, Severity, Text string
		Older                   string
		Filtered                bool
	}{lines, service, severity, q.Get("text"), older, service+severity+text != "" || before != 0})
}

func (s *Server) decisionList(w http.ResponseWriter, r *http.Request) {
	v := s.view(w, r, "log")
	if v == nil {
		return
	}
	v.Title, v.Facts = "Decisions · "+v.Name, api.List[api.Decision](v.decisions())
	only := r.URL.Query().Get("only")
	s.show(w, http.StatusOK, v, "decision-list", struct {
		Only  string
		Lines []decisionLine
	}{only, v.decisionLines(maxEvents, func(d *api.Decision) bool {
		return (only != "moves" || isMove(d)) && (only != "orders" || d.OrderedBy != "policy")
	})})
}

// slowly is for what seldom changes.
const slowly = 10 * time.Second

type memberView struct {
	api.Member
	Words   ui.MemberCells
	Cert    string
	Buttons []button
	IsSelf  bool
}

func (v *view) memberViews() (out []memberView) {
	st := v.Sight.Status
	if st == nil {
		return nil
	}
	for i := range st.Members {
		m := &st.Members[i]
		one := memberView{Member: *m, Words: ui.MemberWords(st, m), IsSelf: m.Name == st.Node}
		for _, name := range action.ForMember(st, m) {
			if st.Cluster.Quorum {
				one.Buttons = append(one.Buttons, v.button(name, "member", m.Name))
			}
		}
		out = append(out, one)
	}
	return out
}

func (s *Server) members(w http.ResponseWriter, r *http.Request) {
	v := s.view(w, r, "members")
	if v == nil {
		return
	}
	v.Title = "Members · " + v.Name
	members := v.memberViews()
	certs, _ := ask(r.Context(), v.feed, "certificates", seldom, func(ctx context.Context, b api.Backend) (*api.CertStatus, error) {
		return api.OpCertStatus.Get(ctx, b, api.None{})
	}) // left out where it is not told
	if certs != nil {
		for i := range members {
			for _, c := range certs.Members {
				if c.Member == members[i].Name {
					members[i].Cert = c.State + ", expires " + c.Until.In(s.cfg.Zone).Format(time.DateOnly)
				}
			}
		}
	}
	upgrade, _ := ask(r.Context(), v.feed, "upgrade", seldom, func(ctx context.Context, b api.Backend) (*api.UpgradeStatus, error) {
		return api.OpUpgradeStatus.Get(ctx, b, api.None{})
	})
	s.show(w, http.StatusOK, v, "members", struct {
		Members []memberView
		Upgrade *api.UpgradeStatus
		Plots   *plotGroup
	}{members, upgrade, v.plots("", roundTrip)})
}
