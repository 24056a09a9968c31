package web

import (
	"cmp"
	"net/url"
	"slices"
	"strings"

	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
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
	passes    func(*api.Status, *api.Service) bool
}{
	{"", "All", func(*api.Status, *api.Service) bool { return true }},
	{"down", "Not serving", func(st *api.Status, sv *api.Service) bool { return isDown(st, sv) }},
	{"degraded", "Degraded", func(st *api.Status, sv *api.Service) bool { return sv.Protection == api.Degraded && !isDown(st, sv) }},
	{"manual", "Paused, held or stopped", func(_ *api.Status, sv *api.Service) bool { return sv.Operator != nil }},
}

// servedHere reports whether a node of this site serves the service. Only then does its outlook apply.
func servedHere(st *api.Status, sv *api.Service) bool {
	return sv.State != api.StateAway && incident.ClientsOf(st, sv) == api.ClientsServed
}

// outlookWord is what happens to a served service if its active node fails. It is never red, so that it is not taken for an outage.
func outlookWord(st *api.Status, sv *api.Service) ui.Word {
	w := ui.ServiceWords(st, sv).Outlook
	if sv.EffectiveOutlook().IsDown() {
		w = ui.Word{Text: "would be " + w.Text, Tone: "warn"}
	}
	return w
}

func isDown(st *api.Status, sv *api.Service) bool {
	return sv.Protection == api.Down || incident.ClientsOf(st, sv) == api.ClientsDown
}

// matching returns the services that a query selects, the worst first. Every word of the search must occur in a service's
// name, group, addresses, state or active node.
func matching(st *api.Status, query url.Values) []*api.Service {
	terms := strings.Fields(strings.ToLower(query.Get("q")))
	return slices.DeleteFunc(worstFirst(st), func(sv *api.Service) bool {
		for _, f := range serviceFilters {
			if f.key == query.Get("show") && !f.passes(st, sv) {
				return true
			}
		}
		if len(terms) == 0 {
			return false
		}
		text := words(sv.Name, sv.Group, sv.Active, strings.Join(sv.ServedBy, " "), stateWord(st, sv).Text)
		for _, id := range sv.Identity {
			text += " " + id.Address
		}
		text = strings.ToLower(text)
		return slices.ContainsFunc(terms, func(term string) bool { return !strings.Contains(text, term) })
	})
}

// stateWord is the state of a service in one word. It is green only if clients are served and the service would survive a failure.
func stateWord(st *api.Status, sv *api.Service) ui.Word {
	state := ui.ServiceWords(st, sv).State
	switch clients := incident.ClientsOf(st, sv); {
	case st.Source == api.SourceLastKnown:
		return state
	case sv.State == api.StateAway:
		return ui.Word{Text: state.Text, Tone: map[string]string{api.Degraded: "warn", api.Down: "bad"}[sv.Protection]}
	case clients == api.ClientsServed && sv.Protection == api.Protected:
		return ui.Word{Text: api.Protected, Tone: "good"}
	case clients == api.ClientsServed:
		return ui.Word{Text: api.Degraded, Tone: "warn"}
	case clients == api.ClientsNone:
		return ui.Word{Text: sv.State}
	case clients == api.ClientsUnknown:
		return ui.Word{Text: "unknown", Tone: "warn"}
	case sv.State == api.StateFailed || sv.State == api.StateActive:
		return ui.Word{Text: api.Down, Tone: "bad"}
	}
	return state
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
	row := serviceRow{Service: sv, Word: stateWord(st, sv), Sites: v.siteOf(sv)}
	if len(sv.Identity) > 0 {
		row.Address, _, _ = strings.Cut(sv.Identity[0].Address, "/")
		if more := len(sv.Identity) - 1; more > 0 {
			row.Address += " +" + decimal(uint64(more))
		}
	}
	for _, node := range nodes {
		row.Cells = append(row.Cells, ui.RoleOn(st, sv, node.Text))
	}
	if servedHere(st, sv) {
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
	switch {
	case !sv.PausedUntil.IsZero():
		return "paused until " + o.Clock(sv.PausedUntil.Time)
	case sv.Protection == api.Protected && !ui.Well(sv) && sv.State == api.StateActive: // such as an overdue backup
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
			return compareNames(a.Name, b.Name)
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

// compareNames orders names alphabetically, but web2 before web10.
func compareNames(a, b string) int {
	stemA, stemB := strings.TrimRight(a, "0123456789"), strings.TrimRight(b, "0123456789")
	return cmp.Or(strings.Compare(stemA, stemB), cmp.Compare(number(a[len(stemA):]), number(b[len(stemB):])), strings.Compare(a, b))
}

func protectionRank(p string) int {
	return slices.Index([]string{api.Protected, api.Degraded, api.Down}, p)
}

// worstFirst returns the services of st, beginning with those that need attention.
func worstFirst(st *api.Status) []*api.Service {
	out := make([]*api.Service, len(st.Services))
	rank := make(map[*api.Service]int, len(out))
	for i := range st.Services {
		sv := &st.Services[i]
		out[i], rank[sv] = sv, 2*protectionRank(sv.Protection)
		switch {
		case isDown(st, sv):
			rank[sv] = 2 * protectionRank(api.Down)
		case rank[sv] == 0 && (sv.State == api.StateStopped || sv.State == api.StateAway):
			rank[sv] = -1
		case !ui.Well(sv):
			rank[sv]++
		}
	}
	slices.SortFunc(out, func(a, b *api.Service) int {
		return cmp.Or(cmp.Compare(rank[b], rank[a]), compareNames(a.Name, b.Name))
	})
	return out
}
