package web

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/hanode/hanode/internal/admin/health"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

// fewCards is how many items a page shows in full where it could have hundreds.
const fewCards = 12

// serviceView is a service as its page shows it.
type serviceView struct {
	*api.Service
	Word    ui.Word
	Notes   []ui.Piece
	Move    *ui.Move
	Buttons []button
	Nodes   []place
	Picture *picture
	Sites   *siteService
}

// place is a node of a service, and what it is to it.
type place struct{ Node, What, Tone string }

func (v *view) serviceView(sv *api.Service) serviceView {
	st := v.Sight.Status
	r := health.Of(st, sv)
	out := serviceView{Service: sv, Word: ui.InTone(r, r.Summary), Notes: ui.Notes(st, sv, v.opts), Move: ui.MoveOf(st, sv), Buttons: v.serviceButtons(sv), Sites: v.siteOf(sv)}
	for _, node := range sv.Nodes {
		role := ui.RoleOn(st, sv, node)
		out.Nodes = append(out.Nodes, place{node, role.Text, role.Tone})
	}
	return out
}

// serviceButtons are the actions that fit the state of a service.
func (v *view) serviceButtons(sv *api.Service) (out []button) {
	for _, name := range ui.ServiceActions(v.Sight.Status, sv) {
		out = append(out, v.button(name, "service", sv.Name))
	}
	return out
}

// seldomButtons are the other actions of a service, for its own page.
func (v *view) seldomButtons(sv *api.Service) (out []button) {
	if sv.Run == "everywhere" || sv.State == api.StateAway || !v.Sight.Status.Cluster.Quorum {
		return nil
	}
	usual := v.serviceButtons(sv)
	for _, name := range []string{"arrange", "avoid", "clear", "failover", "force"} {
		if b := v.button(name, "service", sv.Name); !slices.Contains(usual, b) {
			out = append(out, b)
		}
	}
	return out
}

// serviceHeadline says whether the clients of a service are served.
func serviceHeadline(st *api.Status, sv *api.Service) ui.Word {
	r := health.Of(st, sv)
	line := func(text string) ui.Word { return ui.InTone(r, sv.Name+" "+text+".") }
	switch clients := r.Clients; {
	case sv.State == api.StateAway && st.Source != api.SourceLastKnown && sv.Protection == api.Down:
		return line("is not running at either site")
	case sv.State == api.StateAway && st.Source != api.SourceLastKnown:
		return line("is owned by site " + sv.Site)
	case clients == api.ClientsServed && len(ui.ServingNodes(st, sv)) > 0:
		return line("is serving clients on " + strings.Join(ui.ServingNodes(st, sv), ", "))
	case clients == api.ClientsServed:
		return line("is serving clients")
	case r.Blocked():
		return line("is answering reads, but commits are blocked")
	case clients == api.ClientsNone:
		return line("is " + sv.State)
	case clients == api.ClientsUnknown && !st.Cluster.Quorum && st.Source != api.SourceLastKnown:
		return line("is down here because there is no quorum, but may be running on an unreachable node")
	case clients == api.ClientsUnknown:
		return ui.InTone(r, "It is unknown whether "+sv.Name+" is serving clients.")
	case !st.Cluster.Quorum:
		return line("is down because the cluster has no quorum")
	case sv.State == api.StateStarting || sv.State == api.StateMoving:
		return line("is " + sv.State + ", and is not serving clients yet")
	}
	return line("is down")
}

type servicePage struct {
	serviceView
	Headline  ui.Word
	Outlook   ui.Word // empty unless clients are served
	Processes []processLine
	Checks    []api.CheckLine
	Uptime    *uptimeView
	Incidents []incidentView
	Decisions []decisionLine
	Plots     *plotGroup
	Seldom    []button
}

type processLine struct{ Name, State string }

// processLines describes the processes of a service. The status has their state only for the node that answered, where a standby's are stopped.
func processLines(st *api.Status, sv *api.Service) (lines []processLine) {
	for _, p := range sv.Processes {
		state := p.State + " on " + st.Node
		if p.Restarts > 0 {
			state += ", " + api.Counted(int64(p.Restarts), "restart")
		}
		if p.State == "stopped" && sv.Active != "" && sv.Active != st.Node {
			state = "belongs to the active node, " + sv.Active
		}
		lines = append(lines, processLine{p.Name, state})
	}
	return lines
}

// serviceOf returns the service that the address names. If it returns nil, the request has been answered.
func (s *Server) serviceOf(w http.ResponseWriter, r *http.Request, here string) (*view, *api.Service) {
	v := s.view(w, r, here)
	if v == nil {
		return nil, nil
	}
	if v.Sight.Status == nil {
		s.show(w, http.StatusOK, v, "no-response", nil)
		return nil, nil
	}
	sv := v.Sight.Status.Service(r.PathValue("name"))
	if sv == nil {
		s.missing(w, r, v.Name+" has no service with that name.")
	}
	return v, sv
}

func (s *Server) service(w http.ResponseWriter, r *http.Request) {
	v, sv := s.serviceOf(w, r, "now")
	if sv == nil {
		return
	}
	st, name := v.Sight.Status, sv.Name
	v.Title = name + " · " + v.Name
	p := servicePage{serviceView: v.serviceView(sv), Headline: serviceHeadline(st, sv), Processes: processLines(st, sv), Uptime: v.uptimeOf(name)}
	if health.Of(st, sv).ServedHere() {
		p.Outlook = outlookWord(st, sv)
	}
	p.Picture = v.lastPicture(r.Context(), sv)
	checks, _ := ask(r.Context(), v.feed, "checks", slowly/2, func(ctx context.Context, b api.Backend) ([]api.CheckLine, error) {
		return api.OpChecks.Get(ctx, b, api.None{})
	}) // failing checks are also in the notes
	for _, c := range checks {
		if c.Service == name {
			p.Checks = append(p.Checks, c)
		}
	}
	p.Incidents, _ = v.incidentViews(name, fewProblems) // the page of incidents shows the error
	p.Decisions = v.decisionLines(fewCards, func(d *api.Decision) bool { return d.Service == name })
	measures := []measure{leaseLeft, roundTrip}
	if len(sv.Volumes)+len(sv.Regions) > 0 {
		measures = append([]measure{lagBytes, ackWait}, measures...)
	} else if sv.Replication != nil {
		measures = append([]measure{lagBytes}, measures...)
	}
	p.Plots, p.Seldom, v.Facts = v.plots(name, measures...), v.seldomButtons(sv), sv
	s.show(w, http.StatusOK, v, "service", p)
}

// lastPicture is the picture of a service's last move, if that is recent.
func (v *view) lastPicture(ctx context.Context, sv *api.Service) *picture {
	if ui.MoveOf(v.Sight.Status, sv) == nil {
		return nil
	}
	return v.pictureOf(ctx, sv.LastMove.Decision)
}
