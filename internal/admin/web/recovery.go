package web

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

// Rows of the tables on the recovery page.
const (
	shownReports   = 20
	shownBookmarks = 50
)

// recoveryPage shows the restore points of a service, and its drills and backups.
type recoveryPage struct {
	Service  *api.Service
	Timeline *timeline
	Failed   *api.Error // the archives could not be read
	Zone     string
	Window   string
	Selected *selectedPoint
	Actions  []button // for Selected

	Bookmarks     []bookmarkRow
	MoreBookmarks int
	Periods       []periodRow

	Jobs          []jobRow
	Reports       []reportRow
	ReportsFailed *api.Error
	Missing       []string // nodes whose reports are not listed
}

type bookmarkRow struct {
	Name, Href string
	At         api.Time
	Nodes      []string
	Diverged   bool
}

// periodRow is a range or a gap.
type periodRow struct {
	Node        string
	From, Until api.Time
	What        ui.Word
	Why         string
	Href        string // selects its last point
}

type jobRow struct {
	Name    string
	Text    string
	Tone    string
	Buttons []button
}

type reportRow struct {
	*api.JobReport
	Href   string
	Result ui.Word
	Took   string
}

// RecoveryHref is the address of a service's recovery page, or "" if it has no archive and no job.
func (v *view) RecoveryHref(sv *api.Service) string {
	if len(sv.Archives)+len(sv.Jobs) == 0 {
		return ""
	}
	return v.recoveryPath(sv.Name)
}

func (v *view) recoveryPath(service string) string {
	return "/c/" + url.PathEscape(v.Key) + "/service/" + url.PathEscape(service) + "/recovery"
}

func (s *Server) recovery(w http.ResponseWriter, r *http.Request) {
	v, sv := s.serviceOf(w, r, "data")
	if sv == nil {
		return
	}
	v.Title = "Recovery of " + sv.Name + " · " + v.Name
	now, q := v.Sight.Status.At.Time, r.URL.Query()
	p := recoveryPage{Service: sv, Zone: now.In(v.opts.Zone).Format("MST")}
	if len(sv.Archives) > 0 {
		a, err := ask(r.Context(), v.feed, "archives of "+sv.Name, slowly/5, func(ctx context.Context, b api.Backend) (*api.Archives, error) {
			return api.OpRewindList.Get(ctx, b, api.RewindQuery{Service: sv.Name})
		})
		if p.Failed = api.AsError(err); err == nil {
			v.Facts, p.Selected = a, v.selectPoint(a.Nodes, q.Get("when"), q.Get("node"))
			p.Timeline = v.timelineOf(a.Nodes, now, p.Selected)
			p.Window, p.Actions = p.Timeline.window, v.pointButtons(sv, p.Selected)
			p.list(a.Nodes)
		}
	}
	for i := range sv.Jobs {
		p.Jobs = append(p.Jobs, v.jobRow(sv, &sv.Jobs[i], now))
	}
	if len(sv.Jobs) > 0 {
		reports, err := v.reports(r.Context(), api.JobQuery{Service: sv.Name, Limit: shownReports})
		if p.ReportsFailed = api.AsError(err); err == nil {
			p.Missing = reports.Missing
			for i := range reports.Reports {
				p.Reports = append(p.Reports, v.reportRow(&reports.Reports[i]))
			}
		}
	}
	s.show(w, http.StatusOK, v, "recovery", p)
}

// list fills the tables that have the same content as the timeline.
func (p *recoveryPage) list(archives []api.Archive) {
	href := func(when, node string) string {
		q := url.Values{"when": {when}, "window": {p.Window}}
		if node != "" {
			q.Set("node", node)
		}
		return "?" + q.Encode() + "#point"
	}
	for _, a := range archives {
		for _, b := range a.Bookmarks {
			i := slices.IndexFunc(p.Bookmarks, func(row bookmarkRow) bool { return row.Name == b.Bookmark && row.At.Equal(b.Time.Time) })
			if i < 0 {
				i = len(p.Bookmarks)
				p.Bookmarks = append(p.Bookmarks, bookmarkRow{Name: b.Bookmark, At: b.Time, Href: href(b.Bookmark, ""), Diverged: b.Diverged})
			}
			p.Bookmarks[i].Nodes = append(p.Bookmarks[i].Nodes, a.Node)
		}
		first := len(p.Periods)
		for _, r := range a.Ranges {
			row := periodRow{Node: a.Node, From: r.From, Until: r.Until, What: ui.Word{Text: "restorable", Tone: "good"}, Href: href(r.Until.Format(time.RFC3339), "")}
			if r.Diverged {
				row.What, row.Why, row.Href = ui.Word{Text: "diverged", Tone: "warn"}, "A failover discarded these writes.", href(r.Last, a.Node)
			}
			p.Periods = append(p.Periods, row)
		}
		for _, g := range a.Gaps {
			p.Periods = append(p.Periods, periodRow{Node: a.Node, From: g.From, Until: g.Until, What: ui.Word{Text: "gap", Tone: "bad"}, Why: g.Why})
		}
		slices.SortStableFunc(p.Periods[first:], func(a, b periodRow) int { return b.From.Compare(a.From.Time) })
	}
	slices.SortStableFunc(p.Bookmarks, func(a, b bookmarkRow) int { return b.At.Compare(a.At.Time) })
	p.Bookmarks, p.MoreBookmarks = p.Bookmarks[:min(len(p.Bookmarks), shownBookmarks)], max(0, len(p.Bookmarks)-shownBookmarks)
}

// pointButtons are the actions for a restore point that a node of this site has.
func (v *view) pointButtons(sv *api.Service, p *selectedPoint) (out []button) {
	if p == nil || len(p.local) == 0 {
		return nil
	}
	// The daemon prefers a standby for a drill, whether or not it has the point.
	drillOn, rewindOn := p.local[max(0, slices.IndexFunc(p.local, func(n string) bool { return n != sv.Active }))], ""
	if p.exact {
		rewindOn = p.local[0]
	}
	if slices.ContainsFunc(sv.Jobs, func(j api.Job) bool { return j.Kind == api.JobDrill }) {
		out = append(out, v.button("drill", "service", sv.Name, "when", p.When, "node", drillOn))
	}
	if sv.State != api.StateAway {
		out = append(out, v.button("rewind-to", "service", sv.Name, "when", p.When, "node", rewindOn))
	}
	return out
}

func (v *view) jobRow(sv *api.Service, j *api.Job, now time.Time) jobRow {
	row := jobRow{Name: jobName(j.Kind, j.Name), Text: ui.JobText(j, now, v.opts)}
	if j.Failing || j.Overdue {
		row.Tone = "bad"
	}
	switch {
	case j.Kind == api.JobDrill && j.Running != nil:
		row.Buttons = []button{v.button("drill-stop", "service", sv.Name)}
	case j.Running != nil || j.Elsewhere:
	case j.Kind == api.JobDrill:
		row.Buttons = []button{v.button("drill", "service", sv.Name)}
	default:
		b := v.button("backup", "service", sv.Name, "name", j.Name)
		b.About += " with " + j.Name
		row.Buttons = []button{b}
	}
	return row
}

func jobName(kind, name string) string {
	if kind == api.JobDrill {
		return "Drill"
	}
	return "Backup " + name
}

func (v *view) reports(ctx context.Context, q api.JobQuery) (*api.JobReports, error) {
	return ask(ctx, v.feed, "reports of "+q.Service+" "+q.ID, slowly/2, func(ctx context.Context, b api.Backend) (*api.JobReports, error) {
		return api.OpJobReports.Get(ctx, b, q)
	})
}

func (v *view) reportRow(r *api.JobReport) reportRow {
	row := reportRow{JobReport: r, Href: v.recoveryPath(r.Service) + "/" + url.PathEscape(r.ID), Result: ui.Word{Text: r.Result, Tone: "warn"}, Took: "-"}
	if tone, ok := map[string]string{api.JobSucceeded: "good", api.JobFailed: "bad"}[r.Result]; ok {
		row.Result.Tone = tone
	}
	if !r.Ended.IsZero() {
		row.Took = ui.Span(r.Ended.Sub(r.Started.Time))
	}
	return row
}

// Job names the block that the run belongs to.
func (r reportRow) Job() string { return jobName(r.Kind, r.Name) }

// jobReport shows one run of a drill or backup.
func (s *Server) jobReport(w http.ResponseWriter, r *http.Request) {
	v, sv := s.serviceOf(w, r, "data")
	if sv == nil {
		return
	}
	var p struct {
		Report *reportRow
		Failed *api.Error
		Back   string
	}
	v.Title, p.Back = "Report for "+sv.Name+" · "+v.Name, v.recoveryPath(sv.Name)
	reports, err := v.reports(r.Context(), api.JobQuery{Service: sv.Name, ID: r.PathValue("id")})
	switch {
	case err != nil:
		p.Failed = api.AsError(err)
	case len(reports.Reports) == 0:
		p.Failed = &api.Error{What: "No reachable node has this report.", Why: "Each report is stored on the node that ran the job, which keeps only the latest ones."}
	default:
		row := v.reportRow(&reports.Reports[0])
		p.Report, v.Facts = &row, row.JobReport
	}
	s.show(w, http.StatusOK, v, "job-report", p)
}
