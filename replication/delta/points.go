package delta

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
)

// Place is the start of a section in the delta files. The sections from there on lead back from the mirror to a restore point.
type Place struct {
	File    uint64
	Section int
}

// Point is a restore point. It is the state at every whole second from From to Until. If From is after Until, no time selects it.
type Point struct {
	Place
	Pos         cluster.Position
	Turn        replication.TurnID `json:",omitempty"` // tells equal positions of different data apart; 0: unknown
	From, Until int64
	Bookmark    string `json:",omitempty"`
	MarkedAt    int64  `json:",omitempty"` // when a bookmark was set or the latest state was selected, in nanoseconds
	Diverged    bool   `json:",omitempty"` // it is beyond a fork, on the side that did not survive
	Gap         string `json:",omitempty"` // why recording was interrupted after it
}

func (p *Point) timed() bool { return p.From <= p.Until }

// Found is the restore point that a When has selected.
type Found struct {
	Place
	Pos      cluster.Position
	Time     time.Time
	Bookmark string
	Diverged bool
}

// Found describes the point by the time at which it was marked, or else by its last second.
func (p *Point) Found() Found {
	if p.MarkedAt != 0 {
		return Found{p.Place, p.Pos, time.Unix(0, p.MarkedAt), p.Bookmark, p.Diverged}
	}
	return p.at(max(p.Until, p.From-1))
}

func (p *Point) at(second int64) Found {
	return Found{Place: p.Place, Pos: p.Pos, Time: time.Unix(second, 0), Diverged: p.Diverged}
}

// MaxStepBack is how many seconds the clock may step back before a new range begins.
const MaxStepBack = 60

// Clock divides a stream into seconds. The state at T is the longest prefix in which no operation is stamped T or later.
type Clock struct {
	Second int64 // the latest stamp in this range
	Since  int64 // no earlier time selects a state, because the archive was not recording
}

// From returns the first second that selects the present state.
func (c Clock) From() int64 { return max(c.Second+1, c.Since) }

// Next takes the stamp of the next operation. If ends is true, the state before that operation is a restore point from c.From()
// to until. stepped means that the clock was set back and a new range begins.
func (c Clock) Next(stamp int64) (next Clock, until int64, ends, stepped bool) {
	switch {
	case stamp > c.Second:
		return Clock{stamp, c.Since}, stamp, stamp >= c.From(), false
	case stamp != 0 && stamp < c.Second-MaxStepBack:
		return Clock{Second: stamp}, c.From() - 1, true, true
	}
	return c, 0, false, false
}

// Stamp returns the second in which the active node performed an operation, or 0 if the record does not say.
func Stamp(op *replication.Op) int64 {
	if op.Kind == replication.SetAttr && op.Valid&replication.ValidMtime != 0 && op.Off == 0 {
		return 0 // an older version recorded only the mtime that the user chose
	}
	second, _ := replication.SplitTime(op.ChangeTime())
	return second
}

// Range is a series of seconds that all have a restore point.
type Range struct {
	From, Until int64
	First, Last cluster.Position
	Diverged    bool
}

// Gap is a series of seconds without one.
type Gap struct {
	From, Until int64
	Why         string
}

// Timeline is the restore points of an archive, in the order of recording.
type Timeline []Point

// Ranges summarizes the timeline.
func (t Timeline) Ranges() (ranges []Range, gaps []Gap) {
	var why string
	var covered int64
	for i := range t {
		p := &t[i]
		if p.timed() {
			if n := len(ranges) - 1; n >= 0 && ranges[n].Until+1 == p.From && ranges[n].Diverged == p.Diverged {
				ranges[n].Until, ranges[n].Last = p.Until, p.Pos
			} else {
				ranges = append(ranges, Range{p.From, p.Until, p.Pos, p.Pos, p.Diverged})
			}
			if !p.Diverged {
				if covered != 0 && p.From > covered+1 {
					gaps = append(gaps, Gap{covered + 1, p.From - 1, why})
				}
				covered, why = p.Until, ""
			}
		}
		if why == "" {
			why = p.Gap
		}
	}
	return ranges, gaps
}

// Bookmarks lists the named restore points.
func (t Timeline) Bookmarks() (out []Found) {
	for i := range t {
		if t[i].Bookmark != "" {
			out = append(out, t[i].Found())
		}
	}
	return out
}

// MissKind says why a When selects no restore point.
type MissKind int

const (
	NoPoints MissKind = iota + 1
	TooEarly
	TooLate // later than the latest restore point; it may be in the future
	InGap
	Ambiguous
	NoBookmark
	NoPosition
)

// Miss is the error for a When that selects no restore point, or more than one.
type Miss struct {
	Kind MissKind
	When When
	Near []Found // the nearest restore points, or the candidates
}

func (m *Miss) Error() string { return m.Text(time.UTC) }

// Text explains the miss, with times in the given zone.
func (m *Miss) Text(zone *time.Location) string {
	var asked string
	if len(m.When.Times) > 0 {
		asked = FormatTime(time.Unix(m.When.Times[0], 0).In(zone))
	}
	var near []string
	for _, f := range m.Near {
		note := ""
		if f.Diverged {
			note = ", diverged"
		}
		near = append(near, fmt.Sprintf("%s (position %s%s)", FormatTime(f.Time.In(zone)), FormatPosition(f.Pos), note))
	}
	list := strings.Join(near, " and ")
	switch m.Kind {
	case TooEarly:
		return fmt.Sprintf("%s is before the earliest restore point, %s", asked, list)
	case TooLate:
		return fmt.Sprintf("%s is after the latest restore point, %s", asked, list)
	case InGap:
		return fmt.Sprintf("%s is in a gap; the nearest restore points are %s", asked, list)
	case Ambiguous:
		if m.When.Pos != nil {
			return "the position occurs in two different histories of the volumes: " + list
		}
		return "the time occurs more than once: " + list
	case NoBookmark:
		if list != "" {
			return fmt.Sprintf("the bookmark %s was set on writes that a failover discarded, at %s", m.When.Bookmark, list)
		}
		return "there is no bookmark named " + m.When.Bookmark
	case NoPosition:
		if list != "" {
			list = "; the nearest is " + list
		}
		return "there is no restore point at position " + FormatPosition(*m.When.Pos) + list
	}
	return "the archive has no restore point yet"
}

// Resolve selects a restore point. Its error is a *Miss. A bookmark that was set more than once selects the newest.
func (t Timeline) Resolve(w When) (Found, error) {
	miss := &Miss{Kind: NoPoints, When: w}
	switch {
	case len(t) == 0:
	case len(w.Times) > 0:
		return t.resolveTime(w)
	case w.Pos != nil:
		return t.resolvePosition(w)
	default:
		if w.Bookmark != "" {
			miss.Kind = NoBookmark
		}
		for i := len(t) - 1; i >= 0; i-- {
			if p := &t[i]; w.Bookmark != "" && p.Bookmark != w.Bookmark {
				continue
			} else if !p.Diverged {
				return p.Found(), nil
			} else if w.Bookmark != "" {
				miss.Near = []Found{p.Found()}
			}
		}
	}
	return Found{}, miss
}

// resolvePosition refuses a position that two histories have used. An archive can outlive its cluster, and a site can be restored from a snapshot.
func (t Timeline) resolvePosition(w When) (Found, error) {
	var hit *Point
	miss := &Miss{Kind: NoPosition, When: w}
	for i := range t {
		switch p := &t[i]; {
		case p.Pos.Compare(*w.Pos) < 0:
			miss.Near = append(miss.Near[:0], p.Found())
		case p.Pos != *w.Pos:
		case hit == nil:
			hit = p
		case p.Turn != hit.Turn && p.Turn != 0 && hit.Turn != 0:
			return Found{}, &Miss{Ambiguous, w, []Found{hit.Found(), p.Found()}}
		}
	}
	if hit == nil {
		return Found{}, miss
	}
	return hit.Found(), nil
}

func (t Timeline) resolveTime(w When) (Found, error) {
	var hits, diverged []Found
	var before, after *Point
	for i := range t {
		p := &t[i]
		for _, second := range w.Times {
			switch {
			case second < p.From || second > p.Until:
			case p.Diverged:
				diverged = append(diverged, p.at(second))
			case !slices.ContainsFunc(hits, func(f Found) bool { return f.Pos == p.Pos }):
				hits = append(hits, p.at(second))
			}
		}
		switch {
		case !p.timed() || p.Diverged:
		case p.Until < w.Times[0] && (before == nil || p.Until >= before.Until):
			before = p
		case p.From > w.Times[0] && (after == nil || p.From < after.From):
			after = p
		}
	}
	miss := &Miss{When: w}
	switch {
	case len(hits) == 1:
		return hits[0], nil
	case len(hits) > 1:
		return Found{}, &Miss{Ambiguous, w, hits}
	case before != nil && after != nil:
		miss.Kind, miss.Near = InGap, []Found{before.at(before.Until), after.at(after.From)}
	case before != nil:
		miss.Kind, miss.Near = TooLate, []Found{before.at(before.Until)}
	case after != nil:
		miss.Kind, miss.Near = TooEarly, []Found{after.at(after.From)}
	default:
		miss.Kind = NoPoints
	}
	miss.Near = append(miss.Near, diverged...)
	return Found{}, miss
}
