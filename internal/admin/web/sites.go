package web

import (
	"context"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/hanode/hanode/internal/admin/action"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
)

func hasSites(st *api.Status) bool {
	return slices.ContainsFunc(st.Services, func(sv api.Service) bool { return sv.Site != "" })
}

// sites is what the cluster knows of other sites. Each answer goes into the history.
func (f *feed) sites(ctx context.Context) (*api.SiteStatus, error) {
	return ask(ctx, f, "sites", oldAfter, func(ctx context.Context, b api.Backend) (*api.SiteStatus, error) {
		st, err := api.OpSiteStatus.Get(ctx, b, api.SiteQuery{})
		if err == nil {
			f.history.recordSites(time.Now(), st)
		}
		return st, err
	})
}

// siteService is a service with its two sites.
type siteService struct {
	api.SiteService
	Lost    bool    // the site that holds it is not heard
	Now     ui.Word // the present state, which the page shows before the forecast
	If      string
	Fate    ui.Word    // if the site that holds it is lost
	Sites   [2]siteBox // the holder first
	Link    ui.Word
	Buttons []button
	Move    *decisionLine // its last one between sites
	Picture *picture
	Plots   *plotGroup
}

type siteBox struct {
	Name  string
	Here  bool
	State ui.Word
	Nodes []place
}

func (v *view) siteService(st *api.SiteStatus, sv api.SiteService) siteService {
	out := siteService{SiteService: sv, Fate: ui.Word{Text: ui.Clean(sv.IfLost), Tone: "warn"}, Link: ui.Word{Text: "lag unknown", Tone: "warn"}}
	out.Sites = [2]siteBox{{Name: sv.Holder, State: ui.Word{Text: "owns " + sv.Name, Tone: "good"}}, {Name: sv.Other, State: ui.Word{Text: "has a replica"}}}
	if sv.State != api.SiteHere && sv.State != api.SiteAway {
		out.Sites[0].State = ui.Word{Text: sv.State, Tone: "warn"}
	}
	out.Notes = slices.Concat(sv.Notes, ui.SiteFindings(&sv))
	if sv.Serving.Inconclusive() {
		out.Sites[0].State = ui.Word{Text: "may not be running " + sv.Name, Tone: "bad"}
	} else if sv.Unheld || sv.Serving != nil && sv.Serving.Protection == api.Down {
		out.Sites[0].State = ui.Word{Text: "is not running " + sv.Name, Tone: "bad"}
	}
	if sv.LossMs >= 0 {
		out.Link.Text = ui.Span((sv.LossMs - sv.ImageCacheMs).D()) + " behind"
	}
	if sv.NoVolumes {
		out.Link.Text, out.Sites[1].State.Text = "no volumes", "is the standby site"
	}
	if sv.LosesMemory {
		out.Link.Text += ", memory not replicated"
	}
	if sv.Group != "" {
		out.Notes = append(out.Notes, "This service is in a group: "+ui.SiteGroupText(&sv)+". A site operation applies to all of it.")
	}
	for _, c := range st.Copies {
		if c.Service != sv.Name {
			continue
		}
		if c.Held {
			c.State = ui.ReplicaHeld
		}
		at := place{c.Node, ui.ReplicaState(c.State), toneOf(c.State)}
		if c.NoVolumes && c.Unable == "" {
			at = place{c.Node, "ready", "good"}
		}
		out.Sites[1].Nodes = append(out.Sites[1].Nodes, at)
		if text := ui.ResyncText(&c); text != "" {
			out.Notes = append(out.Notes, c.Node+": "+text)
		}
		if c.State == "follows" && c.Unable == "" && len(sv.Differences) == 0 && sv.LossMs >= 0 && (c.MaxLagMs <= 0 || sv.LossMs-sv.ImageCacheMs <= c.MaxLagMs) {
			out.Link.Tone = "good"
		}
	}
	heard := true
	for i := range out.Sites {
		b := &out.Sites[i]
		b.Here = b.Name == st.Site
		if !b.Here && !slices.ContainsFunc(st.Links, func(l api.SiteLink) bool { return l.Site == b.Name && l.State == "connected" }) {
			heard, b.State, out.Link.Tone = false, ui.Word{Text: "unreachable", Tone: "bad"}, "bad"
		}
	}
	if sv.Active != "" && (heard || out.Sites[0].Here) {
		out.Sites[0].Nodes = []place{v.activeAtSite(&sv)}
	}
	if out.If, out.Lost = "If "+sv.Holder+" fails", !heard && !out.Sites[0].Here; out.Lost {
		out.If = sv.Holder + " owns " + sv.Name + " and is unreachable. If it has failed"
	}
	switch status := v.Sight.Status; {
	case out.Lost:
		out.Now = ui.Word{Text: "It is unknown whether " + sv.Name + " is serving clients.", Tone: "bad"}
	case status != nil && status.Service(sv.Name) != nil && !v.Sight.Old:
		out.Now = serviceHeadline(status, status.Service(sv.Name))
	default:
		out.Now = ui.Word{Text: sv.Name}
	}
	switch {
	case v.Sight.Old:
		out.Fate = ui.Word{Text: "unknown"}
	case !heard || sv.EffectiveOutlook().IsDown():
		out.Fate.Tone = "bad"
	case sv.EffectiveOutlook() == api.OutlookFailover && len(sv.Differences) == 0:
		out.Fate.Tone = "good"
	}
	out.Buttons = []button{v.button(action.BetweenSites(&sv, heard), "service", sv.Name)}
	return out
}

// activeAtSite is the active node of the site that owns a service. It is green only if that site reports that it serves.
func (v *view) activeAtSite(sv *api.SiteService) place {
	if st := v.Sight.Status; st != nil && st.Service(sv.Name) != nil {
		switch incident.ClientsOf(st, st.Service(sv.Name)) {
		case api.ClientsServed:
			return place{sv.Active, "serving", "good"}
		case api.ClientsDown:
			return place{sv.Active, "not serving", "bad"}
		}
	}
	return place{sv.Active, "active", ""}
}

// siteOf is a service between its sites; nil: it has one, or the cluster does not tell.
func (v *view) siteOf(sv *api.Service) *siteService {
	if sv.Site == "" {
		return nil
	}
	st, err := v.feed.sites(v.request.Context())
	if err != nil {
		return nil
	}
	for _, one := range st.Services {
		if one.Name == sv.Name {
			return new(v.siteService(st, one))
		}
	}
	return nil
}

// startAfter names the decision that started a service here after it came from its other site.
func startAfter(move *api.Decision, newestFirst []api.Decision) (id string) {
	for _, d := range newestFirst {
		switch {
		case d.ID == move.ID:
			return id
		case d.Service != move.Service:
		case isSiteMove(&d):
			id = ""
		case isMove(&d):
			id = d.ID
		}
	}
	return ""
}

// withStart is a move between sites with the moments of the start that ended it. The log has them
// as two decisions: the first is stamped at its last moment, the second at its grant.
func withStart(move, start *api.Decision) *api.Decision {
	if start == nil || move.Failed != "" {
		return move
	}
	whole := *move
	whole.TimeLine, whole.Related = slices.Clone(move.TimeLine), append(slices.Clone(move.Related), start.ID)
	var taken api.Millis
	for _, m := range move.TimeLine {
		taken = max(taken, m.OffsetMs)
	}
	shift := taken + api.Ms(max(0, start.At.Sub(move.At.Time))-time.Duration(tell(start).granted()*float64(time.Millisecond)))
	for _, m := range start.TimeLine {
		if !slices.Contains([]string{api.MomentHeard, api.MomentMissed, api.MomentShut, api.MomentPromise, api.MomentQuorum}, m.Kind) { // those are about the previous active here
			m.OffsetMs = max(taken, m.OffsetMs+shift)
			whole.TimeLine = append(whole.TimeLine, m)
		}
	}
	return &whole
}

type sitesPage struct {
	Services []siteService
	Tables   []ui.Piece
	Others   []string // the linked sites
	Failed   *api.Error
}

func (s *Server) sites(w http.ResponseWriter, r *http.Request) {
	v := s.view(w, r, "sites")
	if v == nil {
		return
	}
	v.Title = "Sites · " + v.Name
	st, err := v.feed.sites(r.Context())
	p := sitesPage{Failed: api.AsError(err)}
	if err == nil {
		v.Facts, p.Tables = st, pieces(func(w io.Writer, o ui.Options) { ui.Sites(w, st, o) })
		for _, l := range st.Links {
			if !slices.Contains(p.Others, l.Site) {
				p.Others = append(p.Others, l.Site)
			}
		}
		for i, sv := range st.Services {
			one := v.siteService(st, sv)
			if i < fewCards {
				one.Plots = v.plots(sv.Name, siteAge)
				for _, l := range v.decisionLines(1, func(d *api.Decision) bool { return d.Service == sv.Name && isSiteMove(d) }) {
					one.Move, one.Picture = &l, v.pictureOf(r.Context(), l.ID)
				}
			}
			p.Services = append(p.Services, one)
		}
	}
	s.show(w, http.StatusOK, v, "sites", p)
}
