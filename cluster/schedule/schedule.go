// Package schedule decides when a periodic job is due. It is pure: callers pass the time and the time zone.
//
// A schedule has an interval and, optionally, a time of day. Without a time of day, a job is due one interval after its last run.
// With one, it follows the wall clock of a time zone, so "03:30" stays 03:30 across daylight saving changes. A time that the clock
// skips is due when the clock jumps past it, and a time that occurs twice is due only the first time.
package schedule

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	day  = 24 * time.Hour
	week = 7 * day
)

// Schedule is a validated interval and time of day. The zero value is never due.
type Schedule struct {
	every  time.Duration
	timed  bool
	offset time.Duration // of one run, from midnight of a Sunday
	zone   *time.Location
}

var (
	weekdays = []string{"Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"}

	// origin is the Sunday from which runs are counted, so that all nodes agree on the days of a longer interval.
	origin = time.Date(1970, 1, 4, 0, 0, 0, 0, time.UTC)
)

// CanonicalAt validates a time of day, such as "3:30" or "sun 03:30", and returns its canonical spelling.
func CanonicalAt(at string) (string, error) {
	weekday, clock, err := parseAt(at)
	if err != nil {
		return "", err
	}
	text := fmt.Sprintf("%02d:%02d", clock/time.Hour, clock%time.Hour/time.Minute)
	if weekday >= 0 {
		text = weekdays[weekday] + " " + text
	}
	return text, nil
}

// parseAt returns the weekday -1 if at has none.
func parseAt(at string) (weekday int, clock time.Duration, err error) {
	weekday, text := -1, at
	if name, rest, found := strings.Cut(at, " "); found && name != "" && name[0] > '9' {
		if weekday, text = slices.IndexFunc(weekdays, func(d string) bool { return strings.EqualFold(d, name) }), rest; weekday < 0 {
			return 0, 0, fmt.Errorf("%.40q is not a day of the week (%s)", name, strings.Join(weekdays, ", "))
		}
	}
	t, err := time.Parse("15:04", text)
	if err != nil {
		return 0, 0, fmt.Errorf("%.40q is not a time of day", at)
	}
	return weekday, time.Duration(t.Hour())*time.Hour + time.Duration(t.Minute())*time.Minute, nil
}

// New returns the schedule for an interval and an optional time of day in a zone. An interval of 0 is never due.
func New(every time.Duration, at string, zone *time.Location) (Schedule, error) {
	if every < 0 {
		return Schedule{}, errors.New("the interval is negative")
	}
	if at == "" {
		return Schedule{every: every}, nil
	}
	weekday, clock, err := parseAt(at)
	switch {
	case err != nil:
		return Schedule{}, err
	case every == 0:
		return Schedule{}, errors.New("a time of day has no effect, because an interval of 0s disables the schedule")
	case weekday >= 0 && every%week != 0:
		return Schedule{}, errors.New("a day of the week requires an interval of whole weeks, such as 168h")
	case every%time.Minute != 0 || day%every != 0 && every%day != 0:
		return Schedule{}, errors.New("a time of day requires an interval of whole minutes that divides 24h or is a multiple of it")
	}
	if zone == nil {
		zone = time.UTC
	}
	return Schedule{every: every, timed: true, offset: time.Duration(max(weekday, 0))*day + clock, zone: zone}, nil
}

// Next returns the first time after the given one at which a job is due, or the zero time if it never is.
func (s Schedule) Next(after time.Time) time.Time {
	switch {
	case s.every == 0:
		return time.Time{}
	case !s.timed:
		return after.Add(s.every)
	}
	first := origin.Add(s.offset)
	for n := wallClock(after, s.zone).Sub(first)/s.every - 1; ; n++ {
		if t := s.firstShowing(first.Add(n * s.every)); t.After(after) {
			return t
		}
	}
}

// wallClock returns what a clock in the zone shows at t, as a time in UTC.
func wallClock(t time.Time, zone *time.Location) time.Time {
	_, offset := t.In(zone).Zone()
	return t.UTC().Add(time.Duration(offset) * time.Second)
}

// firstShowing returns the first instant at which the zone's clock shows the given time or a later one. time.Date does not
// specify its result for times that are skipped or repeated.
func (s Schedule) firstShowing(wall time.Time) time.Time {
	for t := wall.Add(-day).In(s.zone); ; { // no zone is a day ahead of UTC
		missing := wall.Sub(wallClock(t, s.zone))
		if missing <= 0 {
			return t
		}
		_, end := t.ZoneBounds()
		if reached := t.Add(missing); !end.After(t) || reached.Before(end) {
			return reached
		}
		t = end
	}
}

// Due returns when a job is due next, or the zero time if it never is. since is when the job was defined, and last is when its
// last run started, or zero. A result that is not after now means that the job is due. Any number of missed runs is made up by one.
//
// Times more than an interval in the future were written by a wrong clock. They are ignored, because they would suspend the job.
func (s Schedule) Due(since, last, now time.Time) time.Time {
	horizon := now.Add(s.every)
	switch {
	case s.every == 0:
		return time.Time{}
	case last.After(horizon), last.IsZero() && since.After(horizon):
		return now
	case !last.IsZero():
		return s.Next(last)
	case !s.timed:
		return since
	}
	return s.Next(since)
}

// Overdue reports whether twice the interval has passed without a success. success is the start of the last successful run, or zero.
func (s Schedule) Overdue(since, success, now time.Time) bool {
	if success.After(since) {
		since = success
	}
	return s.every > 0 && now.Sub(since) > 2*s.every
}
