package human

import (
	"math"
	"testing"
	"time"
)

func TestBytes(t *testing.T) {
	for n, want := range map[int64]string{
		0: "0 B", 1023: "1023 B", 1024: "1 KiB", 1536: "1.5 KiB", 10<<10 - 1: "10 KiB", 1<<20 - 1: "1 MiB",
		312<<20 + 400<<10: "312 MiB", 20<<30 + 400<<20: "20.4 GiB", 3 << 40: "3 TiB", -2048: "-2 KiB",
		math.MinInt64: "-8 EiB",
	} {
		if got := Bytes(n); got != want {
			t.Errorf("%d: got %q, want %q", n, got, want)
		}
	}
	if got := Bytes(uint64(math.MaxUint64)); got != "16 EiB" {
		t.Errorf("the largest size: got %q", got)
	}
}

func TestRoundUpNeverUnderstates(t *testing.T) {
	for n, want := range map[int64]string{
		0: "0 B", 7: "7 B", 1024: "1 KiB", 1025: "1.1 KiB", 64 << 20: "64 MiB", 64<<20 + 1: "65 MiB",
		1023<<20 + 1: "1 GiB", 20<<30 + 1: "20.1 GiB",
	} {
		if got := Bytes(RoundUp(n)); got != want {
			t.Errorf("%d: got %q, want %q", n, got, want)
		}
	}
}

func TestDuration(t *testing.T) {
	for text, want := range map[string]string{
		"0": "0 ms", "1ns": "0 ms", "1us": "0.001 ms", "243us": "0.24 ms", "4.12ms": "4.1 ms", "9.99ms": "10 ms",
		"267.6ms": "268 ms", "999.6ms": "1 s", "1.97s": "2 s", "4.12s": "4.1 s", "9.99s": "10 s", "119.9s": "119 s",
		"2m": "2 min", "2m30s": "2 min 30 s", "12m30s": "12 min", "119m": "119 min", "2h": "2 h", "47h5m": "47 h 5 min",
		"48h": "2 d", "71h": "2 d 23 h", "-1.5s": "-1.5 s", "-9223372036854775808ns": "-106751 d 23 h",
	} {
		d, err := time.ParseDuration(text)
		if got := Duration(d); err != nil || got != want {
			t.Errorf("%s: got %q, want %q (%v)", text, got, want, err)
		}
	}
}
