package availability

import (
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/uptime"
	"github.com/hanode/hanode/internal/api"
)

const (
	hour  = uptime.Day / 24
	today = 20_000 * uptime.Day
)

// It began 95 days ago, and has an outage across midnight, a gap, a stop, and an ongoing outage.
var history = uptime.Timeline{
	{From: today - 95*uptime.Day, Until: today - 49*hour, State: uptime.Up},
	{From: today - 49*hour, Until: today - 47*hour, State: uptime.Down},
	{From: today - 24*hour, Until: today - 12*hour, State: uptime.Stopped},
	{From: today - 12*hour, Until: today + hour, State: uptime.Up},
	{From: today + hour, Until: today + 2*hour + 1000, State: uptime.Down},
}

func TestNinetyDaysAddUp(t *testing.T) {
	got := summarize("db", history, today-89*uptime.Day, today+2*hour, api.AvailabilityQuery{Service: "db", Daily: true})
	hours := func(n int) api.Millis { return api.Ms(time.Duration(n) * time.Hour) }
	up := 89*24 - 49 + 13
	if want := (api.Uptime{UpMs: hours(up), DownMs: hours(3), StoppedMs: hours(12), UnknownMs: hours(23)}); got.Uptime != want || got.Outages != 2 || got.LongestMs != hours(2) {
		t.Errorf("%+v, %d outages, the longest of %v", got.Uptime, got.Outages, got.LongestMs.D())
	}
	if want := 100 * float64(up) / float64(up+3); *got.Percent < want-1e-9 || *got.Percent > want+1e-9 {
		t.Errorf("%v%%, want %v%%", *got.Percent, want)
	}
	want := api.List[api.DayAvailability]{
		{Date: "2024-10-02", Uptime: api.Uptime{DownMs: hours(1), UnknownMs: hours(23)}},
		{Date: "2024-10-03", Uptime: api.Uptime{UpMs: hours(12), StoppedMs: hours(12)}},
		{Date: "2024-10-04", Uptime: api.Uptime{UpMs: hours(1), DownMs: hours(1)}},
	}
	if len(got.Days) != 90 || !reflect.DeepEqual(got.Days[87:], want) {
		t.Errorf("%d days: %+v", len(got.Days), got.Days[len(got.Days)-3:])
	}
	if len(got.Latest) != 2 || !got.Latest[0].Ongoing || got.Latest[1].Ongoing || got.Latest[1].DurationMs != hours(2) {
		t.Errorf("%+v", got.Latest)
	}
}

func TestAServiceWithoutHistoryHasNoPercentage(t *testing.T) {
	got := summarize("db", nil, today, today+hour, api.AvailabilityQuery{Daily: true})
	if got.Percent != nil || !got.Since.IsZero() || got.Days[0].Uptime != (api.Uptime{UnknownMs: api.Ms(time.Hour)}) {
		t.Errorf("%+v", got)
	}
}

func TestTheFileKeepsTheHistoryAndADamagedPartLosesOnlyItself(t *testing.T) {
	path := filepath.Join(t.TempDir(), fileName)
	var before, after, damaged History
	before.tracker.Fill("db", history)
	if err := before.save(path); err != nil {
		t.Fatal(err)
	}
	if err := after.load(path); err != nil || len(after.tracker.Timeline("db")) != len(history) || !reflect.DeepEqual(after.tracker.Timeline("db"), before.tracker.Timeline("db")) {
		t.Errorf("%v, %v", after.tracker.Timeline("db"), err)
	}
	if err := os.WriteFile(path, []byte(`{"services":{"db":"AQUJ","web":"CQ=="}}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := damaged.load(path); err == nil || !reflect.DeepEqual(damaged.tracker.Timeline("db"), uptime.Timeline{{From: 5, Until: 14, State: uptime.Up}}) {
		t.Errorf("%v, %v", damaged.tracker.Timeline("db"), err)
	}
}
