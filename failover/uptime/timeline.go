// Package uptime records when each service was up, down or stopped. It is pure: the daemon passes in observations with their wall clock times.
//
// A Tracker turns one node's observations into a Timeline for each service. Time that no observation covers is not recorded, and counts as
// unknown. A node can fill such gaps from the timeline of another node, but that never changes what it observed itself.
//
// The history is only for people. No failover decision depends on it. All times are Unix times in milliseconds.
package uptime

import (
	"slices"
	"sort"
)

// State is what a service did during a period. The values are stored, and are sent between nodes.
type State uint8

// The states.
const (
	Unknown State = iota // never stored
	Up
	Down
	Stopped
	Mixed // see Period.Sum
)

// Day is the length of a day. Days begin at midnight UTC.
const Day = 24 * 60 * 60 * 1000

// keptDays is how much recorded time a timeline keeps.
const keptDays = 91

// maxPeriods bounds a timeline. Beyond it, the older half is summarized by day, which keeps the totals exact.
const maxPeriods = 512

// Totals adds up periods.
type Totals struct {
	Up, Down, Stopped int64
	Outages, Longest  int64
}

func (t *Totals) add(o Totals) {
	t.Up, t.Down, t.Stopped = t.Up+o.Up, t.Down+o.Down, t.Stopped+o.Stopped
	t.Outages, t.Longest = t.Outages+o.Outages, max(t.Longest, o.Longest)
}

// Period is the time from From up to, but not including, Until.
type Period struct {
	From, Until int64
	State       State
	Sum         *Totals // of a Mixed period, which lies within one day; what it does not account for is unknown
}

// within returns the totals of the part of p between two times. An outage counts only if its start does, or if first is set.
func (p Period) within(from, until int64, first bool) (t Totals) {
	length := min(p.Until, until) - max(p.From, from)
	switch {
	case length <= 0:
	case p.State == Up:
		t.Up = length
	case p.State == Stopped:
		t.Stopped = length
	case p.State == Down:
		if t.Down = length; first || p.From >= from {
			t.Outages, t.Longest = 1, p.Until-p.From
		}
	case length == p.Until-p.From: // a summary cannot be divided
		t = *p.Sum
	}
	return t
}

// Timeline is the history of one service. Its periods are sorted and do not overlap.
type Timeline []Period

// after returns the index of the first period that ends after a time.
func (t Timeline) after(at int64) int {
	return sort.Search(len(t), func(i int) bool { return t[i].Until > at })
}

// Since returns the periods that end after a time. They share memory with t.
func (t Timeline) Since(at int64) Timeline { return t[t.after(at):] }

// Sum returns the totals between two times.
func (t Timeline) Sum(from, until int64) (sum Totals) {
	for _, p := range t.Since(from) {
		if p.From >= until {
			break
		}
		sum.add(p.within(from, until, true))
	}
	sum.Longest = min(sum.Longest, sum.Down)
	return sum
}

// change gives a new state to the time between from and until that is in the state old.
func (t *Timeline) change(from, until int64, old, state State) {
	if from >= until {
		return
	}
	if n := len(*t); old == Unknown && n > 0 && (*t)[n-1].Until == from && (*t)[n-1].State == state { // nearly every call
		(*t)[n-1].Until = until
		return
	}
	var out Timeline
	put := func(p Period) {
		if n := len(out); n > 0 && out[n-1].Until == p.From && out[n-1].State == p.State && p.State != Mixed {
			out[n-1].Until = max(p.Until, p.From)
		} else if p.From < p.Until {
			out = append(out, p)
		}
	}
	gap := func(a, b int64) {
		if old == Unknown {
			put(Period{From: max(a, from), Until: min(b, until), State: state})
		}
	}
	first := t.after(from - 1) // the neighbors are included, so that they can be joined
	last, at := first, from
	for ; last < len(*t) && (*t)[last].From <= until; last++ {
		p := (*t)[last]
		gap(at, p.From)
		if at = p.Until; p.State != old {
			put(p)
			continue
		}
		put(Period{From: p.From, Until: min(p.Until, from), State: old})
		put(Period{From: max(p.From, from), Until: min(p.Until, until), State: state})
		put(Period{From: max(p.From, until), Until: p.Until, State: old})
	}
	gap(at, until)
	*t = slices.Replace(*t, first, last, out...)
}

// fill copies the periods of other into the gaps of t, up to a time.
func (t *Timeline) fill(other Timeline, until int64) {
	for _, p := range other {
		if p.State != Mixed {
			t.change(p.From, min(p.Until, until), Unknown, p.State)
		} else if i := t.after(p.From); p.Until <= until && (i == len(*t) || (*t)[i].From >= p.Until) {
			*t = slices.Insert(*t, i, p)
		}
	}
	t.shrink()
}

// shrink enforces keptDays and maxPeriods. It counts recorded time instead of reading the clock, so a clock that jumps ahead erases nothing.
func (t *Timeline) shrink() {
	left := int64(keptDays * Day)
	for i := len(*t) - 1; i >= 0; i-- {
		p := &(*t)[i]
		if left -= p.Until - p.From; left <= 0 {
			if p.State != Mixed {
				p.From -= left
			}
			*t = slices.Delete(*t, 0, i)
			break
		}
	}
	if len(*t) <= maxPeriods {
		return
	}
	older := len(*t) - maxPeriods/2
	var days Timeline
	for _, p := range (*t)[:older] {
		for from := p.From; from < p.Until; {
			until := min(p.Until, (from/Day+1)*Day)
			if n := len(days); n == 0 || days[n-1].From/Day != from/Day {
				days = append(days, Period{From: from, State: Mixed, Sum: new(Totals)})
			}
			day := &days[len(days)-1]
			day.Until = until
			day.Sum.add(p.within(from, until, false))
			from = until
		}
	}
	*t = append(days[max(0, len(days)-keptDays-1):], (*t)[older:]...)
}
