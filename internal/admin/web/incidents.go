package web

import (
	"context"
	"fmt"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
)

// incidentEvery is how often an open page asks for incidents again.
const incidentEvery = 2 * time.Second

type incidentView struct {
	*api.Incident
	Href     string
	Word     ui.Word // ongoing or ended
	Period   string
	Outage   string // the longest; "": no service was affected
	Remedies [][]phrase
	Ack      button
}

func (v *view) incidentView(in *api.Incident) incidentView {
	out := incidentView{Incident: in, Href: v.Path("incidents", in.ID), Word: ui.Word{Text: "ongoing", Tone: ui.Severity(in.Severity).Tone}, Period: "since " + v.Clock(in.Began)}
	if !in.Active() {
		out.Word, out.Period = ui.Word{Text: "ended"}, v.Clock(in.Began)+", lasted "+ui.Span(in.Ended.Sub(in.Began.Time).Round(time.Second))
	}
	if in.Affected > 0 {
		out.Outage = incident.LongestOutage(in)
	}
	for _, text := range in.Actions {
		out.Remedies = append(out.Remedies, v.Phrases(text))
	}
	if in.AckedBy == "" && !v.lacksQuorum() {
		out.Ack = v.button("incident-ack", "incident", in.ID)
	}
	return out
}

// incidentViews returns the newest n incidents, of one service or of all.
func (v *view) incidentViews(service string, n int) (out []incidentView, _ error) {
	all, err := ask(v.request.Context(), v.feed, "incidents "+service, slowly/2, func(ctx context.Context, b api.Backend) ([]api.Incident, error) {
		return api.OpIncidents.Get(ctx, b, api.IncidentQuery{Service: service})
	})
	for i := range all[:min(n, len(all))] {
		out = append(out, v.incidentView(&all[i]))
	}
	return out, err
}

func (s *Server) incidentList(w http.ResponseWriter, r *http.Request) {
	v := s.view(w, r, "incidents")
	if v == nil {
		return
	}
	all, err := v.incidentViews("", maxEvents)
	var facts api.List[*api.Incident]
	for _, in := range all {
		facts = append(facts, in.Incident)
	}
	v.Title, v.Facts = "Incidents · "+v.Name, facts
	s.show(w, http.StatusOK, v, "incidents", struct {
		All    []incidentView
		Failed *api.Error
	}{all, api.AsError(err)})
}

func (f *feed) incident(ctx context.Context, id string) (*api.Incident, error) {
	return ask(ctx, f, "incident "+id, incidentEvery, func(ctx context.Context, b api.Backend) (*api.Incident, error) {
		return api.OpIncident.Get(ctx, b, id)
	})
}

// findIncident is where the link in an alert leads. It redirects to the page of the cluster that has the incident.
func (s *Server) findIncident(w http.ResponseWriter, r *http.Request) {
	id, name := r.PathValue("id"), r.URL.Query().Get("cluster")
	feeds := slices.DeleteFunc(slices.Clone(s.feeds), func(f *feed) bool { return f.line().Name != name })
	if len(feeds) == 0 {
		feeds = s.feeds
	}
	for _, f := range feeds {
		if len(feeds) > 1 {
			f.lookAfresh(r.Context())
			if _, err := f.incident(r.Context(), id); err != nil {
				continue
			}
		}
		http.Redirect(w, r, s.root(r)+"/c/"+url.PathEscape(f.Key)+"/incidents/"+url.PathEscape(id), http.StatusSeeOther)
		return
	}
	s.missing(w, r, fmt.Sprintf("None of the reachable clusters has an incident %.40s.", id))
}

type incidentPage struct {
	incidentView
	Lines   []incidentLine
	More    int // services that are not shown
	ShowAll string
	Folded  []alarmView
	Failed  *api.Error
}

type incidentLine struct {
	api.IncidentService
	Word   ui.Word
	Outage string
}

func (s *Server) incident(w http.ResponseWriter, r *http.Request) {
	v := s.view(w, r, "incidents")
	if v == nil {
		return
	}
	in, err := v.feed.incident(r.Context(), r.PathValue("id"))
	if err != nil {
		status, failed := http.StatusServiceUnavailable, api.AsError(err)
		if failed.Code == api.CodeNotFound {
			status = http.StatusNotFound
		}
		v.Title, v.Facts = "Incident · "+v.Name, nil
		s.show(w, status, v, "incident", incidentPage{Failed: failed}) // the page is live, and fills in when the cluster responds
		return
	}
	if r.URL.Query().Get("format") == "md" {
		w.Header().Set("Content-Type", "text/markdown; charset=utf-8")
		w.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": in.ID + ".md"}))
		deliver(w, r, http.StatusOK, []byte(incident.Markdown(v.Name, in)))
		return
	}
	v.Title, v.Facts = in.Title+" · "+v.Name, in
	p := incidentPage{incidentView: v.incidentView(in), Folded: v.alarmsOf(in), ShowAll: v.With("rows", "all")}
	for _, sv := range in.Services {
		line := incidentLine{IncidentService: sv, Word: clientsWord(sv.Clients), Outage: incident.Outage(sv)}
		if v.Sight.Old && in.Active() {
			line.Word = clientsWord(api.ClientsUnknown)
		}
		p.Lines = append(p.Lines, line)
	}
	slices.SortStableFunc(p.Lines, func(a, b incidentLine) int { return ui.ToneRank(b.Word.Tone) - ui.ToneRank(a.Word.Tone) })
	if len(p.Lines) > tableRows && r.URL.Query().Get("rows") != "all" {
		p.Lines, p.More = p.Lines[:tableRows], len(p.Lines)-tableRows
	}
	s.show(w, http.StatusOK, v, "incident", p)
}

func clientsWord(c api.Clients) ui.Word {
	switch c {
	case api.ClientsServed:
		return ui.Word{Text: "serving", Tone: "good"}
	case api.ClientsDown:
		return ui.Word{Text: "down", Tone: "bad"}
	case api.ClientsNone:
		return ui.Word{Text: "stopped"}
	}
	return ui.Word{Text: "unknown", Tone: "warn"}
}
