package main

import (
	"testing"
	"time"
)

func TestATimeIsReadAsPeopleWriteIt(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Skip(err)
	}
	now := time.Date(2026, 3, 28, 14, 30, 0, 0, berlin) // the clocks go forward in the next night
	for s, want := range map[string]string{
		"14:31": "2026-03-28T14:31:00+01:00", "14:30": "2026-03-29T14:30:00+02:00", "02:00": "2026-03-29T03:00:00+02:00", "2026-12-31 02:00": "2026-12-31T02:00:00+01:00",
		"2026-12-31T02:00": "2026-12-31T02:00:00+01:00", "2026-12-31T02:00:00Z": "2026-12-31T02:00:00Z", "2026-03-28 14:00": "", "2 am": "", "25:00": "", "": "",
	} {
		got, err := clockTime(s, now, berlin)
		if err != nil && want != "" || err == nil && got.Format(time.RFC3339) != want {
			t.Errorf("%q: %v, %v, want %s", s, got.Format(time.RFC3339), err, want)
		}
	}
}

func TestWhatIsOrderedForLater(t *testing.T) {
	w := newWorld(t)
	w.want(2, "", "expected a time such as 02:00", "switchover", "db", "--at", "tonight")
	w.want(2, "", "cannot be combined with --at or --to", "switchover", "db", "--cancel", "--to", "b")
	w.want(0, "next:  hanode switchover db --at '", "", "switchover", "db", "--at", "02:00", "--to", "b", "--plan")
	w.want(2, "", "specify either --node NODE", "service", "avoid", "db")
	w.want(2, "", "specify either --node NODE", "service", "avoid", "db", "--clear", "--for", "2h")
	w.want(2, "", "at least 1m", "service", "avoid", "db", "--node", "a", "--for", "2s")
	w.want(0, "next:  hanode service avoid db --node a --for 2h0m0s", "", "service", "avoid", "db", "--node", "a", "--for", "2h", "--plan")
}
