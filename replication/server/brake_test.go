package server

import (
	"os"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
)

// Writers who want four times what the way to the standby carries are slowed so that it stays within max_lag; those who want less, or write much for a moment, are not.
func TestWritersAreSlowedSoThatACopyStaysWithinMaxLag(t *testing.T) {
	const (
		way, op = 1_000_000, 1000 // bytes/s, bytes
		step    = 10 * time.Millisecond
		maxLag  = 10 * time.Second
	)
	play := func(most int64, wants func(at time.Duration) int64) (oldest time.Duration, lacked, wrote int64, slowed time.Duration) {
		var l lag
		var p taking
		var has, may int64
		for at := time.Duration(0); at < 2*time.Minute; at += step {
			now := time.Unix(0, 0).Add(at)
			n := wants(at) / int64(time.Second/step)
			if may > 0 {
				n = min(n, may/int64(time.Second/step))
				slowed += step
			}
			wrote += n
			has = min(wrote, has+way/int64(time.Second/step))
			l.note(now, uint64(wrote/op), uint64(wrote))
			age, lacks := l.of(now, 2, uint64(max(has/op, 1)))
			oldest, lacked = max(oldest, age), max(lacked, int64(lacks.bytes))
			may = slowTo(int64(lacks.bytes), p.pace(now, wrote-int64(lacks.bytes), age), age, maxLag, most)
		}
		return oldest, lacked, wrote, slowed
	}
	steady := func(n int64) func(time.Duration) int64 { return func(time.Duration) int64 { return n } }
	if oldest, _, wrote, _ := play(1<<40, steady(4*way)); oldest > maxLag*11/10 || wrote < 115*way {
		t.Errorf("a copy lacked an operation for %v, and %d MB were written", oldest, wrote/way)
	}
	if _, lacked, _, _ := play(3*way, steady(4*way)); lacked > 3*way*11/10 {
		t.Errorf("a copy lacked %d bytes, and half of the journal are %d", lacked, 3*way)
	}
	if _, _, _, slowed := play(1<<40, steady(way*9/10)); slowed > 0 {
		t.Errorf("writers who want less than the way carries were slowed for %v", slowed)
	}
	if _, _, _, slowed := play(1<<40, func(at time.Duration) int64 {
		if at%(20*time.Second) < time.Second {
			return 8 * way
		}
		return way / 1000
	}); slowed > 0 {
		t.Errorf("writers who write 8 s worth of the way in a moment, and then little, were slowed for %v", slowed)
	}
	var p taking
	for at := range 100 { // it takes 5 MB, and then nothing
		pace := p.pace(time.Unix(int64(at), 0), int64(min(at, 5)*way), time.Duration(at)*time.Second)
		if to := slowTo(1<<30, pace, time.Hour, maxLag, 1<<20); at > 1 && at < 10 && to == 0 || at > 20 && to != 0 {
			t.Errorf("writers may write %d bytes/s after %d s", to, at)
		}
	}
}

// However little a copy takes, whoever writes gets on.
func TestNobodyStandsStill(t *testing.T) {
	b := &brake{}
	b.free.L = &b.mu
	at := time.Unix(0, 0)
	given := int64(0)
	for ; at.Unix() < 10; at = at.Add(tellEvery) {
		b.let(at, 50)
		given += max(b.may, 0)
		b.may = min(b.may, 0)
	}
	if given < 450 || given > 500 {
		t.Errorf("%d bytes were let through in 10 s at 50 bytes/s", given)
	}
}

// The same through the mount: what is written in mode async waits for a standby that is far away, and not for one that is gone.
func TestAnAsyncVolumeWaitsForAStandbyThatCannotKeepUp(t *testing.T) {
	w := newCrashWorld(t, 1, "async")
	w.idle, w.way, w.lag = true, 2_000_000, 2*time.Second
	a, b := w.nodes[1], w.nodes[2]
	w.promote(a, false)
	status := func() Status {
		st, err := a.srv.Status(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return st
	}
	within(t, "b follows", func() bool { st := status(); return len(st.Replicas) == 1 && st.Replicas[0].State == "at the tail" })
	f, err := os.Create(a.base + "/mnt/f")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	const wants = 20_000_000 // bytes/s
	block := make([]byte, 64<<10)
	write := func(d time.Duration) (wrote int64, oldest int64, slowed bool) {
		t.Helper()
		for began, looked := time.Now(), time.Now(); time.Since(began) < d; {
			if time.Duration(wrote)*time.Second/wants > time.Since(began) {
				time.Sleep(time.Millisecond)
				continue
			}
			if _, err := f.WriteAt(block, wrote%(8<<20)); err != nil {
				t.Fatal(err)
			}
			wrote += int64(len(block))
			if time.Since(looked) > 100*time.Millisecond {
				looked = time.Now()
				st := status()
				slowed = slowed || st.Slowed > 0
				for _, r := range st.Replicas {
					oldest = max(oldest, r.LagMs)
				}
			}
		}
		return wrote, oldest, slowed
	}
	if tier.IsTiming() {
		wrote, oldest, slowed := write(8 * time.Second)
		t.Logf("%d MB in 8 s, over a way that carries 16; at most %d ms behind", wrote/1_000_000, oldest)
		if !slowed || wrote > 40_000_000 || oldest > 6000 {
			t.Errorf("writers were slowed: %v; %d bytes were written, and the lag was %d ms", slowed, wrote, oldest)
		}
	}
	within(t, "writers are slowed", func() bool { _, _, slowed := write(200 * time.Millisecond); return slowed })
	w.kill(b)
	within(t, "nobody waits for a copy that is gone", func() bool {
		st := status() // while b still counts as connected, throttling can end and start again
		return !st.Replicas[0].Connected && st.Slowed == 0
	})
	best := int64(0)
	for try := 0; try < tier.Timed(10, 1) && best < wants/2; try++ { // a slow disk holds writers up too, and not in every second
		wrote, _, slowed := write(time.Second)
		if best = max(best, wrote); slowed {
			t.Fatal("writers are slowed without the standby")
		}
	}
	if tier.IsTiming() && best < wants/2 {
		t.Errorf("without the standby at most %d bytes were written in a second", best)
	}
}
