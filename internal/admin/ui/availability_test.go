package ui

import (
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

func TestAvailabilityIsNeverRoundedUpOrGuessed(t *testing.T) {
	const day = api.Millis(24 * time.Hour)
	for u, want := range map[api.Uptime][2]string{
		{}:                           {"unknown", "."},
		{UnknownMs: day}:             {"unknown", "."},
		{StoppedMs: day}:             {"unknown", "-"},
		{UpMs: day}:                  {"100%", "="},
		{UpMs: day, UnknownMs: day}:  {"≥50.000%", "?"},
		{UpMs: 90 * day, DownMs: 1}:  {"99.999%", "x"},
		{UpMs: 2 * day, DownMs: day}: {"66.666%", "X"},
		{UpMs: 999, DownMs: 1}:       {"99.900%", "x"},
		{DownMs: day}:                {"0.000%", "X"},
	} {
		if got := [2]string{Percent(u), dayMark(u).text}; got != want {
			t.Errorf("%+v: %q, want %q", u, got, want)
		}
	}
}
