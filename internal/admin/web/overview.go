package web

import (
	"net/http"
	"slices"

	"github.com/hanode/hanode/internal/admin/action"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
)

const (
	// fewProblems is how many incidents, alarms and operator states the overview shows of each. It counts the others.
	fewProblems = 4
	// fewPictures is the number of services up to which the overview draws their last moves.
	fewPictures = 2
)

// levelTone maps the level of a headline to a tone. Only LevelOK is green.
func levelTone(level string) string {
	return map[string]string{api.LevelOK: "good", api.LevelWarn: "warn", api.LevelCrit: "bad"}[level]
}

type overviewPage struct {
	Headline api.Headline
	Tone     string
	Cause    *incidentView // the incident that the headline is about
	Next     []string

	Incidents []incidentView
	Alarms    []alarmView
	More      int // open incidents and alarms that are not shown
	Acked     int // acknowledged alarms that are not part of an incident

	Standing     []operatorState
	MoreStanding int

	Members []memberTile
	Loss    *lossView
	Table   serviceTable
	Moves   []serviceView
}

// operatorState is something that an operator or the failover limit has switched off, with the action that ends it.
type operatorState struct {
	Name string
	*api.OperatorState
	End button
}

type memberTile struct {
	*api.Member
	Word     ui.Word
	Serving  int64
	Href     string // selects it, or deselects it
	Selected bool
	Drain    button
}

type lossView struct {
	*ui.Loss
	Close string
}

// Examples returns the first few of a list of services.
func (lossView) Examples(names []string) []string { return names[:min(len(names), fewProblems)] }

func (s *Server) overview(w http.ResponseWriter, r *http.Request) {
	v := s.view(w, r, "now")
	if v == nil {
		return
	}
	var p overviewPage
	if st := v.Sight.Status; st != nil {
		p.Headline = incident.Headline(st)
		p.Tone, v.Title = levelTone(p.Headline.Level), p.Headline.Title+" · "+v.Name
		if len(st.Services) == 0 || !st.Cluster.Quorum && !v.Sight.Old {
			p.Next = ui.NextFor(st)
		}
		p.addProblems(v, st)
		p.addOperatorStates(v, st)
		loss := ui.LossOf(st, r.URL.Query().Get("node"))
		if loss != nil {
			p.Loss = &lossView{loss, v.With("node", "")}
		}
		p.Members, p.Table = v.memberTiles(st, loss), v.serviceTable(st, loss)
		for i := range st.Services {
			if sv := &st.Services[i]; len(st.Services) <= fewPictures && ui.MoveOf(st, sv) != nil && sv.LastMove.Kind != "start" {
				one := v.serviceView(sv)
				one.Picture = v.lastPicture(r.Context(), sv)
				p.Moves = append(p.Moves, one)
			}
		}
	}
	s.show(w, http.StatusOK, v, "overview", p)
}

func (p *overviewPage) addProblems(v *view, st *api.Status) {
	for i := range st.Incidents {
		in := &st.Incidents[i]
		switch {
		case in.HasID(p.Headline.Incident):
			p.Cause = new(v.incidentView(in))
		case len(p.Incidents) < fewProblems:
			p.Incidents = append(p.Incidents, v.incidentView(in))
		default:
			p.More++
		}
	}
	open, acked := v.alarmViews(incident.Standalone(st))
	p.Alarms = open[:min(len(open), fewProblems)]
	p.More, p.Acked = p.More+len(open)-len(p.Alarms), len(acked)
}

func (p *overviewPage) addOperatorStates(v *view, st *api.Status) {
	for _, m := range st.Members {
		if m.Operator != nil {
			p.Standing = append(p.Standing, operatorState{m.Name, m.Operator, v.button("undrain", "member", m.Name)})
		}
	}
	ends := map[string]string{"paused": "resume", "held": "clear"}
	for _, sv := range st.Services {
		switch {
		case sv.Operator == nil || ends[sv.Operator.State] == "":
		case len(p.Standing) < fewProblems:
			p.Standing = append(p.Standing, operatorState{sv.Name, sv.Operator, v.button(ends[sv.Operator.State], "service", sv.Name)})
		default:
			p.MoreStanding++
		}
	}
}

func (v *view) memberTiles(st *api.Status, loss *ui.Loss) (tiles []memberTile) {
	serving := map[string]int64{}
	for i := range st.Services {
		for _, node := range ui.ServingNodes(st, &st.Services[i]) {
			serving[node]++
		}
	}
	for i := range st.Members {
		m := &st.Members[i]
		tile := memberTile{Member: m, Word: ui.MemberWords(st, m).State, Serving: serving[m.Name], Href: v.With("node", m.Name)}
		if loss != nil && loss.Member == m.Name {
			tile.Selected, tile.Href = true, v.With("node", "")
		}
		hasPeer := slices.ContainsFunc(st.Members, func(o api.Member) bool { return o.Role == "node" && o.State == api.MemberUp && o.Name != m.Name })
		if st.Cluster.Quorum && m.State == api.MemberUp && hasPeer && slices.Contains(action.ForMember(st, m), "drain") {
			tile.Drain = v.button("drain", "member", m.Name)
		}
		tiles = append(tiles, tile)
	}
	return tiles
}
