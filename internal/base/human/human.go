// Package human formats sizes and durations for people. It is pure, and every package may import it.
//
// The results are rounded, and no program should parse them. A value that an operator may copy into a spec is written
// in the syntax of the spec instead, with spec.FormatSize or cluster.FormatDuration.
package human

import (
	"fmt"
	"math"
	"time"
)

var byteUnits = [...]string{"B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"}

// Bytes formats a size in binary units: "512 B", "4 KiB", "1.5 MiB", "312 MiB", "20.4 GiB".
func Bytes[N ~int | ~int64 | ~uint32 | ~uint64](n N) string {
	value, unit, steps := scale(float64(n))
	if value = math.Round(value*steps) / steps; math.Abs(value) == 1024 {
		value, unit = value/1024, unit+1
	}
	return fmt.Sprintf("%g %s", value, byteUnits[unit])
}

// RoundUp rounds a size up to the precision of Bytes, so that a missing amount is never understated.
func RoundUp(n int64) int64 {
	value, unit, steps := scale(float64(n))
	return int64(math.Ldexp(math.Ceil(value*steps)/steps, 10*unit))
}

// scale returns a size in its largest unit, the index of that unit, and the number of steps shown per unit.
func scale(n float64) (value float64, unit int, steps float64) {
	const gib = 3
	for ; math.Abs(n) >= 1024; unit++ {
		n /= 1024
	}
	if math.Abs(n) < 10 || unit >= gib {
		return n, unit, 10
	}
	return n, unit, 1
}

// Duration formats a duration: "0.24 ms", "268 ms", "4.1 s", "95 s", "2 min 30 s", "12 min", "3 h 5 min", "2 d".
// It rounds to the nearest value below ten seconds. From there on, it counts completed units, as a clock does.
func Duration(d time.Duration) string {
	const ms, day = time.Millisecond, 24 * time.Hour
	switch {
	case d < 0:
		return "-" + Duration(d.Abs())
	case d < 10*ms:
		return fmt.Sprintf("%.2g ms", float64(d.Round(time.Microsecond))/float64(ms))
	case d.Round(ms) < time.Second:
		return fmt.Sprintf("%d ms", d.Round(ms)/ms)
	case d < 10*time.Second:
		return fmt.Sprintf("%.2g s", d.Seconds())
	case d < 2*time.Minute:
		return fmt.Sprintf("%d s", d/time.Second)
	case d < 10*time.Minute:
		return fmt.Sprintf("%d min", d/time.Minute) + remainder(d%time.Minute/time.Second, "s")
	case d < 2*time.Hour:
		return fmt.Sprintf("%d min", d/time.Minute)
	case d < 2*day:
		return fmt.Sprintf("%d h", d/time.Hour) + remainder(d%time.Hour/time.Minute, "min")
	}
	return fmt.Sprintf("%d d", d/day) + remainder(d%day/time.Hour, "h")
}

func remainder(n time.Duration, unit string) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf(" %d %s", n, unit)
}
