package uptime

import (
	"math/rand/v2"
	"reflect"
	"testing"
)

// The model is one state per millisecond.
func TestChangesAgreeWithAModel(t *testing.T) {
	const length = 60
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 1))
		var tl Timeline
		var model [length]State
		for range 25 {
			from, until, old, state := r.Int64N(length), r.Int64N(length), State(r.IntN(4)), State(1+r.IntN(3))
			tl.change(from, until, old, state)
			for at := from; at < until; at++ {
				if model[at] == old {
					model[at] = state
				}
			}
			var want Timeline
			for at, s := range model {
				if n := len(want); at > 0 && s != Unknown && model[at-1] == s {
					want[n-1].Until++
				} else if s != Unknown {
					want = append(want, Period{From: int64(at), Until: int64(at) + 1, State: s})
				}
			}
			if len(tl)+len(want) > 0 && !reflect.DeepEqual(tl, want) {
				t.Fatalf("seed %d: after changing %d to %d in [%d, %d):\ngot  %v\nwant %v", seed, old, state, from, until, tl, want)
			}
		}
	}
}

// flapping returns many more periods than a timeline keeps, over about 80 days.
func flapping(seed uint64) (all Timeline) {
	r := rand.New(rand.NewPCG(seed, 2))
	for at, i := int64(1000*Day), 0; i < 4000; i++ {
		p := Period{From: at, Until: at + 1 + r.Int64N(Day/25), State: []State{Up, Down, Up, Stopped}[i%4]}
		if at = p.Until; r.IntN(10) > 0 {
			all = append(all, p)
		}
	}
	return all
}

func TestSummariesKeepTheTotalsOfEachDay(t *testing.T) {
	for seed := range uint64(5) {
		all := flapping(seed)
		var tl Timeline
		for _, p := range all {
			tl.fill(Timeline{p}, lastTime)
		}
		if len(tl) > maxPeriods || tl[0].State != Mixed {
			t.Fatalf("seed %d: %d periods, the first is %+v", seed, len(tl), tl[0])
		}
		for day := int64(999 * Day); day < 1095*Day; day += Day {
			if got, want := tl.Sum(day, day+Day), all.Sum(day, day+Day); got.Up != want.Up || got.Down != want.Down || got.Stopped != want.Stopped {
				t.Fatalf("seed %d, day %d: %+v, want %+v", seed, day/Day, got, want)
			}
		}
		if got, want := tl.Sum(0, lastTime), all.Sum(0, lastTime); got != want {
			t.Errorf("seed %d: %+v, want %+v", seed, got, want)
		}
		decoded, err := Decode(tl.Encode())
		var copied Timeline
		if copied.fill(decoded, lastTime); err != nil || !reflect.DeepEqual(copied, tl) {
			t.Errorf("seed %d: the copy differs: %v", seed, err)
		}
	}
}

func TestOldTimeIsDroppedButAClockJumpDropsNothing(t *testing.T) {
	tl := Timeline{{0, 10 * Day, Down, nil}, {10 * Day, 200 * Day, Up, nil}, {9000 * Day, 9001 * Day, Up, nil}}
	if tl.shrink(); !reflect.DeepEqual(tl, Timeline{{110 * Day, 200 * Day, Up, nil}, {9000 * Day, 9001 * Day, Up, nil}}) {
		t.Errorf("%v", tl)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(Timeline{{5, 9, Up, nil}, {9, 50, Mixed, &Totals{Up: 20, Down: 2, Outages: 1, Longest: 2}}}.Encode())
	for _, damaged := range []string{"\x01\x05", "\x00\x01\x01", "\x05\x01\x01", "\x01\x01\x00", "\x04\x00\x02\x03\x00\x00\x00\x00", "\x81\x02\x01\x01"} {
		if _, err := Decode([]byte(damaged)); err == nil {
			f.Errorf("%q was accepted", damaged)
		}
		f.Add([]byte(damaged))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		decoded, err := Decode(b)
		if err != nil {
			return
		}
		tl := Timeline{{7, 20, Down, nil}}
		tl.fill(decoded, lastTime)
		if _, err := Decode(tl.Encode()); err != nil {
			t.Errorf("%v cannot be stored", tl)
		}
	})
}
