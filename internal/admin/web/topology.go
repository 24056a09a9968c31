package web

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
)

// pair is two members and the links between them, as one of the two sees them.
type pair struct {
	From, To string
	Links    []api.Link // none: neither could be asked
	up       int
	slowest  api.Millis
}

func pairsOf(st *api.Status) (out []pair) {
	for i, a := range st.Members {
		for _, b := range st.Members[i+1:] {
			p := pair{From: a.Name, To: b.Name, Links: a.Reaches[b.Name]}
			switch {
			case a.Name == st.Node:
				p.Links = b.Links
			case b.Name == st.Node:
				p.Links = a.Links
			case len(p.Links) == 0:
				p.Links = b.Reaches[a.Name]
			}
			for _, l := range p.Links {
				if l.State == "up" {
					p.up, p.slowest = p.up+1, max(p.slowest, l.RTTMs)
				}
			}
			out = append(out, p)
		}
	}
	return out
}

// Word says how the two are joined.
func (p pair) Word() ui.Word {
	w := ui.Word{Text: fmt.Sprintf("%d/%d up", p.up, len(p.Links)), Tone: "warn"}
	switch {
	case len(p.Links) == 0:
		return ui.Word{Text: "unknown", Tone: "unknown"}
	case p.up == 0:
		w.Tone = "bad"
	case p.up == len(p.Links):
		w.Tone = "good"
	}
	return w
}

// RoundTrip is that of the slowest link that is up.
func (p pair) RoundTrip() string {
	if p.up == 0 {
		return ""
	}
	return ui.Span(p.slowest.D())
}

// topology is the members and their links, 340 units wide.
type topology struct {
	H     int
	Boxes []memberBox
	Edges []edge
}

type memberBox struct {
	X, Y, H    int
	Name, Role string
	Lines      []nameLine
	Serves     string
	State      ui.Word
}

// nameLine is one line of a member's name in its box.
type nameLine struct {
	Y    int
	Text string
}

// wrapName breaks a host name into lines of at most the given length, after a hyphen or a dot if possible.
func wrapName(name string, letters int) (lines []string) {
	rest := []rune(name)
	for len(rest) > letters {
		end := letters
		for i := letters; i > letters/2; i-- {
			if rest[i-1] == '-' || rest[i-1] == '.' {
				end = i
				break
			}
		}
		lines, rest = append(lines, string(rest[:end])), rest[end:]
	}
	return append(lines, string(rest))
}

type edge struct {
	pair
	Path   string
	X, Y   int    // of its words
	Anchor string // "": they are in the table only
}

// Topology draws up to three members as a triangle, and more as a column with arcs.
func (v *view) Topology() *topology {
	st := v.Sight.Status
	if st == nil {
		return nil
	}
	members := slices.Clone(st.Members)
	slices.SortStableFunc(members, func(a, b api.Member) int { return cmp.Compare(a.Role, b.Role) })
	const width, letters, lineHeight = 126, 14, 17
	more := 0 // height of the further lines of the longest name
	for _, m := range members {
		more = max(more, lineHeight*(len(wrapName(m.Name, letters))-1))
	}
	height, row := 66+more, 78+more
	few := len(members) <= 3
	t := &topology{}
	place := map[string]int{}
	for i, m := range members {
		b := memberBox{X: 2, Y: 2 + i*row, H: height, Name: m.Name, Role: m.Role, Serves: servedBy(st, m.Name), State: ui.MemberWords(st, &m).State}
		lines := wrapName(m.Name, letters)
		for j, text := range lines {
			b.Lines = append(b.Lines, nameLine{20 + (more-lineHeight*(len(lines)-1))/2 + j*lineHeight, text})
		}
		if m.Leader {
			b.Role += ", leader"
		}
		if few {
			b.X, b.Y = []int{2, 212, 107}[i], []int{2, 2, 132 + more}[i]
		}
		place[m.Name], t.H = i, b.Y+height+2
		t.Boxes = append(t.Boxes, b)
	}
	for _, p := range pairsOf(st) {
		i, j := min(place[p.From], place[p.To]), max(place[p.From], place[p.To])
		e := edge{pair: p}
		switch {
		case !few:
			bulge := 270 * (j - i) / (len(members) - 1)
			e.Path = fmt.Sprintf("M%d %dc%d 0 %[3]d %d 0 %[4]d", 2+width, 2+i*row+height/2, bulge, (j-i)*row)
		case j == 1:
			e.Path, e.X, e.Y, e.Anchor = "M128 54H212", 170, 28, "middle"
		case i == 0:
			e.Path, e.X, e.Y, e.Anchor = fmt.Sprintf("M75 %dl65 64", 68+more), 94, 106+more, "end"
		default:
			e.Path, e.X, e.Y, e.Anchor = fmt.Sprintf("M265 %dl-65 64", 68+more), 246, 106+more, "start"
		}
		t.Edges = append(t.Edges, e)
	}
	return t
}

// servedBy says in a few letters what a member serves; "": nothing.
func servedBy(st *api.Status, member string) string {
	var names []string
	for i := range st.Services {
		if sv := &st.Services[i]; sv.Active == member && incident.ClientsOf(st, sv) == api.ClientsServed {
			names = append(names, st.Services[i].Name)
		}
	}
	switch len(names) {
	case 0:
		return ""
	case 1:
		return "serves " + shorten(names[0], 10)
	}
	return fmt.Sprint(len(names), " services")
}

// shorten leaves the middle of a long name out: names of machines differ at their ends.
func shorten(name string, letters int) string {
	r := []rune(name)
	if len(r) <= letters {
		return name
	}
	return string(r[:(letters-1)/2]) + "…" + string(r[len(r)-letters/2:])
}
