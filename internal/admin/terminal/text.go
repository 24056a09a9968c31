package terminal

import (
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/charmbracelet/x/ansi"

	"github.com/hanode/hanode/internal/admin/ui"
)

// Tones of text. The first four are those of ui.Word. The text always says what its color says.
const (
	plain    = ""
	good     = "good"
	warn     = "warn"
	bad      = "bad"
	strong   = "strong"
	selected = "selected"
)

var sgr = map[string]string{good: "32", warn: "33", bad: "31;1", strong: "1", selected: "7"}

// pen draws text for a screen of some width. Its methods take text that may come from anywhere, and remove control characters.
type pen struct {
	ui.Options
}

func (p pen) paint(tone, text string) string {
	text = ui.Clean(text)
	if isColor := tone != strong && tone != selected; text == "" || sgr[tone] == "" || isColor && !p.Colour {
		return text
	}
	return "\x1b[" + sgr[tone] + "m" + text + "\x1b[0m"
}

// wrap breaks text into lines at spaces. It does not break at hyphens, which host names contain.
func (p pen) wrap(tone, text string) (lines []string) {
	line := ""
	for _, word := range strings.Fields(ui.Clean(text)) {
		if line != "" && width(line)+1+width(word) > p.Width {
			lines, line = append(lines, line), ""
		}
		line = strings.TrimLeft(line+" "+word, " ")
	}
	if line != "" {
		lines = append(lines, line)
	}
	lines = p.fold(lines)
	for i := range lines {
		lines[i] = p.paint(tone, lines[i])
	}
	return lines
}

// field wraps text next to a label.
func (p pen) field(label, text string) []string {
	const indent = 11
	narrow := p
	narrow.Width -= indent
	lines := narrow.wrap(plain, text)
	for i := range lines {
		lines[i], label = "  "+pad(ui.Clean(label), indent-3)+" "+lines[i], ""
	}
	return lines
}

// render returns the lines that a renderer of package ui draws.
func (p pen) render(draw func(io.Writer, ui.Options)) []string {
	var b strings.Builder
	draw(&b, p.Options)
	if b.Len() == 0 {
		return nil
	}
	lines := strings.Split(strings.ReplaceAll(strings.TrimRight(b.String(), "\n"), "\t", "    "), "\n")
	for i := range lines {
		lines[i] = onlyStyles(lines[i])
	}
	return lines
}

var styleCode = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile("\x1b\\[[0-9;]*m") })

// onlyStyles keeps the colors of a line and replaces all other control characters, in case a renderer has missed one.
func onlyStyles(line string) string {
	var b strings.Builder
	end := 0
	for _, at := range styleCode().FindAllStringIndex(line, -1) {
		b.WriteString(ui.Clean(line[end:at[0]]) + line[at[0]:at[1]])
		end = at[1]
	}
	return b.String() + ui.Clean(line[end:])
}

// fold continues each line that is too wide on the next, at a space if possible, so that no text is hidden.
func (p pen) fold(lines []string) []string {
	const continued = "    "
	out := make([]string, 0, len(lines))
	for _, line := range lines {
		styled := strings.Contains(line, "\x1b")
		for len(line) > p.Width {
			start := line
			if !styled { // measuring the whole rest each time would take quadratic time
				start = fmt.Sprintf("%.*s", p.Width+8, line)
			}
			if width(start) <= p.Width {
				if start = line; width(line) <= p.Width {
					break
				}
			}
			head, margin := ansi.Strip(ansi.Truncate(start, p.Width, "")), ""
			if space := strings.LastIndex(head, " "); space > 0 && width(head[:space]) > p.Width/2+len(continued) {
				head, margin = head[:space+1], continued
			}
			if head == "" { // the screen is narrower than one character
				break
			}
			if styled {
				out, line = append(out, ansi.Truncate(line, width(head), "")), margin+ansi.TruncateLeft(line, width(head), "")
			} else {
				out, line = append(out, head), margin+line[len(head):]
			}
		}
		out = append(out, line)
	}
	return out
}

func width(s string) int { return ansi.StringWidth(s) }

func pad(s string, n int) string { return s + strings.Repeat(" ", max(0, n-width(s))) }

// cutEnd shortens prose.
func cutEnd(s string, n int) string { return ansi.Truncate(s, n, "…") }

// cutMiddle shortens a name. Names often differ only in a number at the end.
func cutMiddle(s string, n int) string {
	r := []rune(s)
	if len(r) <= n || n < 3 {
		return cutEnd(s, n)
	}
	head := (n - 1) / 2
	return cutEnd(string(r[:head])+"…"+string(r[len(r)-(n-1-head):]), n)
}

// cutAmong returns a function that shortens host names. It removes what all names have in common first,
// such as a domain or a data center, so that the part that distinguishes them stays visible.
func cutAmong(names []string) func(string, int) string {
	prefix, suffix := 0, 0
	for i, name := range names {
		first, p, s := names[0], 0, 0
		for p < min(len(first), len(name)) && first[p] == name[p] {
			p++
		}
		for s < min(len(first), len(name)) && first[len(first)-1-s] == name[len(name)-1-s] {
			s++
		}
		if i == 0 {
			prefix, suffix = p, s
		}
		prefix, suffix = min(prefix, p), min(suffix, s)
	}
	return func(name string, n int) string {
		if len(name) <= n || len(names) < 2 || prefix+suffix > len(name) || !slices.Contains(names, name) || width(name) != len(name) {
			return cutMiddle(name, n)
		}
		head, tail, excess := "", "", len(name)-n
		if cut := min(excess+1, suffix); cut > 1 {
			name, tail, excess = name[:len(name)-cut], "…", excess-cut+1
		}
		if cut := min(excess+1, prefix); cut > 1 {
			name, head = name[cut:], "…"
		}
		return cutMiddle(head+name+tail, n)
	}
}

// limit keeps at most n lines, and marks the last one if more were dropped.
func (p pen) limit(lines []string, n int) []string {
	if len(lines) <= n {
		return lines
	}
	if n <= 0 {
		return nil
	}
	return append(lines[:n-1:n-1], ansi.Truncate(lines[n-1], p.Width-2, "")+" …")
}

// column is a column of a list.
type column struct {
	title    string
	least    int                      // it is not narrowed below this width; 0: it is never narrowed
	optional bool                     // it is shown only if nothing has to be shortened for it
	cut      func(string, int) string // nil: cutEnd
}

// layout returns the width of each column, or 0 for one that is not shown.
func layout(cols []column, rows []row, available int) []int {
	widths := make([]int, len(cols))
	total := -2
	for i, c := range cols {
		widths[i] = width(c.title)
		for _, r := range rows {
			if text := r.cells[i].Text; len(text) > widths[i] {
				widths[i] = max(widths[i], width(ui.Clean(text)))
			}
		}
		total += widths[i] + 2
	}
	for i := len(cols) - 1; i >= 0 && total > available; i-- {
		if cols[i].optional {
			total, widths[i] = total-widths[i]-2, 0
		}
	}
	for ; total > available; total-- {
		widest := -1
		for i, c := range cols {
			if c.least > 0 && widths[i] > c.least && (widest < 0 || widths[i]-c.least >= widths[widest]-cols[widest].least) {
				widest = i
			}
		}
		if widest < 0 {
			break
		}
		widths[widest]--
	}
	return widths
}

// cells draws one line of a list.
func (p pen) cells(cols []column, widths []int, cells []ui.Word) string {
	var parts []string
	for i, c := range cells {
		if widths[i] == 0 {
			continue
		}
		text := ui.Clean(c.Text)
		if cut := cols[i].cut; cut != nil && width(text) > widths[i] {
			text = cut(text, widths[i])
		}
		parts = append(parts, pad(p.paint(c.Tone, cutEnd(text, widths[i])), widths[i]))
	}
	return strings.TrimRight(strings.Join(parts, "  "), " ")
}

// word makes a cell without a tone.
func word(text string) ui.Word {
	if text == "" {
		text = "-"
	}
	return ui.Word{Text: text}
}
