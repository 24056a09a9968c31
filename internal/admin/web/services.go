package web

import (
	"context"
	"net/http"
	"slices"

	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

// Beyond so many services those that are well have a line each instead of a card, and beyond more of them they are counted.
const (
	fewCards = 12
	fewLines = 200
	// So few have the picture of their last move on the first page.
	fewPictures = 2
)

// serviceView is a service as its card shows it.
type serviceView struct {
	*api.Service
	Words   ui.ServiceCells
	Notes   []ui.Piece
	Move    *ui.Move
	Moved   string // the decision
	Buttons []button
	Nodes   []place
	Tone    string // of the whole card
	Alone   bool   // what happens if the active dies is not to be told
	Picture *picture
	Sites   *siteService
}

// place is a node of a service, and what it is to it.
type place struct{ Node, What, Tone string }

func (v *view) serviceView(sv *api.Service) serviceView {
	st := v.Sight.Status
	out := serviceView{Service: sv, Words: ui.ServiceWords(st, sv), Notes: ui.Notes(st, sv, v.opts), Move: ui.MoveOf(st, sv), Buttons: v.serviceButtons(sv), Nodes: places(st, sv), Sites: v.siteOf(sv)}
	if sv.LastMove != nil {
		out.Moved = sv.LastMove.Decision
	}
	out.Tone = map[string]string{api.Protected: "good", api.Degraded: "warn", api.Down: "bad"}[sv.Protection]
	if sv.State == api.StateAway && sv.LocalProtection == "" { // an older daemon does not ask the site that holds it
		away := *sv
		away.Protection = ""
		out.Service, out.Tone = &away, ""
	}
	return out
}

// places are the nodes of a service in the order in which they serve it.
func places(st *api.Status, sv *api.Service) (out []place) {
	for _, n := range sv.Nodes {
		m := st.Member(n)
		switch {
		case m == nil:
		case n == sv.Active || sv.Run == "everywhere" && m.State == api.MemberUp:
			out = append([]place{{n, "active", "good"}}, out...)
		case n == sv.Standby:
			p := place{n, "standby", "good"}
			if s := ui.StandbyState(st, sv); s != "" && s != "ready" {
				p.What, p.Tone = "standby "+s, "warn"
			}
			out = append(out, p)
		case m.State == api.MemberUp:
			out = append(out, place{n, m.State, ""})
		default:
			out = append(out, place{n, ui.MemberState(m.State), "bad"})
		}
	}
	return out
}

// serviceButtons are the orders that make sense for a service in its state; the first is the most likely one.
func (v *view) serviceButtons(sv *api.Service) []button {
	var names []string
	switch {
	case sv.State == api.StateAway:
		return nil // its orders are those between sites
	case sv.Operator != nil && sv.Operator.State == "stopped" || sv.State == api.StateStopped:
		names = []string{"start"}
	case sv.State == api.StateHeld || sv.State == api.StateFailed:
		names = []string{"clear", "restart", "stop"}
	case sv.Active == "":
		names = []string{"clear", "stop"}
	default:
		if sv.Run != "everywhere" {
			names = append(names, "switchover")
			if len(sv.Nodes) > 0 && sv.Active != sv.Nodes[0] {
				names = append(names, "failback")
			}
		}
		names = append(names, "restart", "stop")
	}
	for _, r := range sv.ProtectionReasons {
		if r == api.ReasonApprovalNeeded && sv.State != api.StateActive {
			names = append([]string{"approve", "decline"}, names...)
		}
	}
	if sv.State == api.StateFailed && sv.Active == "" {
		names = append(names, "force")
	}
	if sv.SwitchoverAt != nil {
		names = append(names, "call-off")
	}
	if len(sv.Avoids) > 0 {
		names = append(names, "allow")
	}
	paused := "pause"
	if !sv.PausedUntil.IsZero() {
		paused = "resume"
	}
	if sv.State != api.StateStopped {
		names = append(names, paused)
	}
	var out []button
	for _, n := range names {
		out = append(out, v.button(n, "service", sv.Name))
	}
	return out
}

// seldomButtons are the other orders of a service, for its own page.
func (v *view) seldomButtons(sv *api.Service) (out []button) {
	if sv.Run == "everywhere" || sv.State == api.StateAway {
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

// standingOrder is something that somebody has switched off, and the way back.
type standingOrder struct {
	Name string
	*api.OperatorState
	End button
}

func (v *view) standingOrders(st *api.Status) (out []standingOrder) {
	for _, m := range st.Members {
		if m.Operator != nil {
			out = append(out, standingOrder{m.Name, m.Operator, v.button("undrain", "member", m.Name)})
		}
	}
	ends := map[string]string{"paused": "resume", "held": "clear"}
	for _, sv := range st.Services {
		if sv.Operator != nil && ends[sv.Operator.State] != "" && len(out) < fewCards {
			out = append(out, standingOrder{sv.Name, sv.Operator, v.button(ends[sv.Operator.State], "service", sv.Name)})
		}
	}
	return out
}

// calmly leaves out what interrupts a service: that is on its own page.
func calmly(all []button) []button {
	out := slices.DeleteFunc(slices.Clone(all), func(b button) bool { return b.Loses })
	if len(out) == 0 {
		return all
	}
	return out
}

// lead is the answer to the first question: what happens if the active dies.
type lead struct {
	If   string
	Fate ui.Word
}

// leadOf tells it of the worst service. What does not serve now is told as it is.
func leadOf(st *api.Status, sv *api.Service) *lead {
	w := ui.ServiceWords(st, sv)
	if sv.State == api.StateAway && sv.Protection == api.Down {
		return &lead{sv.Name + ", " + w.State.Text, ui.Word{Text: "DOWN: not running at either site", Tone: "bad"}}
	}
	if sv.State == api.StateAway {
		return &lead{sv.Name + ", " + w.State.Text, ui.Word{Text: "owned by site " + sv.Site}}
	}
	if !serves(sv) {
		return &lead{sv.Name + ", " + sv.Protection, w.State}
	}
	l := &lead{"If the active node fails", w.Outlook}
	if len(st.Services) > 1 {
		l.If = "If the active node of " + sv.Name + " fails"
	}
	return l
}

// serves says whether the question what would happen makes sense.
func serves(sv *api.Service) bool {
	return sv.Protection != api.Down && sv.State != api.StateStopped && sv.State != api.StateAway
}

type nowPage struct {
	Lead     *lead
	Cards    []serviceView
	Lines    []serviceView // that are well, where there are many
	Counted  int           // ... and beyond
	Open     []alarmView
	Acked    int
	Standing []standingOrder
	MoreOpen int // alarms that only their own page has room for
	Next     []string
}

func (s *Server) now(w http.ResponseWriter, r *http.Request) {
	v := s.view(w, r, "now")
	if v == nil {
		return
	}
	var p nowPage
	if st := v.Sight.Status; st != nil {
		v.Title = v.Head.Protection.Text + " · " + v.Name
		all := worstFirst(st)
		for i, sv := range all {
			switch {
			case len(all) <= fewCards || !ui.Well(sv) && i < fewLines:
				card := v.serviceView(sv)
				card.Alone, card.Buttons = len(all) == 1 || !serves(sv), calmly(card.Buttons)
				if len(all) <= fewPictures && sv.LastMove != nil && sv.LastMove.Kind != "start" {
					card.Picture = v.lastPicture(r.Context(), sv)
				}
				p.Cards = append(p.Cards, card)
			case len(p.Lines) < fewLines:
				p.Lines = append(p.Lines, serviceView{Service: sv, Words: ui.ServiceWords(st, sv)})
			default:
				p.Counted++
			}
		}
		if len(all) > 0 {
			p.Lead = leadOf(st, all[0])
		}
		for _, sv := range all {
			if lost := v.siteOf(sv).lostLead(); lost != nil && st.Cluster.Protection != api.Down {
				p.Lead, v.Head.Protection = lost, ui.Word{Text: "SITE UNREACHABLE", Tone: "bad"}
				v.Title = v.Head.Protection.Text + " · " + v.Name
			}
		}
		open, acked := s.alarmViews(v)
		p.Open, p.MoreOpen = open[:min(len(open), fewCards)], max(0, len(open)-fewCards)
		p.Acked, p.Standing, p.Next = len(acked), v.standingOrders(st), ui.NextFor(st)
	}
	s.show(w, http.StatusOK, v, "now", p)
}

type servicePage struct {
	serviceView
	Lead      *lead
	Checks    []api.CheckLine
	Decisions []decisionLine
	Plots     *plotGroup
	Seldom    []button
}

func (s *Server) service(w http.ResponseWriter, r *http.Request) {
	v := s.view(w, r, "now")
	if v == nil {
		return
	}
	name := r.PathValue("name")
	if v.Sight.Status == nil {
		s.show(w, http.StatusOK, v, "service", nil)
		return
	}
	sv := v.Sight.Status.Service(name)
	if sv == nil {
		s.missing(w, r, v.Name+" has no service with that name.")
		return
	}
	v.Title = sv.Name + " · " + v.Name
	p := servicePage{serviceView: v.serviceView(sv), Lead: leadOf(v.Sight.Status, sv)}
	p.Picture = v.lastPicture(r.Context(), sv)
	checks, _ := ask(r.Context(), v.feed, "checks", slowly/2, func(ctx context.Context, b api.Backend) ([]api.CheckLine, error) {
		return api.OpChecks.Get(ctx, b, api.None{})
	}) // those of the status stand on the page too
	for _, c := range checks {
		if c.Service == name {
			p.Checks = append(p.Checks, c)
		}
	}
	p.Decisions = v.decisionLines(fewCards, func(d *api.Decision) bool { return d.Service == name })
	measures := []measure{leaseLeft, roundTrip}
	if len(sv.Volumes)+len(sv.Regions) > 0 {
		measures = append([]measure{lagBytes, ackWait}, measures...)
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
