package terminal

import (
	"fmt"
	"net/url"
	"slices"
	"strings"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/x/ansi"

	"github.com/hanode/hanode/internal/admin/ui"
)

// page is a screen with its position. It shows a list or a text.
type page struct {
	title   string
	command string // the arguments of the command that prints the same
	draw    func(*frame, *page) content
	source       // what it needs in addition to the status
	offline bool // it can be drawn without a status
	live    bool // it is a text that grows at its end, and follows that end

	// cursor is the ID of the selected row, so that the selection stays on it when the order changes.
	// While it is empty, the first row is selected.
	cursor string
	index  int  // of the selected row, for when it disappears
	top    int  // the first visible row or line
	paused bool // the end of the text is not visible
	filter string
	marked map[string]bool
	mode   int // the page's own sort order or variant
}

// frozen reports whether the user has scrolled back in a live page. It then gets no new lines, which would move the text.
func (p *page) frozen() bool { return p.live && p.paused }

// content is what a page shows at one moment.
type content struct {
	above   []string // lines that do not scroll
	columns []column // nil: the page is a text
	rows    []row
	text    []string
	empty   string // shown if there is no row or text
	details int    // lines that are reserved for the detail of the selected row
	options        // that do not depend on the selected row
}

// options are the keys and actions that are available.
type options struct {
	keys    []binding
	actions []url.Values
	marking bool           // rows are marked, so bulk replaces actions
	bulk    [][]url.Values // actions on the marked rows
}

// row is a row of a list. Its functions are called only while it is selected.
type row struct {
	id      string
	cells   []ui.Word
	hidden  string // further text that the filter searches
	detail  func() []string
	options func() options
}

// binding is what a key does.
type binding struct {
	key, label string
	run        func() tea.Cmd
}

// body is a page, filtered and placed on the screen.
type body struct {
	content
	keys   []binding
	height int // of the part that scrolls
	total  int // rows before the filter
}

func (b *body) length() int { return len(b.rows) + len(b.text) }

// matches reports whether text contains every word of the filter.
func matches(words []string, text string) bool {
	text = strings.ToLower(text)
	return !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(text, w) })
}

func (r *row) searchText() string {
	var b strings.Builder
	for _, c := range r.cells {
		b.WriteString(c.Text + " ")
	}
	return b.String() + r.hidden
}

// body lays out a page, and keeps its position within its content.
func (f *frame) body(p *page) *body {
	b := &body{content: f.content(p)}
	b.total = len(b.rows)
	if words := strings.Fields(strings.ToLower(p.filter)); len(words) > 0 {
		b.rows = slices.DeleteFunc(b.rows, func(r row) bool { return !matches(words, r.searchText()) })
		b.text = slices.DeleteFunc(slices.Clone(b.text), func(line string) bool { return !matches(words, ansi.Strip(line)) })
		b.empty = "Nothing matches the filter. Press Esc to clear it."
	}
	b.text = f.fold(b.text)
	b.above = f.limit(b.above, f.space/3)
	b.height = f.space - len(b.above) - 1 // the line with the position
	if len(b.rows) > 0 {
		b.details = min(b.details, (b.height-1)/3)
		b.height -= 1 + b.details
	} else {
		b.details = 0
	}
	b.height = max(b.height, 1)

	o := b.options
	if len(b.rows) > 0 {
		if i := slices.IndexFunc(b.rows, func(r row) bool { return r.id == p.cursor }); i >= 0 || p.cursor == "" {
			p.index = max(i, 0)
		}
		p.index = min(p.index, len(b.rows)-1)
		p.top = max(min(p.top, p.index), p.index-b.height+1)
		if r := b.rows[p.index]; r.options != nil {
			own := r.options()
			first := min(1, len(own.keys)) // Enter comes first, and the row's other keys last
			o.keys, o.actions = slices.Concat(own.keys[:first], o.keys, own.keys[first:]), slices.Concat(own.actions, o.actions)
		}
	} else if p.live && !p.paused {
		p.top = b.length()
	}
	p.top = max(0, min(p.top, b.length()-b.height))
	b.keys = f.bindings(o)
	return b
}

// move handles the keys that move the selection or scroll.
func (p *page) move(key string, b *body) bool {
	by, ok := distance(key, b.height, b.length())
	if !ok {
		return false
	}
	if len(b.rows) == 0 {
		p.top = max(0, p.top+by)
		p.paused = p.top < b.length()-b.height
		return true
	}
	p.index = max(0, min(p.index+by, len(b.rows)-1))
	if p.cursor = b.rows[p.index].id; key == "g" || key == "home" {
		p.cursor = ""
	}
	return true
}

// distance returns by how many lines a key moves.
func distance(key string, screen, all int) (by int, ok bool) {
	switch key {
	case "j", "down":
		return 1, true
	case "k", "up":
		return -1, true
	case "pgdown", "ctrl+f", "ctrl+d":
		return screen, true
	case "pgup", "ctrl+b", "ctrl+u":
		return -screen, true
	case "G", "end":
		return all, true
	case "g", "home":
		return -all, true
	}
	return 0, false
}

// lines draws a body.
func (f *frame) lines(p *page, b *body) []string {
	out := slices.Clone(b.above)
	end := min(p.top+b.height, b.length())
	switch {
	case len(b.rows) > 0:
		widths, titles := layout(b.columns, b.rows, f.Width-2), make([]ui.Word, len(b.columns))
		for i, c := range b.columns {
			titles[i] = ui.Word{Text: c.title, Tone: strong}
		}
		out = append(out, "  "+f.cells(b.columns, widths, titles))
		for i := p.top; i < end; i++ {
			margin := []byte("  ")
			if p.marked[b.rows[i].id] {
				margin[1] = '*'
			}
			cells := b.rows[i].cells
			if i == p.index { // only one cell is highlighted, so moving the cursor sends little
				margin[0], cells = '>', slices.Clone(cells)
				cells[0].Tone = selected
			}
			out = append(out, string(margin)+f.cells(b.columns, widths, cells))
		}
	case len(b.text) > 0:
		out = append(out, b.text[p.top:end]...)
	default:
		out = append(out, f.wrap(plain, b.empty)...)
	}
	out = append(fill(out, f.space-1-b.details), f.rule(p.title, p.position(b, end)))
	if b.details > 0 && b.rows[p.index].detail != nil {
		out = append(out, f.limit(f.fold(b.rows[p.index].detail()), b.details)...)
	}
	return out
}

// position describes the filter, the marks and the visible part of a page.
func (p *page) position(b *body, end int) string {
	var parts []string
	if p.filter != "" {
		parts = append(parts, "filter: "+p.filter)
	}
	if len(p.marked) > 0 {
		parts = append(parts, fmt.Sprint(len(p.marked), " marked"))
	}
	switch {
	case len(b.rows) > 0 && len(b.rows) < b.total:
		parts = append(parts, fmt.Sprintf("%d of %d (%d in all)", p.index+1, len(b.rows), b.total))
	case len(b.rows) > 0:
		parts = append(parts, fmt.Sprintf("%d of %d", p.index+1, len(b.rows)))
	case p.live && !p.paused:
		parts = append(parts, "following")
	case len(b.text) > b.height:
		parts = append(parts, fmt.Sprintf("lines %d-%d of %d", p.top+1, end, len(b.text)))
	}
	return strings.Join(parts, ", ")
}

// rule is a horizontal line with a text at each end.
func (p pen) rule(left, right string) string {
	if right != "" {
		right = " " + cutMiddle(ui.Clean(right), p.Width/2) + " --"
	}
	if left != "" {
		left = "-- " + p.paint(strong, cutMiddle(ui.Clean(left), p.Width-width(right)-5)) + " "
	}
	return left + strings.Repeat("-", max(0, p.Width-width(left)-width(right))) + right
}

// fill returns exactly n lines.
func fill(lines []string, n int) []string {
	n = max(n, 0)
	return append(lines[:min(len(lines), n):min(len(lines), n)], make([]string, max(0, n-len(lines)))...)
}
