package terminal

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"time"

	tea "charm.land/bubbletea/v2"

	"github.com/hanode/hanode/internal/admin/action"
	"github.com/hanode/hanode/internal/admin/health"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
)

// How often pages repeat their own requests.
const (
	often  = 2 * time.Second
	seldom = 10 * time.Second
)

// tabs returns the pages that have a number.
func tabs() []*page {
	return []*page{servicesPage(), membersPage(), alarmsPage(), incidentsPage(), logPage(""), availabilityPage(), sitesPage(), specsPage()}
}

// serviceOrders are the ways to sort the services. Ties are sorted by name.
var serviceOrders = []struct {
	name    string
	compare func(a, b health.Row) int
}{
	{"problems first", func(a, b health.Row) int { return cmp.Compare(b.Rank, a.Rank) }},
	{"by name", func(_, _ health.Row) int { return 0 }},
	{"by active node", func(a, b health.Row) int { return cmp.Compare(a.Service.Active, b.Service.Active) }},
	{"by latest change", func(a, b health.Row) int { return b.Service.Since.Compare(a.Service.Since.Time) }},
}

func presentClientsWord(r health.Row) ui.Word {
	if r.Blocked() {
		return ui.Word{Text: "READS ONLY", Tone: bad}
	}
	return clientsWord(r.Clients)
}

func clientsWord(c api.Clients) ui.Word {
	switch c {
	case api.ClientsServed:
		return ui.Word{Text: "served", Tone: good}
	case api.ClientsDown:
		return ui.Word{Text: "DOWN", Tone: bad}
	case api.ClientsNone:
		return word("")
	}
	return word("unknown")
}

func servicesPage() *page {
	return &page{title: "Services", command: "status", draw: func(f *frame, p *page) content {
		host := f.cutHost()
		c := content{above: f.situation(), details: 3, empty: "The cluster has no services. Press : and type apply FILE to add one.", columns: []column{
			{title: "SERVICE", least: 14, cut: cutMiddle}, {title: "CLIENTS"}, {title: "STATE", least: 10}, {title: "ACTIVE", least: 8, cut: host},
			{title: "STANDBY", least: 11, cut: cutStandby(host)}, {title: "PROTECTION"}, {title: "SINCE", optional: true}, {title: "IF THE ACTIVE FAILS", optional: true},
		}}
		services := health.Rows(f.st)
		slices.SortFunc(services, func(a, b health.Row) int {
			return cmp.Or(serviceOrders[p.mode].compare(a, b), health.CompareNames(a.Service.Name, b.Service.Name))
		})
		for _, r := range services {
			v := r.Service
			w := ui.ServiceWords(f.st, v)
			if v.Run == "everywhere" && len(ui.ServingNodes(f.st, v)) == len(v.Nodes) {
				w.Active = word("everywhere")
			} else if ui.StandbyState(f.st, v) == "ready" {
				w.Standby = word(v.Standby)
			}
			c.rows = append(c.rows, row{id: v.Name, hidden: v.Group + " " + strings.Join(v.ProtectionReasons, " "),
				cells:  []ui.Word{w.Name, presentClientsWord(r), w.State, w.Active, w.Standby, ui.InTone(r, r.Protection), w.Since, w.Outlook},
				detail: func() []string { return f.serviceDetail(v) },
				options: func() options {
					o := f.serviceOptions(v)
					o.keys = slices.Concat([]binding{f.link("enter", "open", func() *page { return servicePage(v.Name) })}, o.keys, markKeys(f, p, v.Name))
					return o
				}})
		}
		c.keys = []binding{{"s", "sort", func() tea.Cmd {
			p.mode, p.cursor = (p.mode+1)%len(serviceOrders), ""
			f.m.say(plain, "Sorted "+serviceOrders[p.mode].name+".")
			return nil
		}}}
		if id := f.headline.Incident; id != "" {
			c.keys = slices.Insert(c.keys, 0, f.link("i", "incident", func() *page { return incidentPage(id) }))
			if slices.ContainsFunc(f.st.Incidents, func(in api.Incident) bool { return in.ID == id && in.AckedBy == "" }) {
				c.actions = append(c.actions, form("incident-ack", "incident", id))
			}
		}
		c.bulk, c.marking = bulkActions(f.st, services, p.marked), len(p.marked) > 0
		return c
	}}
}

// cutStandby shortens "NAME" or "NAME STATE". The state matters more than the name.
func cutStandby(host func(string, int) string) func(string, int) string {
	return func(text string, n int) string {
		name, state, _ := strings.Cut(text, " ")
		switch rest := n - width(state) - 1; {
		case state == "":
			return host(name, n)
		case rest >= 5:
			return host(name, rest) + " " + state
		}
		return state
	}
}

// situation continues the headline on the first page.
func (f *frame) situation() []string {
	texts := []string{f.headline.Detail, f.headline.Action}
	if f.failure != nil {
		texts = slices.Insert(texts, 0, sentence(f.failure.What))
	}
	if f.current && f.st.Cluster.Quorum {
		texts = append(texts, ui.HeadOf(f.st).More...)
	}
	lines := f.limit(f.wrap(plain, strings.Join(texts, " ")), f.space/3-1)
	var kinds []string
	open, tone := 0, warn
	note := func(severity, name string) {
		if open++; !slices.Contains(kinds, name) {
			kinds = append(kinds, name)
		}
		if severity == "crit" {
			tone = bad
		}
	}
	for _, in := range f.st.Incidents {
		if in.AckedBy == "" {
			note(in.Severity, string(in.Cause)+" incident")
		}
	}
	for _, a := range ui.WorstFirst(incident.Standalone(f.st)) {
		if a.AckedBy == "" {
			note(a.Severity, a.Code)
		}
	}
	if open > 0 {
		lines = append(lines, f.paint(tone, cutEnd(ui.Clean(fmt.Sprintf("%d unacknowledged (press 3): %s", open, strings.Join(kinds, ", "))), f.Width)))
	}
	return lines
}

// serviceDetail has the full name of a service, and the most important thing about it that its row does not show.
func (f *frame) serviceDetail(v *api.Service) []string {
	texts := []string{v.Name}
	switch clients := incident.ClientsOf(f.st, v); {
	case clients == api.ClientsServed && v.Run != "everywhere" && v.State != api.StateAway:
		texts = append(texts, "runs on "+v.Active+". If that node fails: "+v.IfActiveFails+".")
	default:
		texts[0] += ": " + ui.ServiceWords(f.st, v).State.Text + "."
	}
	if v.Note != "" {
		texts = append(texts, sentence(v.Note))
	}
	if move := ui.MoveOf(f.st, v); move != nil && v.LastMove.Kind != "start" {
		texts = append(texts, move.Title+".")
	}
	return f.wrap(plain, strings.Join(texts, " "))
}

// markKeys select services for a bulk action.
func markKeys(f *frame, p *page, name string) []binding {
	return []binding{
		{"space", "mark", func() tea.Cmd {
			if p.marked == nil {
				p.marked = map[string]bool{}
			}
			if p.marked[name] = !p.marked[name]; !p.marked[name] {
				delete(p.marked, name)
			}
			p.move("down", f.body(p))
			return nil
		}},
		{"*", "mark all shown", func() tea.Cmd {
			p.marked = map[string]bool{}
			for _, r := range f.body(p).rows {
				p.marked[r.id] = true
			}
			return nil
		}},
	}
}

// bulkActions returns each action that fits some of the marked services, with the forms of those services.
func bulkActions(st *api.Status, services []health.Row, marked map[string]bool) (all [][]url.Values) {
	forms := map[string][]url.Values{}
	for _, r := range services {
		v := r.Service
		if marked[v.Name] {
			for _, name := range ui.ServiceActions(st, v) {
				forms[name] = append(forms[name], form(name, "service", v.Name))
			}
		}
	}
	for _, name := range []string{"switchover", "failback", "pause", "resume", "clear", "start", "restart", "stop"} {
		if len(forms[name]) > 0 {
			all = append(all, forms[name])
		}
	}
	return all
}

// serviceOptions are the same in the list and on the page of a service.
func (f *frame) serviceOptions(v *api.Service) (o options) {
	name := v.Name
	names := ui.ServiceActions(f.st, v)
	if v.Run != "everywhere" && v.State != api.StateAway {
		names = append(names, "arrange", "avoid", "clear", "failover", "force")
	}
	for i, a := range names {
		if slices.Index(names, a) == i {
			o.actions = append(o.actions, form(a, "service", name))
		}
	}
	if m := f.st.Member(v.Active); m != nil && m.Operator == nil {
		o.actions = append(o.actions, form("drain", "member", m.Name))
	}
	o.keys = []binding{
		f.link("o", "output", func() *page { return outputPage(name) }),
		f.link("x", "explain", func() *page { return f.explainPage(name) }),
		f.link("l", "log", func() *page { return logPage(name) }),
		f.link("a", "availability", func() *page { return uptimePage(name) }),
		f.link("c", "checks", func() *page { return checksPage(name) }), // the status has only the checks of the node that reports it
	}
	if len(v.Volumes)+len(v.Regions) > 0 {
		o.keys = append(o.keys, f.link("d", "data", func() *page { return dataPage(name) }))
	}
	if len(v.Archives) > 0 {
		o.keys = append(o.keys, f.link("r", "restore points", func() *page { return restorePage(name) }))
	}
	if len(v.Jobs) > 0 {
		o.keys = append(o.keys, f.link("b", "backups and drills", func() *page { return reportsPage(name) }))
	}
	o.actions = append(o.actions, jobActions(v)...)
	return o
}

// ofService draws a page about a service that may have been removed since the page was opened.
func ofService(name string, draw func(*frame, *page, *api.Service) content) func(*frame, *page) content {
	return func(f *frame, p *page) content {
		if v := f.st.Service(name); v != nil {
			return draw(f, p, v)
		}
		return content{empty: "The cluster has no service named " + name + "."}
	}
}

func servicePage(name string) *page {
	return &page{title: name, command: "status " + name, draw: ofService(name, func(f *frame, _ *page, v *api.Service) content {
		w := ui.ServiceWords(f.st, v)
		clients := presentClientsWord(health.Of(f.st, v))
		text := slices.Concat(f.wrap(strong, name), []string{"  clients  " + f.paint(clients.Tone, clients.Text)},
			f.field("state", fmt.Sprintf("%s, epoch %s, since %s", w.State.Text, w.Epoch.Text, f.Clock(v.Since.Time))))
		for _, node := range v.Nodes {
			text = append(text, f.field("node", node+": "+ui.RoleOn(f.st, v, node).Text)...)
		}
		if incident.ClientsOf(f.st, v) == api.ClientsServed {
			text = append(text, f.field("outlook", "If the active node fails: "+w.Outlook.Text)...)
		}
		for _, id := range v.Identity {
			text = append(text, f.field("address", fmt.Sprintf("%s on %s, %s", id.Address, cmp.Or(id.Interface, "its default interface"), id.State))...)
		}
		for _, volume := range v.Volumes {
			text = append(text, f.field("volume", fmt.Sprintf("%s at %s, mode %s", volume.Name, volume.Path, volume.Mode))...)
		}
		// The notes have the processes and checks that are not healthy.
		for _, process := range v.Processes {
			if process.State == "running" && f.current {
				text = append(text, f.field("process", process.Name+" running on "+f.st.Node+", "+api.Counted(int64(process.Restarts), "restart"))...)
			}
		}
		for _, check := range v.Checks {
			if check.State == "ok" && f.current {
				text = append(text, f.field("check", check.Name+" ok on "+cmp.Or(check.From, f.st.Node))...)
			}
		}
		if move := ui.MoveOf(f.st, v); move != nil {
			parts := slices.DeleteFunc([]string{move.Title + " (" + v.LastMove.Decision + ")", move.Why, move.Measured}, func(s string) bool { return s == "" })
			text = append(text, f.field("moved", strings.Join(parts, "; "))...)
		}
		for _, note := range ui.Notes(f.st, v, f.Options) {
			text = append(text, f.field(note.Label, note.Text)...)
		}
		return content{text: text, options: f.serviceOptions(v)}
	})}
}

func checksPage(name string) *page {
	return &page{title: "Checks of " + name, command: "check list " + name, source: reading(api.OpChecks, api.None{}, often), draw: func(f *frame, p *page) content {
		c := content{details: 4, empty: name + " has no checks.", columns: []column{
			{title: "CHECK", least: 10, cut: cutMiddle}, {title: "NODE", least: 10, cut: f.cutHost()}, {title: "STATE"}, {title: "OUTPUT", least: 6}}}
		for _, k := range p.value.([]api.CheckLine) {
			if k.Service != name {
				continue
			}
			toggle := "check-pause"
			if k.State == "paused" {
				toggle, k.Output = "check-resume", "until "+f.Clock(k.PausedUntil.Time)+", by "+k.PausedBy
			}
			state := ui.Word{Text: k.State, Tone: cmp.Or(map[string]string{"ok": good, "failed": bad}[k.State], warn)}
			c.rows = append(c.rows, row{id: k.Name + " " + k.Node, cells: []ui.Word{word(k.Name), word(k.Node), state, word(k.Output)},
				detail: func() []string {
					return f.wrap(plain, fmt.Sprintf("%s (%s, every %s): %s", k.Name, k.Kind, ui.Span(k.EveryMs.D()), cmp.Or(k.Output, "no output")))
				},
				options: func() options {
					return options{actions: []url.Values{form("check-run", "service", name, "check", k.Name), form(toggle, "service", name, "check", k.Name)}}
				}})
		}
		return c
	}}
}

func dataPage(name string) *page {
	fetch := func(ctx context.Context, b api.Backend, _ any) (any, error) {
		return api.CallVolume(ctx, b, api.VolumeRequest{Action: api.VolumeStatus, Service: name}, nil)
	}
	return &page{title: "Data of " + name, command: "volume status " + name, source: source{every: often, fetch: fetch}, draw: ofService(name, func(f *frame, p *page, v *api.Service) content {
		answer := p.value.(*api.VolumeAnswer)
		c := content{text: f.render(func(w io.Writer, o ui.Options) { ui.Volume(w, answer, o) })}
		for _, n := range answer.Nodes {
			for _, a := range action.ForReplica(v, n.Node, n.State) {
				c.actions = append(c.actions, form(a, "service", name, "node", n.Node))
			}
		}
		for _, volume := range v.Volumes {
			for _, set := range volume.SetAside {
				c.actions = append(c.actions, form("discard", "service", name, "set", set.Set, "node", set.Member))
			}
		}
		return c
	})}
}

// How much of a service's output the console keeps. All of it is laid out for each screen.
const (
	maxOutput      = api.MaxOutputLines
	maxOutputBytes = 256 << 10
)

// newestOutput returns the end of the lines that is within both limits.
func newestOutput(lines []api.OutputLine) []api.OutputLine {
	size := 0
	for i, l := range slices.Backward(lines) {
		if size += len(l.Text); size > maxOutputBytes || len(lines)-i > maxOutput {
			return slices.Clone(lines[i+1:])
		}
	}
	return lines
}

func outputPage(name string) *page {
	fetch := func(ctx context.Context, b api.Backend, previous any) (any, error) {
		old, _ := previous.(*api.Output)
		if old == nil {
			old = new(api.Output)
		}
		out, err := api.OpOutput.Get(ctx, b, api.OutputQuery{Service: name, Lines: 500, After: old.Cursor})
		if err != nil {
			return nil, err
		}
		out.Lines = newestOutput(slices.Concat(old.Lines, out.Lines))
		return out, nil
	}
	return &page{title: "Output of " + name, command: "service logs " + name + " -f", live: true, source: source{every: often, fetch: fetch}, draw: func(f *frame, p *page) content {
		out := p.value.(*api.Output)
		c := content{empty: name + " has no recorded output.", options: options{keys: []binding{{"f", "follow", func() tea.Cmd {
			p.paused = false
			return nil
		}}}}}
		for _, missing := range out.Missing {
			c.above = append(c.above, f.wrap(warn, missing.Why)...)
		}
		host := cutAmong(out.Nodes)
		for _, l := range out.Lines {
			c.text = append(c.text, ui.Clean(f.Clock(l.At.Time)+" "+host(l.Node, 16)+" "+l.Process+": "+ui.OutputText(l.Text)))
		}
		return c
	}}
}
