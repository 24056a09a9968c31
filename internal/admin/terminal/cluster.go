package terminal

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"

	tea "charm.land/bubbletea/v2"

	"github.com/hanode/hanode/internal/admin/action"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

// textPage shows the response to one request, as the command prints it.
func textPage[R, A any](title, command string, op api.Op[R, A], request R, draw func(io.Writer, A, ui.Options), actions ...url.Values) *page {
	return &page{title: title, command: command, offline: true, source: reading(op, request, seldom), draw: func(f *frame, p *page) content {
		return content{text: f.render(func(w io.Writer, o ui.Options) { draw(w, p.value.(A), o) }), options: options{actions: actions}}
	}}
}

func membersPage() *page {
	return &page{title: "Members", command: "member list", draw: func(f *frame, _ *page) content {
		c := content{details: 5, columns: []column{{title: "MEMBER", least: 12, cut: f.cutHost()}, {title: "ROLE"}, {title: "STATE"}, {title: "ACTIVE FOR"},
			{title: "LINKS", least: 6, cut: withoutRoundTrip}, {title: "CLOCK"}, {title: "LAST SEEN", optional: true}, {title: "VERSION", optional: true}, {title: "SITE", optional: true}}}
		for i := range f.st.Members {
			m := &f.st.Members[i]
			w, active := ui.MemberWords(f.st, m), 0
			if m.Leader && f.current {
				w.Role.Text += ", leader"
			}
			for i := range f.st.Services {
				if f.st.Services[i].Active == m.Name {
					active++
				}
			}
			services := word(api.Counted(int64(active), "service"))
			if m.Role != "node" {
				services = word("")
			}
			if !f.current {
				w.Links, w.Clock = word(""), word("")
			}
			c.rows = append(c.rows, row{id: m.Name, cells: []ui.Word{w.Name, w.Role, w.State, services, w.Links, w.Clock, w.LastSeen, w.Version, w.Site},
				detail: func() []string { return f.loss(m.Name, false) },
				options: func() options {
					return options{keys: []binding{f.link("enter", "open", func() *page { return memberPage(m.Name) })}, actions: memberActions(f.st, m)}
				}})
		}
		c.keys = []binding{
			f.link("c", "certificates", func() *page {
				return textPage("Certificates", "cert status", api.OpCertStatus, api.None{}, ui.Certs, form("cert-renew"), form("key-rotate"))
			}),
			f.link("v", "versions", func() *page {
				return textPage("Versions", "upgrade status", api.OpUpgradeStatus, api.None{}, ui.Upgrade, form("upgrade-finish"))
			}),
		}
		c.actions = clusterActions()
		return c
	}}
}

func withoutRoundTrip(links string, _ int) string {
	count, _, _ := strings.Cut(links, "  ")
	return count
}

// clusterActions returns the actions that have no field, including those of operations that this package does not know.
func clusterActions() (forms []url.Values) {
	for name, a := range action.All() {
		if !strings.Contains(a.Shell, "{") {
			forms = append(forms, form(name))
		}
	}
	slices.SortFunc(forms, func(a, b url.Values) int { return strings.Compare(a.Get("do"), b.Get("do")) })
	return forms
}

func memberActions(st *api.Status, m *api.Member) (forms []url.Values) {
	for _, name := range action.ForMember(st, m) {
		forms = append(forms, form(name, "member", m.Name))
	}
	return forms
}

// loss says what the failure of a member would do, with the services by name or by number.
func (f *frame) loss(member string, byName bool) []string {
	l := ui.LossOf(f.st, member)
	lines := f.wrap(l.Summary.Tone, l.Summary.Text)
	for _, g := range l.Groups {
		which := api.Counted(int64(len(g.Services)), "service")
		if byName || len(g.Services) == 1 {
			which = strings.Join(g.Services, ", ")
		}
		if byName {
			lines = slices.Concat(lines, f.wrap(g.Effect.Tone, g.Effect.Text+":"), f.field("", which))
		} else {
			lines = append(lines, f.wrap(plain, which+": "+g.Effect.Text)...)
		}
	}
	return lines
}

func memberPage(name string) *page {
	return &page{title: name, command: "member list", draw: func(f *frame, _ *page) content {
		m := f.st.Member(name)
		if m == nil {
			return content{empty: "The cluster has no member named " + name + "."}
		}
		w := ui.MemberWords(f.st, m)
		role := m.Role + ", no vote"
		if m.Vote {
			role = m.Role + ", voter"
		}
		text := slices.Concat(f.wrap(strong, name), []string{"  state    " + f.paint(w.State.Tone, w.State.Text)}, f.field("seen", w.LastSeen.Text), f.field("role", role),
			f.field("site", m.Site), f.field("version", m.Version), f.field("address", m.Advertise))
		for _, l := range m.Links {
			if f.current && l.State == "up" && l.RTTMs > 0 {
				l.State += ", " + ui.Span(l.RTTMs.D())
			} else if !f.current {
				l.State = "was " + l.State
			}
			text = append(text, f.field("link", l.Address+" "+l.State)...)
		}
		if op := m.Operator; op != nil {
			text = append(text, f.field(op.State, strings.TrimSuffix("by "+op.By+" since "+f.Clock(op.Since.Time)+": "+op.Reason, ": "))...)
		}
		return content{text: slices.Concat(text, []string{""}, f.loss(name, true)), options: options{actions: memberActions(f.st, m)}}
	}}
}

func sitesPage() *page {
	return &page{title: "Sites", command: "site status", source: reading(api.OpSiteStatus, api.SiteQuery{}, often), draw: func(f *frame, p *page) content {
		st := p.value.(*api.SiteStatus)
		c := content{details: 4, empty: "No service has a second site.", columns: []column{{title: "SERVICE", least: 14, cut: cutMiddle}, {title: "STATE"},
			{title: "OWNER", least: 8, cut: cutMiddle}, {title: "FAILOVER"}, {title: "POTENTIAL DATA LOSS", least: 19}}}
		reachable := map[string]bool{st.Site: true}
		var others []string
		for _, l := range st.Links {
			reachable[l.Site] = reachable[l.Site] || l.State == "connected"
			if !slices.Contains(others, l.Site) {
				others, c.actions = append(others, l.Site), append(c.actions, form("site-remove", "site", l.Site))
			}
		}
		for _, site := range others {
			if reachable[site] {
				c.above = append(c.above, f.wrap(plain, "Site "+site+" is reachable from "+st.Site+".")...)
			} else {
				c.above = append(c.above, f.wrap(bad, "Site "+site+" is unreachable from "+st.Site+".")...)
			}
		}
		details := func() *page {
			return textPage("Site status", "site status", api.OpSiteStatus, api.SiteQuery{}, ui.Sites)
		}
		c.keys = []binding{f.link("enter", "replicas and links", details)}
		for i := range st.Services {
			v := &st.Services[i]
			c.rows = append(c.rows, row{id: v.Name, cells: []ui.Word{word(v.Name), word(v.State), word(v.Holder), word(v.Failover), word(ui.SiteLoss(v))},
				detail: func() []string {
					texts := slices.Concat([]string{v.Name + ": if " + v.Holder + " fails: " + v.IfLost}, ui.SiteFindings(v), v.Notes)
					for i := range texts {
						texts[i] = sentence(texts[i])
					}
					return f.wrap(plain, strings.Join(texts, " "))
				},
				options: func() options {
					return options{actions: []url.Values{form(action.BetweenSites(v, reachable[v.Holder] && reachable[v.Other]), "service", v.Name)}}
				}})
		}
		return c
	}}
}

func specsPage() *page {
	return &page{title: "Spec", command: "spec log", source: reading(api.OpSpecLog, api.None{}, seldom), draw: func(f *frame, p *page) content {
		c := content{details: 3, empty: "No spec has been applied yet.", options: options{keys: f.editKey()},
			columns: []column{{title: "VERSION"}, {title: "TIME"}, {title: "BY", least: 8}, {title: "CHANGE", least: 10}}}
		log := p.value.([]api.SpecChange)
		for i, l := range slices.Backward(log) {
			version := fmt.Sprint(l.Version)
			c.rows = append(c.rows, row{id: version, cells: []ui.Word{word(version), word(f.Clock(l.At.Time)), word(l.By), word(l.Summary)}, hidden: l.Reason,
				detail: func() []string {
					return f.wrap(plain, strings.TrimSuffix(l.Summary+". Reason: "+l.Reason, " Reason: "))
				},
				options: func() (o options) {
					o.keys = []binding{f.link("enter", "show", func() *page { return specPage(l.Version) })}
					if i > 0 {
						o.keys = append(o.keys, f.link("d", "diff", func() *page { return diffPage(log[i-1].Version, l.Version) }))
					}
					if latest := log[len(log)-1].Version; l.Version != latest {
						o.actions = []url.Values{form("revert", "back", version, "version", fmt.Sprint(latest))}
					}
					return o
				}})
		}
		return c
	}}
}

// editKey hands the terminal to hanode spec edit, which shows the plan and asks for confirmation.
func (f *frame) editKey() []binding {
	if f.blocked() != "" {
		return nil
	}
	return []binding{{"E", "edit", func() tea.Cmd { return f.m.execute("spec edit") }}}
}

func specPage(version uint64) *page {
	return textPage(fmt.Sprint("Spec version ", version), fmt.Sprint("spec show ", version), api.OpSpec, version, func(w io.Writer, s *api.SpecText, _ ui.Options) {
		io.WriteString(w, ui.CleanLines(s.Text))
	})
}

func diffPage(from, to uint64) *page {
	fetch := func(ctx context.Context, b api.Backend, previous any) (_ any, err error) {
		if previous != nil { // versions never change
			return previous, nil
		}
		var texts [2]*api.SpecText
		for i, version := range []uint64{from, to} {
			if texts[i], err = api.OpSpec.Get(ctx, b, version); err != nil {
				return nil, err
			}
		}
		var diff strings.Builder
		ui.Diff(&diff, fmt.Sprint("version ", from), texts[0].Text, fmt.Sprint("version ", to), texts[1].Text, ui.Options{})
		return diff.String(), nil
	}
	return &page{title: fmt.Sprint("Changes in version ", to), offline: true, source: source{every: seldom, fetch: fetch},
		draw: func(f *frame, p *page) content {
			c := content{empty: "The two versions are identical."}
			for line := range strings.Lines(p.value.(string)) {
				c.text = append(c.text, f.paint(map[byte]string{'+': good, '-': bad}[line[0]], strings.ReplaceAll(strings.TrimSuffix(line, "\n"), "\t", "    ")))
			}
			return c
		}}
}

// clustersPage lists the clusters. It works while any of them is unreachable.
func clustersPage() *page {
	return &page{title: "Clusters", offline: true, draw: func(f *frame, _ *page) content {
		c := content{details: 3, columns: []column{{title: "CLUSTER", least: 12, cut: cutMiddle}, {title: "ACCESS"}, {title: "STATE", least: 30}}}
		for i, s := range f.m.sessions {
			st, _ := s.snapshot(f.Now)
			h, access := s.headline(f.Now), s.Role
			if s.StateDir != "" {
				access = "local"
			}
			c.rows = append(c.rows, row{id: fmt.Sprint(i), cells: []ui.Word{word(s.name(st)), word(access), {Text: h.Line(), Tone: levelTone(h.Level)}},
				detail: func() []string { return slices.Concat(f.wrap(plain, h.Line()+" "+h.Detail), f.wrap(plain, s.Command)) },
				options: func() options {
					return options{keys: []binding{{"enter", "open", func() tea.Cmd {
						f.m.session = s
						f.m.showTab(0)
						return nil
					}}}}
				}})
		}
		return c
	}}
}
