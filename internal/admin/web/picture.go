package web

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
)

// picture is a decision as lanes in time: one for the clients, and one for each member. Every moment is a point with its number in the table below.
type picture struct {
	Sketches []sketch // the same for each width that it may have
	Summary  string   // for those who do not see it
	Phases   []phase
	Zero     string // what the times count from
	Rows     []momentRow
	Keys     []pictureKey
}

// phase is a part of the time that a move took.
type phase struct{ Took, For string }

// sketch is the picture in one width. Its figures are units of the drawing.
type sketch struct {
	Name   string // wide, middle, narrow
	W, H   int
	X0, X1 float64 // between these lies the time
	Lanes  []lane
	Ticks  []tick
	Breaks []float64 // where time is left out
}

type lane struct {
	Name   string
	Y      float64 // of its line
	LabelX float64
	LabelY float64
	Bars   []bar
	Points []point
	Lease  *leaseBar
}

// bar is a stretch of a lane.
type bar struct {
	X, W  float64
	Y, H  float64
	Class string // served, gap, starting, before
	Text  string // "" where it has no room
	Title string
}

// TextX and TextY are the middle of its text.
func (b bar) TextX() float64 { return round(b.X + b.W/2) }
func (b bar) TextY() float64 { return round(b.Y + b.H/2 + 5) }

type point struct {
	No     int
	X, Y   float64 // the moment
	BX, BY float64 // its number
	Kind   string
	Title  string
}

// TextY is where its number stands.
func (p point) TextY() float64 { return p.BY + 4 }

// leaseBar is what was left of the old active's lease: it shrinks to nothing.
type leaseBar struct {
	Points string
	X, Y   float64
	Text   string
}

type tick struct {
	X    float64
	Text string
}

// story is what a decision tells, in milliseconds after its zero.
type story struct {
	d        *api.Decision
	end      float64
	gap      [2]float64 // without an answer for clients
	measured bool       // the gap has an end
	lease    float64    // 0: not to be drawn
	members  []string
	ready    float64 // when the application was ready
	isReady  bool    // without it, nothing shows that clients were served again
	marks    []momentRow
	even     bool // no time may be left out
}

// maxMoments and maxLanes bound a picture. Its table has every moment.
const (
	maxMoments = 99
	maxLanes   = 16
)

// draw makes the picture, or nil where a decision has no time line. Pictures with the same end
// above 0 share their scale.
func draw(d *api.Decision, end float64) *picture {
	if d == nil || len(d.TimeLine) == 0 {
		return nil
	}
	s := tell(d)
	s.end, s.even = max(s.end, end), end > 0
	p := &picture{Summary: s.summary(), Phases: s.phases(), Zero: ui.TimeLineTitle(d), Rows: s.marks}
	if d.To != "" && d.Failed != "restored" && len(s.marks) <= maxMoments && len(s.members) <= maxLanes {
		p.Sketches = []sketch{s.sketch("wide", 1040, s.labelWidth(280)), s.sketch("middle", 660, s.labelWidth(140)), s.sketch("narrow", 300, 0)}
		p.Keys = keysOf(s.marks)
	}
	return p
}

// labelWidth is the space that the names of the lanes need on the left. It is 0 if they need more than most, and then stand above their lanes.
func (s *story) labelWidth(most float64) float64 {
	width := 70.0
	for _, who := range s.members {
		width = max(width, float64(len(who))*letter+12)
	}
	if width > most {
		return 0
	}
	return width
}

func tell(d *api.Decision) *story {
	s := &story{d: d, marks: momentRows(d.TimeLine)}
	shut := -1.0
	for _, m := range d.TimeLine {
		at := millis(m.OffsetMs)
		s.end = max(s.end, at)
		switch {
		case m.Kind == api.MomentShut && shut < 0:
			shut = at
		case m.Kind == api.MomentAddress && !s.measured:
			s.gap[1], s.measured = at, true
		case m.Kind == api.MomentReady && !s.isReady:
			s.ready, s.isReady = at, true
		}
		for _, who := range m.Who {
			if who != "" && len(s.members) <= maxLanes && !slices.Contains(s.members, who) {
				s.members = append(s.members, who)
			}
		}
	}
	for _, m := range d.TimeLine { // a service without an address answers when its processes do
		if at := millis(m.OffsetMs); !s.measured && m.Kind == api.MomentReady {
			s.gap[1], s.measured = at, true
		}
	}
	if !s.measured {
		s.gap[1] = s.end
	}
	if d.OrderedBy != "policy" { // after a fault nobody has answered since the zero
		s.gap[0] = min(max(0, shut), s.gap[1])
	}
	for _, who := range []string{d.From, d.To} {
		if who != "" && who != "nobody" && !slices.Contains(s.members, who) {
			s.members = append(s.members, who)
		}
	}
	rank := func(who string) int {
		switch who {
		case d.From:
			return 0
		case d.To:
			return 1
		}
		return 2
	}
	slices.SortStableFunc(s.members, func(a, b string) int {
		if n := rank(a) - rank(b); n != 0 {
			return n
		}
		return strings.Compare(a, b)
	})
	if s.hasOld() {
		s.lease = float64(d.Lease().Milliseconds())
	}
	if shut >= 0 || s.granted() < s.lease { // it was given back, and nobody waited for its end
		s.lease = 0
	}
	s.end = max(s.end, s.lease, 1)
	return s
}

func (s *story) hasOld() bool { return s.d.From != "" && s.d.From != "nobody" }

func millis(m api.Millis) float64 { return float64(max(0, m.D())) / float64(time.Millisecond) }

func (s *story) summary() string {
	text := "Started on " + s.d.To
	if s.hasOld() {
		text = fmt.Sprintf("Moved from %s to %s", s.d.From, s.d.To)
	}
	if s.isReady {
		text += ", and served after an outage of " + spanOf(max(s.ready, s.gap[1])-s.gap[0])
	} else {
		text += ", but not reported ready"
	}
	return text + ". The table below lists every step."
}

func (s *story) gapText() string { return spanOf(s.gap[1] - s.gap[0]) }

func spanOf(ms float64) string {
	d := time.Duration(ms * float64(time.Millisecond))
	if ms >= 1 {
		d = d.Round(time.Millisecond)
	}
	return ui.Span(d)
}

// phases say where the time went.
func (s *story) phases() (out []phase) {
	from := 0.0
	until := func(at float64, what string) {
		if at-from >= 0.1 {
			out, from = append(out, phase{spanOf(at - from), what}), at
		}
	}
	if !s.measured {
		return nil
	}
	until(s.gap[0], "to stop on "+s.d.From)
	if i := slices.IndexFunc(s.d.TimeLine, func(m api.Moment) bool { return m.Kind == api.MomentMissed }); i >= 0 {
		until(millis(s.d.TimeLine[i].OffsetMs), "to detect that "+s.d.From+" is unreachable")
	}
	if s.lease > 0 {
		until(s.granted(), "to wait for its lease to expire and decide")
	}
	until(s.granted(), "to decide")
	until(s.gap[1], "to start on "+s.d.To)
	until(s.ready, "to become ready")
	return out
}

// scale places moments from left to right. Where nothing happens for most of the time, a piece of it is left out.
type scale struct {
	x0, x1     float64
	end        float64
	from, till float64 // left out
}

const shownOfGap = 0.6 // of the width, that a stretch keeps of which most is left out

func (s *story) scale(x0, x1 float64) scale {
	at := []float64{0, s.lease}
	for _, m := range s.d.TimeLine {
		at = append(at, millis(m.OffsetMs))
	}
	slices.Sort(at)
	sc := scale{x0: x0, x1: x1, end: s.end}
	for i := 1; i < len(at); i++ {
		if at[i]-at[i-1] > 0.8*s.end && at[i-1] >= s.lease && at[i]-at[i-1] > 1000 && at[i]-at[i-1] < s.end && !s.even {
			sc.from, sc.till = at[i-1], at[i]
		}
	}
	return sc
}

func (c scale) x(ms float64) float64 {
	w := c.x1 - c.x0
	if c.till == 0 {
		return c.x0 + w*ms/c.end
	}
	before := (1 - shownOfGap) * w * c.from / max(0.001, c.from+c.end-c.till) // of what lies before the stretch that is left out
	after := w - before - shownOfGap*w
	switch {
	case ms <= c.from:
		return c.x0 + before*ms/max(0.001, c.from)
	case ms < c.till:
		return c.x0 + before + shownOfGap*w*(ms-c.from)/(c.till-c.from)
	}
	return c.x0 + before + shownOfGap*w + after*(ms-c.till)/max(0.001, c.end-c.till)
}

// Measures of a drawing.
const (
	badge     = 10.0 // radius of a number
	badgeStep = 23.0 // between two of them
	lead0     = 46.0 // what is drawn before the zero
	tail      = 30.0 // ... and after the end
	barHeight = 26.0
	letter    = 8.5 // the width of one, about
)

// sketch draws for a width. label is the room for names on the left; 0: they stand above their lanes.
func (s *story) sketch(name string, width int, label float64) sketch {
	k := sketch{Name: name, W: width, X0: label + lead0, X1: float64(width) - tail - 14}
	if label == 0 {
		k.X0 = lead0 - 16
	}
	sc := s.scale(k.X0, k.X1)
	left, right := label+4, float64(width)-4
	if label == 0 {
		left = 2
	}
	y := 8.0
	head := func(l *lane, height float64) {
		if label == 0 {
			l.LabelX, l.LabelY = 2, y+12
			y += 18
		} else {
			l.LabelX, l.LabelY = 2, y+height/2+5
		}
	}

	clients := lane{Name: "clients"}
	head(&clients, barHeight)
	clients.Y = y
	add := func(l *lane, class, text, short, title string, from, to, h float64) {
		if to-from < 0.5 {
			return
		}
		for text != "" && float64(len(text))*letter+8 > to-from {
			text, short = short, ""
		}
		l.Bars = append(l.Bars, bar{X: round(from), W: round(to - from), Y: l.Y, H: h, Class: class, Text: text, Title: title})
	}
	g0, g1 := sc.x(s.gap[0]), sc.x(s.gap[1])
	if s.hasOld() {
		add(&clients, "before", "", "", s.d.From+" was the active node", left, k.X0, barHeight)
		add(&clients, "starting", "stopping for "+spanOf(s.gap[0]), spanOf(s.gap[0]), s.d.From+" is stopping the service, so clients may have to wait", k.X0, g0, barHeight)
	} else {
		g0 = left
	}
	gap, short := "no response for "+s.gapText(), s.gapText()
	if !s.measured {
		gap, short = "no response", ""
		g1 = right
	}
	class := "gap"
	if !s.measured && isSiteMove(s.d) && s.d.Kind != "site-failover" {
		class, gap = "starting", "continued at "+s.d.To
	}
	add(&clients, class, gap, short, gap, g0, max(g1, g0+3), barHeight)
	g1 = max(g1, g0+3)
	served := right // from where the new active node is drawn in green
	switch {
	case s.isReady:
		served = max(g1, sc.x(s.ready))
		add(&clients, "starting", "not ready for "+spanOf(s.ready-s.gap[1]), spanOf(s.ready-s.gap[1]), "the virtual IP responds, but the application has not reported that it is ready", g1, served, barHeight)
		add(&clients, "served", "served by "+s.d.To, "served", "clients are served by "+s.d.To, served, right, barHeight)
	case s.measured:
		add(&clients, "gap", "not served: the application has not become ready", "not ready", s.d.To+" has the virtual IP, but the application has not become ready", g1, right, barHeight)
	}
	k.Lanes = append(k.Lanes, clients)
	y += barHeight + 16

	for _, who := range s.members {
		l := lane{Name: shorten(who, int(right/letter))}
		head(&l, 0)
		l.Points, l.Y = s.points(who, sc, y, k.X0, right)
		if label > 0 {
			l.LabelY = l.Y + 5
		}
		switch {
		case who == s.d.From && s.hasOld():
			to := sc.x(s.gap[0])
			if s.lease > 0 {
				to = sc.x(s.lease)
				l.Lease = &leaseBar{X: k.X0 + 4, Y: l.Y + 20, Text: "lease: " + spanOf(s.lease),
					Points: fmt.Sprintf("%.1f,%.1f %.1f,%.1f %.1f,%.1f", k.X0, l.Y-9, to, l.Y+5, k.X0, l.Y+5)}
				to = k.X0
			}
			add(&l, "before", "", "", who+" was active", left, max(to, left+1), 10)
		case who == s.d.To:
			add(&l, "starting", "", "", who+" is starting the service", sc.x(s.granted()), served, 10)
			add(&l, "served", "", "", who+" is serving", served, right, 10)
		}
		for i := range l.Bars {
			l.Bars[i].Y = l.Y - 5
		}
		y = l.Y + 14
		if l.Lease != nil {
			y += 16
		}
		k.Lanes = append(k.Lanes, l)
	}
	k.Ticks = ticks(sc)
	if sc.till > 0 {
		k.Breaks = []float64{round(sc.x((sc.from + sc.till) / 2))}
	}
	k.H = int(y) + 26
	return k
}

// granted is when the new active was given the service.
func (s *story) granted() float64 {
	for _, m := range s.d.TimeLine {
		if m.Kind == api.MomentGrant {
			return min(millis(m.OffsetMs), s.gap[1])
		}
	}
	return s.gap[1]
}

// points are the moments of one member, and where its line lies below their numbers. Numbers that
// fall together stand side by side, in as many rows as they need.
func (s *story) points(who string, sc scale, top, left, right float64) (out []point, line float64) {
	for _, m := range s.marks {
		if slices.Contains(m.members, who) {
			x := sc.x(m.ms)
			out = append(out, point{No: m.No, X: round(x), BX: x, Kind: m.kind, Title: m.At + " ms: " + m.What})
		}
	}
	for row := range slices.Chunk(out, int((right-left)/badgeStep)) {
		for i := 1; i < len(row); i++ {
			row[i].BX = max(row[i].BX, row[i-1].BX+badgeStep)
		}
		limit := right - badge
		for i := len(row) - 1; i >= 0; i-- {
			row[i].BX, row[i].BY = round(min(row[i].BX, limit)), top+badge
			limit = row[i].BX - badgeStep
		}
		top += badgeStep
	}
	for i := range out {
		out[i].Y = top + 12
	}
	return out, top + 12
}

// ticks are round times with enough room between them. Where time is left out they are the ends
// of what is shown.
func ticks(sc scale) (out []tick) {
	const room = 66
	times := []float64{0, sc.till, sc.from, sc.end}
	if sc.till == 0 {
		least := sc.end * max(room/(sc.x1-sc.x0), 0.125)
		step := math.Pow(10, math.Floor(math.Log10(least)))
		for _, f := range []float64{1, 2, 5, 10} {
			if step*f >= least {
				step *= f
				break
			}
		}
		times = nil
		for at := 0.0; at <= sc.end; at += step {
			times = append(times, at)
		}
	}
	for _, at := range times {
		if x := round(sc.x(at)); !slices.ContainsFunc(out, func(t tick) bool { return math.Abs(t.X-x) < room-1 }) {
			out = append(out, tick{x, human.Duration(time.Duration(at * float64(time.Millisecond)))})
		}
	}
	return out
}

func round(x float64) float64 { return math.Round(x*10) / 10 }
