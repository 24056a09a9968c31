package terminal

import (
	"io"
	"net/url"
	"slices"
	"strings"

	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

// jobActions start or stop the drill and the backups of a service.
func jobActions(v *api.Service) (forms []url.Values) {
	for _, j := range v.Jobs {
		switch {
		case j.Kind == api.JobDrill && j.Running != nil:
			forms = append(forms, form("drill-stop", "service", v.Name))
		case j.Running != nil || j.Elsewhere:
		case j.Kind == api.JobDrill:
			forms = append(forms, form("drill", "service", v.Name))
		default:
			forms = append(forms, form("backup", "service", v.Name, "name", j.Name))
		}
	}
	return forms
}

func restorePage(name string) *page {
	return &page{title: "Restore points of " + name, command: "rewind list " + name, source: reading(api.OpRewindList, api.RewindQuery{Service: name}, seldom),
		draw: ofService(name, func(f *frame, p *page, v *api.Service) content {
			c := content{text: f.render(func(w io.Writer, o ui.Options) { ui.ArchiveList(w, p.value.(*api.Archives), o) })}
			if v.State != api.StateAway {
				c.actions = append(c.actions, form("rewind-to", "service", name))
			}
			c.actions = append(c.actions, jobActions(v)...)
			return c
		})}
}

func reportsPage(name string) *page {
	return &page{title: "Backups and drills of " + name, command: "drill list " + name, source: reading(api.OpJobReports, api.JobQuery{Service: name}, seldom),
		draw: ofService(name, func(f *frame, p *page, v *api.Service) content {
			reports := p.value.(*api.JobReports)
			c := content{details: 2, empty: "There are no reports yet.", options: options{actions: jobActions(v)}, columns: []column{
				{title: "STARTED"}, {title: "JOB", least: 10, cut: cutMiddle}, {title: "NODE", least: 10, cut: f.cutHost()}, {title: "RESULT"}}}
			if len(reports.Missing) > 0 {
				c.above = f.wrap(warn, "The list may be incomplete: no response from "+strings.Join(reports.Missing, ", ")+".")
			}
			for _, j := range v.Jobs {
				c.above = slices.Concat(c.above, f.field(j.Kind, ui.JobText(&j, f.Now, f.Options)))
			}
			for _, r := range reports.Reports {
				result := ui.Word{Text: r.Result, Tone: map[string]string{api.JobSucceeded: good, api.JobFailed: bad, api.JobInterrupted: warn}[r.Result]}
				c.rows = append(c.rows, row{id: r.ID, cells: []ui.Word{word(f.Clock(r.Started.Time)), word(strings.TrimSpace(r.Kind + " " + r.Name)), word(r.Node), result},
					detail: func() []string { return f.wrap(plain, r.Reason) },
					options: func() options {
						return options{keys: []binding{f.link("enter", "open", func() *page { return reportPage(name, r.Kind, r.ID) })}}
					}})
			}
			return c
		})}
}

func reportPage(name, kind, id string) *page {
	command := map[string]string{api.JobDrill: "drill show ", api.JobBackup: "volume backups "}[kind] + name + " " + id
	return &page{title: id, command: command, source: reading(api.OpJobReports, api.JobQuery{Service: name, ID: id}, seldom), draw: func(f *frame, p *page) content {
		return content{empty: "No reachable node has this report.", text: f.render(func(w io.Writer, o ui.Options) {
			for _, r := range p.value.(*api.JobReports).Reports {
				ui.JobReport(w, &r, o)
			}
		})}
	}}
}
