package terminal

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	tea "charm.land/bubbletea/v2"

	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
)

// The smallest terminal in which a plan can be read.
const (
	minWidth  = 60
	minHeight = 16
)

// frame is what one screen is drawn from.
type frame struct {
	pen
	m        *model
	st       *api.Status // nil: nothing is known
	current  bool
	failure  *api.Error // why the cluster does not respond
	headline api.Headline
	head     []string
	space    int // lines between the head and the keys
}

func (m *model) frame() *frame {
	now := m.now()
	f := &frame{m: m, pen: pen{ui.Options{Width: max(m.width, minWidth), Colour: m.cfg.Color, Zone: m.cfg.Zone, Now: now}}, failure: m.failure(now)}
	f.st, f.current = m.snapshot(now)
	f.headline = m.headline(now)
	f.head = append(f.limit(f.wrap(levelTone(f.headline.Level), f.headline.Line()), max(m.height, minHeight)/4), f.summary())
	f.space = max(m.height, minHeight) - len(f.head) - 1
	if m.dialog == nil { // a page has the tabs, and a second line of keys
		f.head, f.space = append(f.head, f.tabBar()), f.space-2
	}
	return f
}

// headline is the first line of the screen. Whenever there is a status, it is the one that all other screens show.
func (s *session) headline(now time.Time) api.Headline {
	st, current := s.snapshot(now)
	switch failure := s.failure(now); {
	case !current && failure == nil: // the console has not been polling
		return api.Headline{Level: api.LevelUnknown, Title: "Requesting the status of " + s.name(st) + "."}
	case st != nil && (current || s.StateDir != "" && unreachable(failure)):
		return incident.Headline(st)
	case failure.Code == api.CodeDenied:
		return api.Headline{Level: api.LevelUnknown, Title: "Access to " + s.name(st) + " is denied.", Impact: unknownImpact}
	case s.StateDir != "":
		return api.Headline{Level: api.LevelUnknown, Title: "The local daemon is not responding.", Impact: unknownImpact}
	}
	return api.Headline{Level: api.LevelUnknown, Title: "No node of " + s.name(st) + " is responding.", Impact: unknownImpact}
}

const unknownImpact = "Whether clients are served is unknown."

func levelTone(level string) string {
	return cmp.Or(map[string]string{api.LevelOK: good, api.LevelWarn: warn, api.LevelCrit: bad, api.LevelUnknown: warn}[level], strong)
}

// summary is the line below the headline. Its clock shows when the status was taken, so a frozen link can be recognized.
func (f *frame) summary() string {
	var facts []string
	right := ""
	switch {
	case f.current:
		votes := f.st.Cluster.Votes
		quorum := fmt.Sprintf("quorum %d/%d", votes.Heard, votes.Total)
		if !f.st.Cluster.Quorum {
			quorum = f.paint(bad, fmt.Sprintf("NO QUORUM %d/%d", votes.Heard, votes.Total))
		}
		facts, right = append(facts, quorum), f.st.At.In(f.Zone).Format("15:04:05 MST")
	case f.st != nil:
		facts = append(facts, f.paint(bad, "LAST KNOWN STATE, "+ui.Age(max(f.st.AgeMs.D(), time.Second))+" old"))
	}
	if f.m.cfg.ReadOnly || f.m.Role == string(api.RoleRead) {
		facts = append(facts, "read-only")
	}
	if len(f.m.sessions) > 1 {
		facts = append(facts, "0:Clusters")
	}
	free := f.Width - width(right) - width(strings.Join(facts, "  ")) - 4
	name := cutMiddle(f.m.name(f.st), max(free, 8))
	if free -= width(name) + len(" via "); f.st != nil && free >= min(8, len(f.st.Node)) {
		name = f.paint(strong, name) + " via " + f.cutHost()(ui.Clean(f.st.Node), free)
	}
	return pad(strings.Join(append([]string{name}, facts...), "  "), f.Width-width(right)) + right
}

// cutHost returns the function that shortens the names of this cluster's nodes.
func (f *frame) cutHost() func(string, int) string {
	var names []string
	for i := 0; f.st != nil && i < len(f.st.Members); i++ {
		if m := &f.st.Members[i]; m.Role == "node" {
			names = append(names, m.Name)
		}
	}
	return cutAmong(names)
}

func (f *frame) tabBar() string {
	var parts []string
	for i, p := range f.m.tabs {
		title := p.title
		if f.Width < 80 && p != f.m.stack[0] {
			title = title[:3]
		}
		label := fmt.Sprintf("%d:%s", i+1, title)
		if p == f.m.stack[0] {
			label = f.paint(selected, label)
		}
		parts = append(parts, label)
	}
	return strings.Join(parts, " ")
}

// content draws a page, or says why it cannot be drawn. What is not current loses its colors.
func (f *frame) content(p *page) content {
	inner := *f
	late := p.pending && f.Now.Sub(p.asked) > lateAfter || !p.frozen() && f.Now.Sub(p.got) > p.interval()+lateAfter
	old := p.fetch != nil && (p.err != nil || late)
	inner.Colour = f.Colour && (f.current && !old || p == f.m.clusters)
	switch {
	case f.st == nil && !p.offline:
		return content{text: f.problem(f.failure), empty: "Waiting for a response."}
	case p.fetch != nil && p.value == nil:
		return content{text: f.problem(p.err), empty: "Waiting for a response."}
	}
	c := p.draw(&inner, p)
	for i := 0; !inner.Colour && i < len(c.rows); i++ { // rows are painted later, with the pen of the frame
		for j := range c.rows[i].cells {
			c.rows[i].cells[j].Tone = plain
		}
	}
	if old {
		note := "This page was last updated at " + f.Clock(p.got) + "."
		if p.err != nil && f.failure == nil {
			note += " " + sentence(p.err.What)
		}
		c.above = slices.Concat(f.wrap(warn, note), c.above)
	}
	return c
}

// problem describes an error, which may be nil.
func (p pen) problem(e *api.Error) []string {
	if e == nil {
		return nil
	}
	return p.render(errorText(e))
}

// sentence turns an error message into a sentence. It leaves the first letter alone if it may belong to a name.
func sentence(text string) string {
	for _, opening := range []string{"cannot ", "no ", "the ", "this ", "lost ", "only ", "timed "} {
		if strings.HasPrefix(text, opening) {
			text = strings.ToUpper(text[:1]) + text[1:]
		}
	}
	return strings.TrimSuffix(text, ".") + "."
}

func (m *model) tooSmall() bool { return m.width < minWidth || m.height < minHeight }

// View draws the screen.
func (m *model) View() tea.View {
	v := tea.NewView(strings.Join(m.screen(), "\n"))
	v.AltScreen = true
	return v
}

func (m *model) screen() []string {
	f := m.frame()
	if m.tooSmall() {
		f.Width = max(m.width, 1)
		lines := slices.Concat(f.wrap(levelTone(f.headline.Level), f.headline.Line()), f.wrap(plain, fmt.Sprintf("Enlarge the terminal to at least %d x %d.", minWidth, minHeight)))
		return lines[:min(len(lines), max(m.height, 0))]
	}
	var lines, footer []string
	if m.dialog != nil {
		lines, footer = m.dialog.lines(f), []string{m.dialog.hint()}
	} else {
		b := f.body(m.page())
		lines, footer = f.lines(m.page(), b), f.hints(b.keys)
	}
	switch {
	case m.prompt != nil:
		footer = m.prompt.lines(f)
	case m.notice.Text != "":
		footer = f.limit(f.wrap(m.notice.Tone, m.notice.Text), 3)
	}
	lines = slices.Concat(f.head, fill(fill(lines, f.space), m.height-len(f.head)-len(footer)), footer)
	for i := range lines {
		lines[i] = cutEnd(lines[i], m.width)
	}
	return lines
}

// hints lists as many keys as fit in two lines.
func (f *frame) hints(keys []binding) []string {
	hint := func(key, label string) string { return f.paint(strong, keyLabel(key)) + " " + label + "  " }
	first, second, end := "", "", hint("?", "keys")+hint("q", "quit")
	if len(f.m.stack) > 1 {
		end = hint("esc", "back") + hint("?", "keys")
	}
	if n := f.m.running(); n > 0 {
		first = hint("w", f.paint(warn, fmt.Sprint(n, " running")))
	}
	for _, b := range append(slices.Clip(keys), binding{key: "/", label: "filter"}) {
		switch next := hint(b.key, b.label); {
		case second == "" && width(first+next)-2 <= f.Width:
			first += next
		case width(second+next+end)-2 <= f.Width:
			second += next
		}
	}
	return []string{strings.TrimRight(first, " "), strings.TrimRight(second+end, " ")}
}

func keyLabel(key string) string {
	if len(key) > 1 {
		return strings.ToUpper(key[:1]) + key[1:]
	}
	return key
}
