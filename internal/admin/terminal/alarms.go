package terminal

import (
	"cmp"
	"errors"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	tea "charm.land/bubbletea/v2"

	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
)

// alarmsPage lists the incidents and the alarms that belong to none. In mode 1 it lists every alarm instead.
func alarmsPage() *page {
	return &page{title: "Alarms", command: "alarm list", draw: func(f *frame, p *page) content {
		c := content{details: 5, empty: "There are no alarms.", columns: []column{{title: "ALARM", least: 12}, {title: "LEVEL"}, {title: "ACK"}, {title: "WHAT", least: 30}}}
		if !f.current {
			c.empty = "There were no alarms in the last known state."
		}
		alarms, other := f.st.Alarms, "fold"
		var ended []row
		if p.mode == 0 {
			alarms, other = incident.Standalone(f.st), "unfold"
			for i := range f.st.Incidents {
				in := &f.st.Incidents[i]
				r := f.incidentRow(in, word("incident"), ui.Severity(in.Severity), yesNo(in.AckedBy != ""), word(in.Title))
				if in.Active() {
					c.rows = append(c.rows, r)
				} else {
					ended = append(ended, r)
				}
			}
		}
		for _, a := range ui.WorstFirst(alarms) {
			c.rows = append(c.rows, row{id: a.Code + " " + a.Object + " " + a.Member, cells: []ui.Word{word(a.Code), ui.Severity(a.Severity), yesNo(a.AckedBy != ""), word(a.Text)}, hidden: a.Object,
				detail: func() []string {
					return f.wrap(plain, strings.TrimSuffix(sentence(a.Text)+" To do: "+a.Remedy, " To do: "))
				},
				options: func() options {
					return options{keys: []binding{f.link("enter", "open", func() *page { return alarmPage(a) })}, actions: alarmActions(a)}
				}})
		}
		c.rows = append(c.rows, ended...)
		if len(f.st.Incidents) > 0 || p.mode == 1 {
			c.keys = []binding{{"u", other + " incidents", func() tea.Cmd {
				p.mode, p.cursor = 1-p.mode, ""
				return nil
			}}}
		}
		c.actions = []url.Values{form("alert-test")}
		return c
	}}
}

func yesNo(yes bool) ui.Word {
	if yes {
		return word("yes")
	}
	return word("no")
}

func alarmActions(a api.Alarm) []url.Values {
	if a.AckedBy != "" {
		return nil
	}
	return []url.Values{form("ack", "code", a.Code, "object", a.Object)}
}

func alarmPage(opened api.Alarm) *page {
	return &page{title: opened.Code, command: "explain " + opened.Code, draw: func(f *frame, _ *page) content {
		i := slices.IndexFunc(f.st.Alarms, func(a api.Alarm) bool {
			return a.Code == opened.Code && a.Object == opened.Object && a.Member == opened.Member
		})
		if i < 0 {
			return content{empty: "This alarm is no longer active."}
		}
		a := f.st.Alarms[i]
		c := content{text: f.render(func(w io.Writer, o ui.Options) { ui.Alarms(w, []api.Alarm{a}, o) })}
		c.actions, c.keys = alarmActions(a), []binding{f.link("x", "explain", func() *page { return f.explainPage(cmp.Or(a.Decision, a.Code)) })}
		return c
	}}
}

func (f *frame) incidentRow(in *api.Incident, cells ...ui.Word) row {
	return row{id: in.ID, cells: cells, hidden: in.ID + " " + in.Object,
		detail: func() []string {
			text := strings.Join([]string{in.Title, in.Summary, in.Lost}, " ")
			if len(in.Alarms) > 0 {
				text += " Alarms: " + incident.AlarmCounts(in.Alarms) + "."
			}
			return f.wrap(plain, text+" "+strings.Join(in.Actions, " "))
		},
		options: func() options {
			return options{keys: []binding{f.link("enter", "open", func() *page { return incidentPage(in.ID) })}, actions: incidentActions(in)}
		}}
}

func incidentActions(in *api.Incident) []url.Values {
	if in.AckedBy != "" {
		return nil
	}
	return []url.Values{form("incident-ack", "incident", in.ID)}
}

func incidentsPage() *page {
	return &page{title: "Incidents", command: "incident list", source: reading(api.OpIncidents, api.IncidentQuery{}, often), draw: func(f *frame, p *page) content {
		c := content{details: 5, empty: "No incidents have been recorded.", columns: []column{{title: "BEGAN"}, {title: "LEVEL"}, {title: "STATE"}, {title: "ACK"}, {title: "CAUSE", least: 20}}}
		all := p.value.([]api.Incident)
		for i := range all {
			in, state := &all[i], word("ended")
			if in.Active() {
				state = ui.Word{Text: "active", Tone: ui.Severity(in.Severity).Tone}
			}
			c.rows = append(c.rows, f.incidentRow(in, word(f.Clock(in.Began.Time)), ui.Severity(in.Severity), state, yesNo(in.AckedBy != ""), word(in.Title)))
		}
		return c
	}}
}

func incidentPage(id string) *page {
	return &page{title: "Incident " + id, command: "incident show " + id, source: reading(api.OpIncident, id, often), draw: func(f *frame, p *page) content {
		in := p.value.(*api.Incident)
		brief := *in
		brief.Services = nil // they have a page of their own, which fits long names
		c := content{text: f.render(func(w io.Writer, o ui.Options) { ui.Incident(w, &brief, false, o) }), options: options{actions: incidentActions(in)}}
		if len(in.Services) > 0 {
			c.keys = []binding{f.link("s", api.Counted(int64(len(in.Services)), "affected service"), func() *page { return affectedPage(id) })}
		}
		c.keys = append(c.keys, binding{"e", "export", func() tea.Cmd {
			if path, err := export(filepath.Base(in.ID)+".md", incident.Markdown(f.m.name(f.st), in)); err != nil {
				f.m.say(bad, "Cannot save the report: "+err.Error())
			} else {
				f.m.say(plain, "Saved the report as "+path)
			}
			return nil
		}})
		return c
	}}
}

// affectedPage lists what an incident did to each service.
func affectedPage(id string) *page {
	return &page{title: "Services in " + id, command: "incident show --all " + id, source: reading(api.OpIncident, id, often), draw: func(f *frame, p *page) content {
		c := content{details: 3, empty: "No service was affected.", columns: []column{{title: "SERVICE", least: 14, cut: cutMiddle}, {title: "CLIENTS"}, {title: "OUTAGE"},
			{title: "MOVED TO", least: 8, cut: f.cutHost()}, {title: "DATA LOST", least: 12}}}
		for _, v := range p.value.(*api.Incident).Services {
			c.rows = append(c.rows, row{id: v.Name, cells: []ui.Word{word(v.Name), clientsWord(v.Clients), word(incident.Outage(v)), word(v.To), word(incident.LostText(v))},
				detail: func() []string { return f.wrap(plain, v.Name+": "+v.Note) },
				options: func() options {
					return options{keys: []binding{f.link("enter", "explain", func() *page { return f.explainPage(cmp.Or(v.Decision, v.Name)) })}}
				}})
		}
		return c
	}}
}

// export creates a file in the working directory. It never overwrites one.
func export(name, text string) (path string, err error) {
	if path, err = filepath.Abs(name); err != nil {
		return "", err
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o640)
	if err != nil {
		return "", err
	}
	_, err = file.WriteString(text)
	return path, errors.Join(err, file.Close())
}
