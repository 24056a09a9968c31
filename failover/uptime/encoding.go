package uptime

import (
	"encoding/binary"
	"errors"
)

// lastTime is in the year 2248. It keeps sums of times far from overflowing.
const lastTime = 1 << 43

var errEncoding = errors.New("the availability history is damaged")

// Encode returns a sequence of unsigned varints. Each period has its state, the gap before it and its length. A Mixed period adds its totals.
func (t Timeline) Encode() []byte {
	var out []byte
	put := func(numbers ...int64) {
		for _, n := range numbers {
			out = binary.AppendUvarint(out, uint64(n))
		}
	}
	end := int64(0)
	for _, p := range t {
		put(int64(p.State), p.From-end, p.Until-p.From)
		if end = p.Until; p.State == Mixed {
			put(p.Sum.Up, p.Sum.Down, p.Sum.Stopped, p.Sum.Outages, p.Sum.Longest)
		}
	}
	return out
}

// Decode reads the result of Encode, and rejects anything that is not a valid timeline.
func Decode(b []byte) (Timeline, error) {
	valid := true
	next := func() int64 {
		n, size := binary.Uvarint(b)
		if size <= 0 || n > lastTime {
			valid = false
			return 0
		}
		b = b[size:]
		return int64(n)
	}
	var t Timeline
	for end := int64(0); len(b) > 0; {
		state, gap, length := next(), next(), next()
		p := Period{From: end + gap, Until: end + gap + length, State: State(state)}
		if p.State == Mixed {
			p.Sum = &Totals{Up: next(), Down: next(), Stopped: next(), Outages: next(), Longest: next()}
			valid = valid && p.Sum.Up+p.Sum.Down+p.Sum.Stopped <= length && p.From/Day == (p.Until-1)/Day
		}
		if !valid || state < int64(Up) || state > int64(Mixed) || length == 0 || p.Until > lastTime || len(t) >= 2*maxPeriods {
			return nil, errEncoding
		}
		t, end = append(t, p), p.Until
	}
	return t, nil
}
