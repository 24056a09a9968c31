package schedule

import (
	"testing"
	"time"
)

func utc(t *testing.T, text string) time.Time {
	t.Helper()
	at, err := time.Parse("2006-01-02 15:04", text)
	if err != nil {
		t.Fatal(err)
	}
	return at
}

func TestNextFollowsTheWallClock(t *testing.T) {
	paris, err := time.LoadLocation("Europe/Paris")
	if err != nil {
		t.Skip(err)
	}
	for _, c := range []struct {
		name            string
		every           time.Duration
		at, after, want string
	}{
		{"winter", day, "03:30", "2026-01-10 02:30", "2026-01-11 02:30"},
		{"into summer", day, "03:30", "2026-03-28 02:30", "2026-03-29 01:30"},
		{"a skipped time", day, "02:30", "2026-03-28 01:30", "2026-03-29 01:00"},
		{"after a skipped time", day, "02:30", "2026-03-29 01:00", "2026-03-30 00:30"},
		{"a repeated time", day, "02:30", "2026-10-24 00:30", "2026-10-25 00:30"},
		{"not twice", day, "02:30", "2026-10-25 00:30", "2026-10-26 01:30"},
		{"before the time of day", 6 * time.Hour, "21:15", "2026-01-10 00:00", "2026-01-10 02:15"},
		{"weekly", week, "wed 4:00", "2026-01-10 00:00", "2026-01-14 03:00"},
		{"an interval alone", 90 * time.Minute, "", "2026-03-29 00:00", "2026-03-29 01:30"},
	} {
		s, err := New(c.every, c.at, paris)
		if got := s.Next(utc(t, c.after)); err != nil || !got.Equal(utc(t, c.want)) {
			t.Errorf("%s: %v, %v; want %s UTC", c.name, got.UTC(), err, c.want)
		}
	}
}

func TestDueAndOverdue(t *testing.T) {
	since, now, never := utc(t, "2026-01-01 12:00"), utc(t, "2026-01-10 12:00"), time.Time{}
	daily, _ := New(day, "03:00", time.UTC)
	plain, _ := New(day, "", nil)
	for name, c := range map[string][2]time.Time{
		"the first run waits for its time": {daily.Due(since, never, since), utc(t, "2026-01-02 03:00")},
		"without a time it is immediate":   {plain.Due(since, never, since), since},
		"missed runs are made up once":     {daily.Due(since, now, now), utc(t, "2026-01-11 03:00")},
		"a wrong clock suspends nothing":   {daily.Due(since, now.AddDate(1, 0, 0), now), now},
		"0s is never due":                  {Schedule{}.Due(since, never, now), never},
	} {
		if !c[0].Equal(c[1]) {
			t.Errorf("%s: got %v, want %v", name, c[0], c[1])
		}
	}
	if !daily.Overdue(since, never, now) || daily.Overdue(since, now.Add(-2*day), now) || (Schedule{}).Overdue(since, never, now) {
		t.Error("a job is overdue after twice its interval")
	}
}

func TestInvalidSchedules(t *testing.T) {
	for at, every := range map[string]time.Duration{"24:00": day, "3pm": day, "03:30:00": day, "Son 03:30": week, "Sun 03:30": day, "03:30": 7 * time.Hour, "04:00": 0, " ": day} {
		if _, err := New(every, at, time.UTC); err == nil {
			t.Errorf("every %v at %q was accepted", every, at)
		}
	}
}
