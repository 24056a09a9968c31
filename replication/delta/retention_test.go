package delta

import (
	"testing"
	"time"
)

func TestRetention(t *testing.T) {
	type R = Retention
	// history spreads ten files over the given time, for volumes of the given size.
	history := func(r *R, each, volumes int64, span time.Duration) {
		r.Files, r.History, r.Mirror = nil, 10*each, volumes
		for i := range 10 {
			r.Files = append(r.Files, File{No: uint64(i + 1), Bytes: each, Ended: r.Now - span + span*time.Duration(i)/10, Volumes: volumes})
		}
	}
	for name, c := range map[string]struct {
		change func(*R)
		want   Verdict
	}{
		"within all limits":       {func(r *R) {}, Verdict{}},
		"keep ends a bookmark":    {func(r *R) { r.Keep, r.Bookmark = 9*time.Hour, 1 }, Verdict{Delete: 2}},
		"keep spares a snapshot":  {func(r *R) { r.Keep, r.Open = 0, 2 }, Verdict{Delete: 1, Kept: ForSnapshot}},
		"steady writes":           {func(r *R) { r.MaxSize = 70 }, Verdict{Delete: 3, Early: OverMaxSize}},
		"bookmark above max_size": {func(r *R) { r.MaxSize, r.Bookmark = 70, 2 }, Verdict{Delete: 1, Early: OverMaxSize, Kept: ForBookmark}},
		"sudden rewrite":          {func(r *R) { history(r, 30, 300, time.Minute); r.Now += 9 * time.Hour }, Verdict{Kept: ForMassChange}},
		"slow rewrite":            {func(r *R) { history(r, 30, 300, 9*time.Hour); r.DefaultSize = true }, Verdict{Kept: ForMassChange}},
		"repeated rewrite":        {func(r *R) { history(r, 50, 50, time.Minute); r.DefaultSize = true }, Verdict{Kept: ForMassChange}},
		"small busy volume":       {func(r *R) { history(r, 50, 50, time.Minute) }, Verdict{Delete: 5, Early: OverMaxSize}},

		"recording makes way":     {func(r *R) { r.Free, r.Need = 100, 20 }, Verdict{Delete: 2, Early: ForRecording}},
		"pause for a bookmark":    {func(r *R) { r.Free, r.Need, r.Bookmark = 100, 20, 2 }, Verdict{Kept: ForBookmark, Missing: 10}},
		"pause during a rewrite":  {func(r *R) { history(r, 10, 300, time.Minute); r.Free, r.Need = 100, 20 }, Verdict{Kept: ForMassChange, Missing: 20}},
		"no pause for turnover":   {func(r *R) { history(r, 10, 20, time.Minute); r.Free, r.Need = 100, 20 }, Verdict{Delete: 2, Early: ForRecording}},
		"full for a moment":       {func(r *R) { r.Free, r.Shared = 0, true }, Verdict{Kept: ForGrace, Missing: 100}},
		"low for a minute":        {func(r *R) { r.Free, r.LowFor = 70, Grace }, Verdict{Delete: 3, Early: BelowMinFree}},
		"deleting would not help": {func(r *R) { history(r, 1, 20, 20*time.Hour); r.Free, r.Shared, r.LowFor = 0, true, Grace }, Verdict{Missing: 90}},
		"the service needs space": {func(r *R) { r.Free, r.Shared, r.Writing, r.Open = 30, true, true, 1 }, Verdict{Delete: 2, Early: BelowMinFree, Missing: 50}},
		"the mirror goes last": {func(r *R) { history(r, 1, 300, time.Hour); r.Free, r.Shared, r.Writing = 0, true, true },
			Verdict{Delete: 10, DropMirror: true, Early: BelowMinFree, Missing: 90}},
	} {
		r := R{Now: 100 * time.Hour, Keep: 24 * time.Hour, Point: 1, Bookmark: NoFile, Open: NoFile, Source: NoFile, MaxSize: 250, Free: 300, MinFree: 100}
		history(&r, 10, 300, 10*time.Hour)
		if c.change(&r); r.Decide() != c.want {
			t.Errorf("%s: got %+v, want %+v", name, r.Decide(), c.want)
		}
	}
}
