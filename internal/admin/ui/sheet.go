package ui

import (
	"io"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/admin/health"
	"github.com/hanode/hanode/internal/api"
)

// Sheet takes what is drawn on it as pieces instead of as lines of a terminal, so that another screen, a browser's say, has the same words. Every function of
// this package that draws on a writer draws on a Sheet too.
type Sheet struct {
	Pieces []Piece
	line   string // that is not ended
}

// Piece is one thing on a Sheet: a table, commands to type, or a text with its label.
type Piece struct {
	Table    *Table
	Commands []string
	Label    string
	Text     string
}

// Table is a table with its words and how they are meant.
type Table struct {
	Head []string
	Rows [][]Word
}

// Word is a text and how it is meant. The text says it too: nothing is said by a tone alone.
type Word struct {
	Text string
	Tone string // good, warn, bad, or "" for plain
}

// On draws on a new Sheet.
func On(o Options, draw func(io.Writer, Options)) *Sheet {
	s := new(Sheet)
	o.Width, o.Colour = 1<<20, false // whoever shows it breaks the lines
	draw(s, o)
	return s
}

// Write takes a line that is drawn as it is. The label that begins it is told apart.
func (s *Sheet) Write(b []byte) (int, error) {
	s.line += string(b)
	for {
		line, rest, ended := strings.Cut(s.line, "\n")
		if !ended {
			return len(b), nil
		}
		s.line = rest
		width := len(label(""))
		if len(line) > width && strings.HasPrefix(line, "  ") && line[width-1] == ' ' && line[width] != ' ' {
			s.text(line[:width], line[width:])
		} else {
			s.text("", line)
		}
	}
}

func (s *Sheet) text(head, text string) {
	if text = strings.TrimSpace(text); text != "" {
		s.Pieces = append(s.Pieces, Piece{Label: strings.TrimSpace(head), Text: text})
	}
}

func (s *Sheet) table(cols []column, rows [][]cell) {
	t := new(Table)
	for _, c := range cols {
		t.Head = append(t.Head, c.head)
	}
	for _, r := range rows {
		t.Rows = append(t.Rows, words(r))
	}
	s.Pieces = append(s.Pieces, Piece{Table: t})
}

func words(row []cell) (out []Word) {
	for _, c := range row {
		out = append(out, Word{c.text, tone(c.style)})
	}
	return out
}

func tone(s style) string {
	return map[style]string{red: "bad", amber: "warn", green: "good"}[s]
}

// Head is the first line of the status, in its words.
type Head struct {
	Protection Word
	Quorum     Word
	Profile    string
	More       []string // sentences that must be read
}

// HeadOf is the head of s.
func HeadOf(s *api.Status) Head {
	cl := &s.Cluster
	h := Head{Protection: Word{strings.ToUpper(cl.Protection), tone(protectionStyle(cl.Protection))}, Profile: profileText(cl)}
	if s.Source == api.SourceLastKnown {
		h.Protection = Word{"was " + h.Protection.Text, ""}
		return h
	}
	q := quorumText(cl)
	h.Quorum = Word{q.text, tone(q.style)}
	for _, p := range On(Options{}, func(w io.Writer, o Options) { headNotes(w, s, o) }).Pieces {
		h.More = append(h.More, strings.TrimSpace(p.Label+" "+p.Text))
	}
	return h
}

// ServiceCells is a service's row in the status.
type ServiceCells struct{ Name, State, Active, Standby, Epoch, Since, Outlook Word }

// ServiceWords returns the row of a service.
func ServiceWords(s *api.Status, v *api.Service) ServiceCells {
	w := words(serviceRow(s, v))
	return ServiceCells{w[0], w[1], w[2], w[3], w[4], w[5], w[6]}
}

// MemberCells is a member's row in the status.
type MemberCells struct{ Name, Role, Site, State, LastSeen, Links, Clock, Version Word }

// MemberWords returns the row of a member.
func MemberWords(s *api.Status, m *api.Member) MemberCells {
	w := words(memberRow(m, s.Node, s.Source == api.SourceLastKnown))
	return MemberCells{w[0], w[1], w[2], w[3], w[4], w[5], w[6], w[7]}
}

// Notes is what a person must know of a service beside its row, without its last move.
func Notes(s *api.Status, v *api.Service, o Options) []Piece {
	return On(o, func(w io.Writer, o Options) {
		groupNote(w, v, o)
		beside(w, s, v, o)
	}).Pieces
}

// DatabaseNotes are the notes about the replicas of a service with a replication block.
func DatabaseNotes(v *api.Service, o Options) []Piece {
	return On(o, func(w io.Writer, o Options) { databases(w, v, o) }).Pieces
}

// Move is a service's last move in words.
type Move struct {
	Title    string // "FAILOVER a to b 6 s ago"
	Why      string
	Measured string // "VIP answered again after 275 ms, echo ready after 299 ms"
}

// MoveOf is the last move of v, or nil when there is none to tell of.
func MoveOf(s *api.Status, v *api.Service) *Move {
	m := v.LastMove
	if m == nil || s.At.Sub(m.At.Time) > recent {
		return nil
	}
	return &Move{Title: strings.ToUpper(m.Kind) + " " + wayOf(m) + " " + since(s.At.Sub(m.At.Time)), Why: clean(m.Reason), Measured: measured(v)}
}

// InTone is a text in the tone of a service's row.
func InTone(r health.Row, text string) Word { return Word{orDash(text), string(r.Tone)} }

// WorstFirst sorts alarms.
func WorstFirst(alarms []api.Alarm) []api.Alarm { return worstFirst(alarms) }

// Severity is the word of an alarm or event, and how it is meant.
func Severity(s string) Word { return Word{strings.ToUpper(clean(s)), tone(severityStyle(s))} }

// Remedies are what an alarm says that a person should do, one after the other.
func Remedies(a *api.Alarm) []string {
	var out []string
	for _, do := range strings.Split(a.Remedy, "; ") {
		if do != "" {
			out = append(out, clean(do))
		}
	}
	return out
}

// EventWords are an event's object and its text, without the decision, which stands in it as a link.
func EventWords(e *api.Event) (object, text string) {
	one := *e
	one.Decision = ""
	return eventObject(e), clean(eventText(&one))
}

// DecisionTitle names a decision: "failover of echo, a to b, epoch 7 to 8, automatic".
func DecisionTitle(d *api.Decision) string { return decisionTitle(d) }

// TimeLineTitle says what a time line counts.
func TimeLineTitle(d *api.Decision) string { return timeLineTitle(d) }

// Span, Age and Clean are how figures and foreign text are shown.
func Span(d time.Duration) string { return span(d) }
func Age(d time.Duration) string  { return age(d) }
func Clean(s string) string       { return clean(s) }

// CleanLines is Clean for a text that has lines.
func CleanLines(s string) string {
	var b strings.Builder
	for l := range strings.Lines(s) {
		b.WriteString(printable(strings.TrimRight(l, "\r\n")) + "\n")
	}
	return b.String()
}
