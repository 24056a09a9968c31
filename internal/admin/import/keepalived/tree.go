// Package keepalived reads the configuration of keepalived, as keepalived.conf(5) describes it: bytes in, a tree of
// statements out, each with the file and line where it stands. It knows comments, quotes, blocks, conditions (@name),
// definitions ($NAME=), sequences (~SEQ, ~LST) and includes, and not what any keyword means.
//
// It never fails: what cannot be read is a Problem with its line, and the rest is in the tree. It opens nothing by
// itself: its caller hands in the files that are included. What it takes is bounded by the Max constants.
package keepalived

import (
	"fmt"
	"iter"
	"slices"
	"strings"
)

const (
	MaxFile     = 1 << 20  // bytes of one file
	MaxText     = 4 << 20  // bytes of all lines, after definitions and sequences have been filled in
	MaxLine     = 16 << 10 // bytes of one line without its comment
	MaxDepth    = 16       // blocks within blocks
	MaxIncludes = 16       // files that include each other
	MaxFiles    = 256      // files that one file includes, with what they include
	maxProblems = 100
)

// Source is one file.
type Source struct {
	Name string // as its lines are to be named
	Text []byte
}

// Options is what a file depends on, beside its text.
type Options struct {
	// ID is what conditions (@ID) are compared with: by default keepalived takes the first part of the host's name.
	ID string
	// Open yields the files that the file named from includes by a pattern: a path, which may have * and ?.
	// It must read each file only when it yields it, because the reader stops at a limit.
	Open func(from, pattern string) iter.Seq2[Source, error]
}

// Place is where something stands.
type Place struct {
	File string
	Line int // from 1
}

func (p Place) String() string { return fmt.Sprintf("%s:%d", p.File, p.Line) }

// Problem is something that keepalived, or this package, cannot read as it was meant.
type Problem struct {
	At   Place
	What string
	Do   string
	Lost bool // what stands there is not in the tree
}

// File is what a file and all that it includes say.
type File struct {
	Name       string // of the first file
	Statements []*Statement
	Problems   []Problem
	IDs        []string // the names in its conditions, in their order
}

// Statement is a line: a keyword, its values, and the block that belongs to it.
type Statement struct {
	At      Place
	Words   []string // without quotes; at least one
	Block   []*Statement
	IsBlock bool

	text string
}

// Name is the keyword.
func (s *Statement) Name() string { return s.Words[0] }

// Arg is the n-th value, from 1; "" if there is none.
func (s *Statement) Arg(n int) string {
	if n >= len(s.Words) {
		return ""
	}
	return s.Words[n]
}

// Command is the program that the first value names: a text in quotes has its arguments within. text is that value, rest are those behind it.
func (s *Statement) Command() (text string, argv, rest []string) {
	w, _ := command(s.text)
	if len(w) < 2 {
		return "", nil, nil
	}
	argv, _ = command(w[1])
	return w[1], argv, w[2:]
}

func (s *Statement) String() string { return s.text }

// Read reads a file.
func Read(src Source, o Options) *File {
	r := &reader{Options: o, top: src.Name, definitions: map[string]*definition{}, knownIDs: map[string]bool{}}
	r.file(src, 0)
	b := &builder{}
	for _, l := range r.lines {
		b.line(l)
	}
	b.end()
	f := &File{Name: src.Name, Statements: b.top, Problems: append(r.problems, b.problems...), IDs: r.ids}
	slices.SortStableFunc(f.Problems, func(a, b Problem) int {
		if a.At.File == b.At.File {
			return a.At.Line - b.At.Line
		}
		return 0
	})
	return f
}

// builder makes the tree.
type builder struct {
	top      []*Statement
	open     []*Statement
	problems []Problem
	last     *Statement // a { may still follow it
	tooDeep  int        // blocks that are skipped, because they lie too deep
}

func (b *builder) say(at Place, do, format string, args ...any) {
	b.problems = note(b.problems, Problem{At: at, What: fmt.Sprintf(format, args...), Do: do})
}

// note adds a problem, up to a limit. Lost lines have a higher limit, so that minor problems cannot hide them.
func note(to []Problem, p Problem) []Problem {
	if len(to) >= 2*maxProblems || len(to) >= maxProblems && !p.Lost {
		return to
	}
	return append(to, p)
}

// line takes one line. A brace outside of quotes ends what stands before it.
func (b *builder) line(l line) {
	for t := l.text; ; {
		at := brace(t)
		if at < 0 {
			b.statement(l.at, t)
			return
		}
		b.statement(l.at, t[:at])
		if t[at] == '{' {
			b.begin(l.at)
		} else {
			b.close(l.at)
		}
		t = t[at+1:]
	}
}

// brace is the place of the first brace outside of quotes; -1: there is none.
func brace(t string) int {
	quoted := false
	for i := range len(t) {
		switch c := t[i]; {
		case c == '"':
			quoted = !quoted
		case (c == '{' || c == '}') && !quoted:
			return i
		}
	}
	return -1
}

// outermost are blocks that stand in no other.
var outermost = []string{"global_defs", "vrrp_instance", "vrrp_script", "vrrp_sync_group", "vrrp_track_process", "virtual_server", "virtual_server_group",
	"static_ipaddress", "static_routes", "static_rules", "bfd_instance", "garp_group"}

func (b *builder) statement(at Place, text string) {
	text = strings.Trim(text, blanks)
	if text == "" || b.tooDeep > 0 {
		return
	}
	w, whole := plain(text)
	if !whole {
		b.say(at, "close it on the same line", "a closing quote is missing")
	}
	s := &Statement{At: at, Words: w, text: text}
	if len(b.open) > 0 && slices.Contains(outermost, w[0]) {
		o := b.open[0]
		b.say(at, "add } before this line", "%s starts inside the block of %s (line %d), which has no closing }", w[0], o.Name(), o.At.Line)
		b.open = nil
	}
	if len(b.open) == 0 {
		b.top = append(b.top, s)
	} else {
		in := b.open[len(b.open)-1]
		in.Block = append(in.Block, s)
	}
	b.last = s
}

func (b *builder) begin(at Place) {
	switch {
	case b.tooDeep > 0 || len(b.open) == MaxDepth:
		if b.tooDeep == 0 {
			b.problems = note(b.problems, Problem{At: at, What: fmt.Sprintf("blocks are nested more than %d levels deep, and the deeper ones were not read", MaxDepth), Lost: true})
		}
		b.tooDeep++
	case b.last == nil:
		b.say(at, "remove it, or put a keyword before it", "this { does not follow a keyword")
	default:
		b.last.IsBlock = true
		b.open = append(b.open, b.last)
		b.last = nil
	}
}

func (b *builder) close(at Place) {
	b.last = nil
	switch {
	case b.tooDeep > 0:
		b.tooDeep--
	case len(b.open) == 0:
		b.say(at, "remove it, or add the missing { above", "this } has no matching {")
	default:
		b.open = b.open[:len(b.open)-1]
	}
}

func (b *builder) end() {
	for _, s := range b.open {
		b.say(s.At, "add } at the end of the block", "this %s has no closing }", s.Name())
	}
}
