package delta

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
)

// When selects a restore point. At most one field is set. The zero value selects the latest state.
type When struct {
	Times    []int64 // seconds since 1970; two for a local time that occurs twice
	Bookmark string
	Pos      *cluster.Position
}

// At selects the state at a whole second.
func At(second int64) When { return When{Times: []int64{second}} }

// AtPosition selects the restore point at a position.
func AtPosition(p cluster.Position) When { return When{Pos: &p} }

// FormatPosition writes a position in the form that ParseWhen reads.
func FormatPosition(p cluster.Position) string { return fmt.Sprintf("%d.%d.%d", p.Epoch, p.Gen, p.Seq) }

// FormatTime writes a time with its zone, in a form that ParseWhen reads.
func FormatTime(t time.Time) string {
	if _, offset := t.Zone(); offset == 0 {
		return t.Format(time.DateTime) + " UTC"
	}
	return t.Format(time.DateTime + " -07:00")
}

// MaxBookmark is the maximum length of a bookmark's name.
const MaxBookmark = 63

// CheckBookmark refuses a name that could be mistaken for a time or a position.
func CheckBookmark(name string) error {
	letter := func(r rune) bool { return r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' }
	invalid := func(r rune) bool { return !letter(r) && (r < '0' || r > '9') && !strings.ContainsRune("._-", r) }
	switch {
	case name == "" || len(name) > MaxBookmark || !letter(rune(name[0])) || strings.ContainsFunc(name, invalid):
		return fmt.Errorf("invalid bookmark name %.80q: it must start with a letter, and have at most %d letters, digits, dots, hyphens and underscores", name, MaxBookmark)
	case strings.EqualFold(name, "now"):
		return fmt.Errorf("invalid bookmark name %q: it refers to the latest state", name)
	}
	return nil
}

// ParseWhen reads a time, a duration followed by "ago", a bookmark, a position or "now". A time without an offset is in the zone of now.
// Fractions of a second are dropped, which selects the earlier state.
func ParseWhen(text string, now time.Time) (When, error) {
	s := strings.Join(strings.Fields(text), " ")
	if s == "" || strings.EqualFold(s, "now") {
		return When{}, nil
	}
	if CheckBookmark(s) == nil {
		return When{Bookmark: s}, nil
	}
	if p, ok := parsePosition(s); ok {
		return AtPosition(p), nil
	}
	if span, ok := strings.CutSuffix(strings.ToLower(s), " ago"); ok {
		if d, ok := parseSpan(span); ok {
			return At(now.Add(-d).Unix()), nil
		}
	} else if w, ok, err := parseTime(strings.ToUpper(s), now); ok {
		return w, err
	}
	return When{}, fmt.Errorf(`%.80q is not a time, a bookmark or a position; examples are "14:30:05", %q, "5m ago" and 7.2.1234`, text, FormatTime(now))
}

func parsePosition(s string) (cluster.Position, bool) {
	var n [3]uint64
	parts := strings.Split(s, ".")
	if len(parts) != len(n) {
		return cluster.Position{}, false
	}
	for i, part := range parts {
		var err error
		if n[i], err = strconv.ParseUint(part, 10, 64); err != nil {
			return cluster.Position{}, false
		}
	}
	return cluster.Position{Epoch: cluster.Epoch(n[0]), Gen: cluster.Generation(n[1]), Seq: n[2]}, true
}

var spanUnits = strings.NewReplacer(" ", "", "seconds", "s", "second", "s", "secs", "s", "sec", "s", "minutes", "m", "minute", "m", "mins", "m", "min", "m",
	"hours", "h", "hour", "h", "days", "d", "day", "d")

// parseSpan reads "90s", "1h30m", "2d" and "5 minutes".
func parseSpan(s string) (time.Duration, bool) {
	s = spanUnits.Replace(s)
	var days uint64
	if number, rest, ok := strings.Cut(s, "d"); ok {
		var err error
		if days, err = strconv.ParseUint(number, 10, 15); err != nil {
			return 0, false
		}
		s = "0s" + rest
	}
	d, err := time.ParseDuration(s)
	total := d + time.Duration(days)*24*time.Hour
	return total, err == nil && d >= 0 && total >= 0
}

// parseTime reads a time of day with an optional date and an optional offset. ok is false if s does not have that form.
func parseTime(s string, now time.Time) (w When, ok bool, err error) {
	for _, suffix := range []string{" UTC", " GMT"} {
		if rest, found := strings.CutSuffix(s, suffix); found {
			s = rest + "Z"
		}
	}
	for _, date := range []string{time.DateOnly + " ", time.DateOnly + "T", ""} {
		for _, clock := range []string{time.TimeOnly, "15:04"} {
			for _, offset := range []string{"", "Z07:00", " Z07:00", "Z0700", " Z0700", "Z07", " Z07"} {
				t, err := time.ParseInLocation(date+clock+offset, s, time.UTC)
				if err != nil {
					continue
				}
				zone := now.Location()
				if offset != "" {
					zone = t.Location()
				}
				wall := wallClock(t)
				if date == "" {
					wall = onLatestDay(wall, wallClock(now.In(zone)))
				}
				if w.Times = instants(wall, zone); len(w.Times) == 0 {
					return w, true, fmt.Errorf("%s does not exist in the time zone %s, because the clocks were set forward; add an offset, such as +01:00", wall.Format(time.DateTime), zone)
				}
				return w, true, nil
			}
		}
	}
	return w, false, nil
}

// wallClock returns what a clock shows at t, as a time in UTC.
func wallClock(t time.Time) time.Time {
	return time.Date(t.Year(), t.Month(), t.Day(), t.Hour(), t.Minute(), t.Second(), 0, time.UTC)
}

// onLatestDay gives a time of day today's date, or yesterday's if it would be more than 12 hours ahead: at 00:10, "23:50" is 20 minutes ago.
func onLatestDay(clock, now time.Time) time.Time {
	t := time.Date(now.Year(), now.Month(), now.Day(), clock.Hour(), clock.Minute(), clock.Second(), 0, time.UTC)
	if t.Sub(now) > 12*time.Hour {
		return t.AddDate(0, 0, -1)
	}
	return t
}

// instants returns the times at which clocks in a zone show wall. Around a change of daylight saving time, there are none or two.
func instants(wall time.Time, zone *time.Location) (out []int64) {
	for _, days := range []int{-1, 0, 1} {
		_, offset := wall.AddDate(0, 0, days).In(zone).Zone()
		t := wall.Unix() - int64(offset)
		if wallClock(time.Unix(t, 0).In(zone)).Equal(wall) && !slices.Contains(out, t) {
			out = append(out, t)
		}
	}
	slices.Sort(out)
	return out
}
