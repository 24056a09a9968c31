package web

import (
	"cmp"
	"net/url"
	"slices"
	"strings"

	"github.com/hanode/hanode/internal/admin/health"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

const (
	// tableRows is how many services the table shows until the visitor asks for all.
	tableRows = 50
	// fewRows is the number of services up to which each row has all its buttons, not only the first.
	fewRows = 12
)

// serviceTable is the table of services by nodes. The query of the page selects (q, show), sorts (sort) and limits (rows) it.
// No row contains an age, so that rows change only when their services do.
type serviceTable struct {
	Query    url.Values
	Filters  []tableLink
	Sorts    map[string]tableLink
	Nodes    []tableLink
	Rows     []serviceRow
	Total    int
	Matching int
	ShowAll  string   // the address that shows every match; "": all are shown
	Bulk     []button // for the selected services; none if the visitor cannot run actions now
	FailBack *button  // for all services that are not on their preferred node
}

type tableLink struct {
	Text, Href string
	Chosen     string // the value of aria-current or aria-sort
}

type serviceRow struct {
	*api.Service
	Address string
	Word    ui.Word
	Remark  string
	Cells   []ui.Word // in the order of serviceTable.Nodes
	Outlook ui.Word
	Sites   *siteService
	Uptime  string
	Buttons []button
}

// serviceFilters are the values of the parameter "show".
var serviceFilters = []struct {
	key, text string
	passes    func(health.Row) bool
}{
	{"", "All", func(health.Row) bool { return true }},
	{"down", "Not serving", func(r health.Row) bool { return r.Rank >= health.InTransit }},
	{"degraded", "Degraded", func(r health.Row) bool { return r.Rank == health.Degraded }},
	{"manual", "Paused, held or stopped", func(r health.Row) bool { return r.Service.Operator != nil }},
}

// outlookWord is what happens to a served service if its active node fails. It is never red, so that it is not taken for an outage.
func outlookWord(st *api.Status, sv *api.Service) ui.Word {
	w := ui.ServiceWords(st, sv).Outlook
	if sv.EffectiveOutlook().IsDown() {
		w = ui.Word{Text: "would be " + w.Text, Tone: "warn"}
	}
	return w
}

// matching returns the services that a query selects, the worst first. Every word of the search must occur in a service's
// name, group, addresses, state or active node.
func matching(st *api.Status, query url.Values) (out []*api.Service) {
	terms := strings.Fields(strings.ToLower(query.Get("q")))
	rows := slices.DeleteFunc(health.Rows(st), func(r health.Row) bool {
		sv := r.Service
		for _, f := range serviceFilters {
			if f.key == query.Get("show") && !f.passes(r) {
				return true
			}
		}
		if len(terms) == 0 {
			return false
		}
		text := words(sv.Name, sv.Group, sv.Active, strings.Join(sv.ServedBy, " "), r.Summary)
		for _, id := range sv.Identity {
			text += " " + id.Address
		}
		text = strings.ToLower(text)
		return slices.ContainsFunc(terms, func(term string) bool { return !strings.Contains(text, term) })
	})
	for _, r := range rows {
		out = append(out, r.Service)
	}
	return out
}

func (v *view) serviceTable(st *api.Status, loss *ui.Loss) serviceTable {
	query := v.request.URL.Query()
	all, uptime := matching(st, query), v.uptimes()
	t := serviceTable{Query: query, Total: len(st.Services), Matching: len(all), Sorts: v.sortLinks(query.Get("sort"))}
	sortServices(all, query.Get("sort"), loss, uptime)
	for _, f := range serviceFilters {
		n := len(matching(st, url.Values{"show": {f.key}}))
		if chosen := f.key == query.Get("show"); n > 0 || chosen {
			t.Filters = append(t.Filters, tableLink{f.text + " " + decimal(uint64(n)), v.With("show", f.key), map[bool]string{true: "true"}[chosen]})
		}
	}
	for _, m := range st.Members {
		if slices.ContainsFunc(all, func(sv *api.Service) bool { return slices.Contains(sv.Nodes, m.Name) }) {
			t.Nodes = append(t.Nodes, tableLink{m.Name, v.With("node", m.Name), map[bool]string{true: "true"}[loss != nil && loss.Member == m.Name]})
		}
	}
	if len(all) > 1 && v.MayNot() == "" {
		t.Bulk, t.FailBack = v.bulkButtons(st, all)
	}
	if len(all) > tableRows && query.Get("rows") != "all" {
		all, t.ShowAll = all[:tableRows], v.With("rows", "all")
	}
	for _, sv := range all {
		row := v.serviceRow(st, sv, t.Nodes)
		if loss != nil && len(loss.Groups) > 0 {
			row.Outlook, row.Sites = loss.Effects[sv.Name], nil
		}
		if u, ok := uptime[sv.Name]; ok {
			row.Uptime = ui.Percent(u)
		}
		t.Rows = append(t.Rows, row)
	}
	return t
}

func (v *view) serviceRow(st *api.Status, sv *api.Service, nodes []tableLink) serviceRow {
	r := health.Of(st, sv)
	row := serviceRow{Service: sv, Word: ui.InTone(r, r.Summary), Sites: v.siteOf(sv)}
	if len(sv.Identity) > 0 {
		row.Address, _, _ = strings.Cut(sv.Identity[0].Address, "/")
		if more := len(sv.Identity) - 1; more > 0 {
			row.Address += " +" + decimal(uint64(more))
		}
	}
	for _, node := range nodes {
		row.Cells = append(row.Cells, ui.RoleOn(st, sv, node.Text))
	}
	if r.ServedHere() {
		row.Outlook = outlookWord(st, sv)
	}
	if st.Cluster.Quorum && !v.Sight.Old { // otherwise the headline says the same for every service
		row.Remark = remarkOn(st, sv, v.opts)
	}
	// Actions that interrupt a service are on its own page.
	row.Buttons = slices.DeleteFunc(v.serviceButtons(sv), func(b button) bool { return b.Loses })
	if row.Sites != nil && len(row.Buttons) == 0 && st.Cluster.Quorum {
		row.Buttons = row.Sites.Buttons
	}
	if len(st.Services) > fewRows {
		row.Buttons = row.Buttons[:min(1, len(row.Buttons))]
	}
	return row
}

// remarkOn is the one thing that an operator most needs to know about a service, in addition to its state.
func remarkOn(st *api.Status, sv *api.Service, o ui.Options) string {
	const longest = 200
	if sv.Note != "" {
		return beginning(ui.Clean(sv.Note), longest)
	}
	switch r := health.Of(st, sv); {
	case !sv.PausedUntil.IsZero():
		return "paused until " + o.Clock(sv.PausedUntil.Time)
	case r.Rank == health.Notable && r.ServedHere(): // such as an overdue backup
		for _, note := range ui.Notes(st, sv, o) {
			if note.Label != "group" {
				return beginning(words(note.Label, note.Text), longest)
			}
		}
	}
	return ""
}

// sortLinks returns a link for each sort key. A second click reverses the order.
func (v *view) sortLinks(chosen string) map[string]tableLink {
	links := map[string]tableLink{}
	for _, key := range []string{"name", "state", "availability"} {
		switch cmp.Or(chosen, "state") {
		case key:
			links[key] = tableLink{Href: v.With("sort", "-"+key), Chosen: "ascending"}
		case "-" + key:
			links[key] = tableLink{Href: v.With("sort", key), Chosen: "descending"}
		default:
			links[key] = tableLink{Href: v.With("sort", key)}
		}
	}
	return links
}

// sortServices takes the services with the worst first. If a member is selected, the default is to sort by the effect of its loss.
func sortServices(all []*api.Service, by string, loss *ui.Loss, uptime map[string]api.Uptime) {
	ratio := func(sv *api.Service) float64 {
		if r, known := uptime[sv.Name].Ratio(); known {
			return r
		}
		return 2 // last
	}
	key, reverse := strings.CutPrefix(by, "-")
	slices.SortStableFunc(all, func(a, b *api.Service) int {
		switch {
		case key == "name":
			return health.CompareNames(a.Name, b.Name)
		case key == "availability":
			return cmp.Compare(ratio(a), ratio(b))
		case key == "" && loss != nil:
			return cmp.Compare(ui.ToneRank(loss.Effects[b.Name].Tone), ui.ToneRank(loss.Effects[a.Name].Tone))
		}
		return 0
	})
	if reverse {
		slices.Reverse(all)
	}
}
