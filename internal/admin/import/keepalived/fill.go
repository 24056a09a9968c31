package keepalived

import (
	"fmt"
	"path"
	"strconv"
	"strings"

	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// line is a line as it counts: without comment, conditions, definitions and sequences.
type line struct {
	at   Place
	text string
}

// definition is what stands for a $NAME.
type definition struct {
	lines   []string
	several bool // it may be several lines
}

// reader makes the lines that count of a file and what it includes.
type reader struct {
	Options
	top         string // the name of the first file
	lines       []line
	problems    []Problem
	ids         []string
	knownIDs    map[string]bool
	definitions map[string]*definition
	begun       *definition // whose next line is the next line of the file
	size, files int
	raw         int // bytes of all files, with comments
	full        bool
}

// say notes what keepalived stumbles over; lose notes what is not read here either.
func (r *reader) say(at Place, do, format string, args ...any) {
	r.problems = note(r.problems, Problem{At: at, What: fmt.Sprintf(format, args...), Do: do})
}

func (r *reader) lose(at Place, do, format string, args ...any) {
	r.problems = note(r.problems, Problem{At: at, What: fmt.Sprintf(format, args...), Do: do, Lost: true})
}

// spend counts what was read; false: that was all.
func (r *reader) spend(at Place, text string) bool {
	if r.size += len(text) + 32; r.size > MaxText && !r.full {
		r.full = true
		r.lose(at, "", "the file exceeds %d bytes after definitions and sequences are expanded, so the rest was not read", MaxText)
	}
	return !r.full
}

func (r *reader) file(src Source, depth int) {
	r.raw += len(src.Text)
	for i, raw := range r.linesOf(src) {
		if r.full {
			return
		}
		text, more := uncomment(raw)
		if len(text) > MaxLine {
			r.lose(Place{src.Name, i + 1}, "split or shorten it", "this line is longer than %d bytes and was not read", MaxLine)
			continue
		}
		if strings.Contains(text, "\u00a0") {
			r.say(Place{src.Name, i + 1}, "replace them with regular spaces", "this line contains non-breaking spaces, which keepalived does not treat as white space")
			text = strings.Trim(strings.ReplaceAll(text, "\u00a0", " "), " \t")
		}
		if d := r.begun; d != nil {
			if text != "" {
				d.lines = append(d.lines, text)
			}
			if !more {
				r.begun = nil
			}
			if !r.spend(Place{src.Name, i + 1}, text) {
				return
			}
			continue
		}
		if text != "" {
			r.take(Place{src.Name, i + 1}, text, more, depth)
		}
	}
	r.begun = nil
}

var (
	definesRE  = lazyregexp.New(`^\$([A-Za-z_]\w*)=[ \t]*(.*)$`)
	usesRE     = lazyregexp.New(`\$(?:\{([A-Za-z_]\w*)((?: +\d+)*)\}|([A-Za-z_]\w*)([ \t,)]|$))`)
	includesRE = lazyregexp.New(`^include[rmwba]?[ \t]`)
)

// take reads one line. more: the next line of the file goes on with it, if it is a definition.
func (r *reader) take(at Place, text string, more bool, depth int) {
	if depth > MaxIncludes {
		r.lose(at, "", "definitions or included files are nested more than %d levels deep, so this line was not read", MaxIncludes)
		return
	}
	for {
		if !r.spend(at, text) {
			return
		}
		if text == "" {
			return
		}
		if text[0] == '@' {
			rest, applies := r.condition(text)
			if !applies {
				if more && definesRE.MatchString(rest) {
					r.begun = &definition{}
				}
				return
			}
			text = rest
		}
		if m := definesRE.FindStringSubmatch(text); m != nil {
			d := &definition{several: more}
			if m[2] != "" || !more {
				d.lines = []string{m[2]}
			}
			if r.definitions[m[1]] = d; more {
				r.begun = d
			}
			return
		}
		if strings.HasPrefix(text, "~") {
			r.repeat(at, text, depth)
			return
		}
		next, further := r.fill(at, text)
		if len(further) > 0 {
			r.take(at, next, false, depth+1)
			for _, l := range further {
				r.take(at, l, false, depth+1)
			}
			return
		}
		if next == text {
			break
		}
		if text = next; len(text) > MaxLine {
			r.lose(at, "", "this line exceeds %d bytes after definitions are expanded, so it was not read", MaxLine)
			return
		}
	}
	if more {
		r.say(at, "put it on one line", `this line ends with \, but keepalived does not join it with the next line`)
	}
	if includesRE.MatchString(text) {
		r.include(at, text, depth)
		return
	}
	r.lines = append(r.lines, line{at, r.withoutPlaceholders(at, text)})
}

var placeholderRE = lazyregexp.New(`"[^"]*"|\{\{[^{}]*\}\}|\{%[^{}]*%\}|\$\{[^{}]*\}`)

// withoutPlaceholders reports the variables of a template, and replaces them so that their braces open no block.
func (r *reader) withoutPlaceholders(at Place, text string) string {
	if !strings.Contains(text, "}") {
		return text
	}
	found := false
	text = placeholderRE.ReplaceAllStringFunc(text, func(s string) string {
		if s[0] == '"' {
			return s
		}
		found = true
		return "?"
	})
	if found {
		r.lose(at, "import the file as it is installed on the node", "this line has a template variable that was not filled in")
	}
	return text
}

// condition takes "@name " or "@^name " off a line, and says whether the line counts.
func (r *reader) condition(text string) (rest string, applies bool) {
	id, not := strings.CutPrefix(text[1:], "^")
	id, rest, _ = strings.Cut(strings.ReplaceAll(id, "\t", " "), " ")
	if id != "" && !r.knownIDs[id] {
		r.ids, r.knownIDs[id] = append(r.ids, id), true
	}
	rest = strings.TrimLeft(text[len(text)-len(rest):], " \t")
	return rest, rest != "" && (id == r.ID) != not
}

// fill puts the first definition that a line uses in its place. One of several lines makes further ones of it.
func (r *reader) fill(at Place, text string) (next string, further []string) {
	for from := 0; from < len(text) && strings.IndexByte(text[from:], '$') >= 0; {
		m := usesRE.FindStringSubmatchIndex(text[from:])
		if m == nil {
			return text, nil
		}
		part := func(n int) string {
			if m[2*n] < 0 {
				return ""
			}
			return text[from+m[2*n] : from+m[2*n+1]]
		}
		before, after := text[:from+m[0]], text[from+m[1]-len(part(4)):]
		if d := r.definitions[part(1)+part(3)]; d != nil && (!d.several || after == "") {
			if len(d.lines) == 0 {
				return before + after, nil
			}
			return before + d.lines[0] + after, d.lines[1:]
		}
		if value, ok := r.known(at, part(1)+part(3), part(2)); ok {
			return before + value + after, nil
		}
		from += m[0] + 1
	}
	return text, nil
}

// known are the definitions that keepalived brings.
func (r *reader) known(at Place, name, params string) (string, bool) {
	switch name {
	case "_PWD":
		rel := strings.TrimPrefix(path.Dir(at.File), path.Dir(r.top))
		return path.Join("/etc/keepalived", rel), true
	case "_INSTANCE":
		return r.ID, true
	case "_HASH":
		return "#", true
	case "_BANG":
		return "!", true
	case "_RANDOM":
		if f := strings.Fields(params); len(f) > 0 {
			return f[0], true
		}
		return "0", true
	}
	return "", false
}

var (
	sequenceRE = lazyregexp.New(`^~SEQ(x?)[ \t]*\([ \t]*([A-Za-z_]\w*)[ \t]*,([^)]*)\)[ \t]*(.*)$`)
	listRE     = lazyregexp.New(`^~LST[ \t]*\([ \t]*(\{[^}]*\}|[A-Za-z_]\w*)[ \t]*,([^)]*)\)[ \t]*(.*)$`)
)

// repeat takes the rest of a line once for each value of a sequence or list.
func (r *reader) repeat(at Place, text string, depth int) {
	var names, rest string
	var values [][]string
	if m := sequenceRE.FindStringSubmatch(text); m != nil {
		numbers := r.numbers(at, m[3])
		if len(numbers) != 3 {
			r.lose(at, "write ~SEQ(NAME, FIRST, STEP, LAST)", "this sequence has no start and end values")
			return
		}
		base := 10
		if m[1] != "" {
			base = 16
		}
		first, step, last := numbers[0], numbers[1], numbers[2]
		for n := first; step > 0 && n <= last || step < 0 && n >= last; n += step {
			r.definitions[m[2]] = &definition{lines: []string{strconv.FormatInt(n, base)}}
			if r.take(at, m[4], false, depth+1); r.full {
				return
			}
		}
		return
	}
	m := listRE.FindStringSubmatch(text)
	if m == nil {
		r.lose(at, "", "cannot parse this sequence")
		return
	}
	names, rest = strings.Trim(m[1], "{}"), m[3]
	if strings.HasPrefix(m[1], "{") {
		for _, group := range strings.Split(m[2], "{")[1:] {
			group, _, _ = strings.Cut(group, "}")
			values = append(values, strings.Split(group, ","))
		}
	} else {
		for _, v := range strings.Split(m[2], ",") {
			values = append(values, []string{v})
		}
	}
	list := strings.Split(names, ",")
	for _, v := range values {
		for i, name := range list[:min(len(list), len(v))] {
			r.definitions[strings.TrimSpace(name)] = &definition{lines: []string{strings.TrimSpace(v[i])}}
		}
		if r.take(at, rest, false, depth+1); r.full {
			return
		}
	}
}

// numbers are first, step and last of a sequence: the first two may be left out.
func (r *reader) numbers(at Place, text string) (out []int64) {
	for range 8 {
		next, _ := r.fill(at, text)
		if next == text || len(next) > MaxLine {
			break
		}
		text = next
	}
	for _, s := range strings.Split(text, ",") {
		n, err := strconv.ParseInt(strings.TrimSpace(s), 0, 32)
		if err != nil {
			return nil
		}
		out = append(out, n)
	}
	sign := func(from, to int64) int64 {
		if to < from {
			return -1
		}
		return 1
	}
	switch len(out) {
	case 1:
		first := sign(0, out[0])
		return []int64{first, sign(first, out[0]), out[0]}
	case 2:
		return []int64{out[0], sign(out[0], out[1]), out[1]}
	case 3:
		if out[1] == 0 {
			return nil
		}
	}
	return out
}

// include reads the files that a line names.
func (r *reader) include(at Place, text string, depth int) {
	w, _ := plain(text)
	if len(w) != 2 {
		r.lose(at, "specify one file or pattern", "include has %d arguments", len(w)-1)
		return
	}
	if r.Open == nil {
		r.lose(at, "", "%s was not read", w[1])
		return
	}
	// A pattern that matches nothing counts as a file too, because each search reads a directory.
	if !r.mayInclude(at, w[1]) {
		return
	}
	r.files++
	first := true
	for s, err := range r.Open(at.File, w[1]) {
		if err != nil {
			r.lose(at, "copy it to the same relative path next to this file", "cannot read %s: %v", w[1], err)
			return
		}
		if !first {
			if !r.mayInclude(at, s.Name) {
				return
			}
			r.files++
		}
		if first = false; r.raw+len(s.Text) > MaxText {
			r.full = true
			r.lose(at, "include fewer or smaller files", "the included files exceed %d bytes in total, so %s and the rest of the configuration were not read", MaxText, s.Name)
			return
		}
		if r.file(s, depth+1); r.full {
			return
		}
	}
}

// mayInclude reports whether the limit on included files allows another one.
func (r *reader) mayInclude(at Place, name string) bool {
	if r.files >= MaxFiles {
		r.lose(at, "merge some of the files", "more than %d files are included, so %s and later files were not read", MaxFiles, name)
	}
	return r.files < MaxFiles
}
