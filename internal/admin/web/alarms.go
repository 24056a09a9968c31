package web

import (
	"net/http"
	"slices"

	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
)

// foldAlarmsFrom is the number of alarms with one code from which they are shown, and acknowledged, as one.
const foldAlarmsFrom = 4

type alarmView struct {
	Severity ui.Word
	Code     string
	Object   string
	Text     []phrase
	Remedies [][]phrase
	Since    string
	Member   string
	AckedBy  string
	Others   []string // the objects of the alarms that are folded into this one
	Ack      button
}

// foldAlarms returns the alarms with the worst first, and many alarms of one code as a single one.
func (v *view) foldAlarms(alarms []api.Alarm) (out []alarmView) {
	count, first := map[string]int{}, map[string]int{}
	for _, a := range alarms {
		count[a.Code]++
	}
	for _, a := range ui.WorstFirst(alarms) {
		if i, seen := first[a.Code]; seen && count[a.Code] >= foldAlarmsFrom {
			out[i].Others = append(out[i].Others, a.Object)
			continue
		}
		one := alarmView{Severity: ui.Severity(a.Severity), Code: a.Code, Object: a.Object, Text: v.Phrases(a.Text), Since: v.Clock(a.Since), Member: a.Member, AckedBy: a.AckedBy}
		for _, text := range ui.Remedies(&a) {
			one.Remedies = append(one.Remedies, v.Phrases(text))
		}
		first[a.Code], out = len(out), append(out, one)
	}
	return out
}

// alarmViews separates the open alarms, which get a button, from the acknowledged ones.
func (v *view) alarmViews(alarms []api.Alarm) (open, acked []alarmView) {
	isAcked := func(a api.Alarm) bool { return a.AckedBy != "" }
	open = v.foldAlarms(slices.DeleteFunc(slices.Clone(alarms), isAcked))
	for i, a := range open {
		switch {
		case v.lacksQuorum():
		case len(a.Others) > 0:
			open[i].Ack = v.button("ack", "code", a.Code)
			open[i].Ack.Verb += " all"
		default:
			open[i].Ack = v.button("ack", "code", a.Code, "object", a.Object)
		}
	}
	return open, v.foldAlarms(slices.DeleteFunc(slices.Clone(alarms), func(a api.Alarm) bool { return !isAcked(a) }))
}

// alarmsOf returns the active alarms of an incident.
func (v *view) alarmsOf(in *api.Incident) []alarmView {
	if v.Sight.Status == nil {
		return nil
	}
	return v.foldAlarms(slices.DeleteFunc(slices.Clone(v.Sight.Status.Alarms), func(a api.Alarm) bool { return !in.HasID(a.Incident) }))
}

// openProblems counts what is not acknowledged, with each incident as one, and returns the tone of the worst.
func openProblems(st *api.Status) (incidents, alarms badgeCount) {
	for _, in := range st.Incidents {
		if in.AckedBy == "" {
			incidents.add(in.Severity)
		}
	}
	for _, a := range incident.Standalone(st) {
		if a.AckedBy == "" {
			alarms.add(a.Severity)
		}
	}
	return incidents, alarms
}

// badgeCount is a number in the navigation bar.
type badgeCount struct {
	N    int
	Tone string
}

func (b *badgeCount) add(severity string) {
	b.N++
	if tone := ui.Severity(severity).Tone; ui.ToneRank(tone) > ui.ToneRank(b.Tone) {
		b.Tone = tone
	}
}

type foldedIncident struct {
	incidentView
	Folded []alarmView
}

func (s *Server) alarms(w http.ResponseWriter, r *http.Request) {
	v := s.view(w, r, "alarms")
	if v == nil {
		return
	}
	v.Title = "Alarms · " + v.Name
	var p struct {
		Incidents   []foldedIncident
		Open, Acked []alarmView
	}
	if st := v.Sight.Status; st != nil {
		for i := range st.Incidents {
			p.Incidents = append(p.Incidents, foldedIncident{v.incidentView(&st.Incidents[i]), v.alarmsOf(&st.Incidents[i])})
		}
		p.Open, p.Acked = v.alarmViews(incident.Standalone(st))
	}
	s.show(w, http.StatusOK, v, "alarms", p)
}
