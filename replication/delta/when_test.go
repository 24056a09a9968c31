package delta

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
)

func TestParseWhen(t *testing.T) {
	paris, err := time.LoadLocation("Europe/Paris")
	if err != nil {
		t.Skip(err)
	}
	now := time.Date(2026, 11, 2, 0, 10, 0, 5e8, paris)
	utc := func(texts ...string) (w When) {
		for _, text := range texts {
			at, _ := time.Parse(time.DateTime, text)
			w.Times = append(w.Times, at.Unix())
		}
		return w
	}
	for text, want := range map[string]When{
		"":                           {},
		" Now ":                      {},
		"before-upgrade":             {Bookmark: "before-upgrade"},
		"7.2.1234":                   AtPosition(cluster.Position{Epoch: 7, Gen: 2, Seq: 1234}),
		"5m ago":                     utc("2026-11-01 23:05:00"),
		"2 hours 30 minutes ago":     utc("2026-11-01 20:40:00"),
		"1d1s ago":                   utc("2026-10-31 23:09:59"),
		"00:05":                      utc("2026-11-01 23:05:00"),
		"23:50:07":                   utc("2026-11-01 22:50:07"),
		"22:00 UTC":                  utc("2026-11-01 22:00:00"),
		"2026-07-01 12:00:00":        utc("2026-07-01 10:00:00"),
		"2026-07-01T12:00:00.999Z":   utc("2026-07-01 12:00:00"),
		"2026-07-01 12:00:00.123+02": utc("2026-07-01 10:00:00"),
		"2026-10-25 02:30:00":        utc("2026-10-25 00:30:00", "2026-10-25 01:30:00"),
		"2026-10-25 02:30:00 +01:00": utc("2026-10-25 01:30:00"),
		FormatTime(now):              utc("2026-11-01 23:10:00"),
		FormatTime(now.UTC()):        utc("2026-11-01 23:10:00"),
	} {
		if got, err := ParseWhen(text, now); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: got %+v, %v, want %+v", text, got, err, want)
		}
	}
	for _, text := range []string{"5m", "-5m ago", "5 ago", "1d-1h ago", "99999999d ago", "25:00", "2026-02-30 10:00", "2026-03-29 02:30", "7.2", "1.2.-3", "a b", "é", "a\x00",
		"14:30 CET", strings.Repeat("a", 1<<20)} {
		if w, err := ParseWhen(text, now); err == nil || len(err.Error()) > 300 {
			t.Errorf("%.40q: got %+v, %.400v", text, w, err)
		}
	}
}

func TestResolveExplainsEveryMiss(t *testing.T) {
	at := func(seq uint64) cluster.Position { return cluster.Position{Epoch: 1, Gen: 1, Seq: seq} }
	line := Timeline{
		{Pos: at(1), From: 100, Until: 110},
		{Pos: at(2), From: 111, Until: 110, Bookmark: "kept", MarkedAt: 110e9},
		{Pos: at(3), From: 111, Until: 115, Diverged: true, Gap: "fork", Bookmark: "lost"},
		{Pos: at(4), From: 120, Until: 300},
		{Pos: at(5), From: 200, Until: 210}, // the clock was set back
	}
	for _, c := range []struct {
		when When
		kind MissKind
		text string
	}{
		{At(99), TooEarly, "00:01:40 UTC (position 1.1.1)"},
		{At(301), TooLate, "00:05:00 UTC (position 1.1.4)"},
		{At(112), InGap, "(position 1.1.1) and 1970-01-01 00:02:00 UTC (position 1.1.4) and 1970-01-01 00:01:52 UTC (position 1.1.3, diverged)"},
		{At(205), Ambiguous, "(position 1.1.4) and 1970-01-01 00:03:25 UTC (position 1.1.5)"},
		{When{Times: []int64{105, 125}}, Ambiguous, "(position 1.1.1) and"},
		{When{Bookmark: "none"}, NoBookmark, "no bookmark named none"},
		{When{Bookmark: "lost"}, NoBookmark, "position 1.1.3, diverged"},
		{AtPosition(at(9)), NoPosition, "position 1.1.5"},
	} {
		var miss *Miss
		if _, err := line.Resolve(c.when); !errors.As(err, &miss) || miss.Kind != c.kind || !strings.Contains(err.Error(), c.text) {
			t.Errorf("%+v: got %v, want kind %d and %q", c.when, err, c.kind, c.text)
		}
	}
	for seq, when := range map[uint64]When{1: At(110), 2: {Bookmark: "kept"}, 3: AtPosition(at(3)), 4: At(120), 5: {}} {
		if f, err := line.Resolve(when); err != nil || f.Pos.Seq != seq {
			t.Errorf("%+v: got %+v, %v, want sequence %d", when, f, err, seq)
		}
	}
	if _, gaps := line.Ranges(); !reflect.DeepEqual(gaps, []Gap{{111, 119, "fork"}}) {
		t.Errorf("gaps: %+v", gaps)
	}
}

func TestAPositionOfTwoHistoriesIsAmbiguous(t *testing.T) {
	pos := cluster.Position{Epoch: 1, Gen: 1, Seq: 5}
	line := Timeline{{Pos: pos, Turn: 7, From: 100, Until: 110, Gap: "replaced"}, {Pos: pos, Turn: 7, From: 200, Until: 210}}
	if _, err := line.Resolve(AtPosition(pos)); err != nil {
		t.Errorf("the same state twice: %v", err)
	}
	line[1].Turn = 8
	var miss *Miss
	if _, err := line.Resolve(AtPosition(pos)); !errors.As(err, &miss) || miss.Kind != Ambiguous {
		t.Errorf("two states: %v", err)
	}
}
