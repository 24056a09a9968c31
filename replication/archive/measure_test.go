package archive

import (
	"encoding/binary"
	"flag"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/hanode/hanode/replication/delta"
)

var measure = flag.Duration("measure", 0, "how much history TestMeasureOpen creates")

// busyIndex is the index of ten seconds in which a database overwrites 4 MB/s. Half of that is random pages of 8 KiB in a table
// of 1 GiB, and the other half is a log of 1 GiB that is written in a circle.
func busyIndex(r *rand.Rand, log *int64) *index {
	const blocksPerGiB, perSecond = 1 << 30 / delta.BlockSize, 4_000_000 / delta.BlockSize
	x, slot := &index{nextContent: 3}, delta.Slot(0)
	for range flushEvery / time.Second {
		changed := map[delta.Block]bool{}
		for len(changed) < perSecond {
			page := 2 * r.Int64N(blocksPerGiB/2)
			*log = (*log + 2) % blocksPerGiB
			for i := range int64(2) {
				changed[delta.Block{Content: 1, No: page + i}], changed[delta.Block{Content: 2, No: *log + i}] = true, true
			}
		}
		var s section
		for _, b := range slices.SortedFunc(maps.Keys(changed), compareBlocks) {
			slot++
			s.blocks = append(s.blocks, oldBlock{b, slot, 0})
		}
		x.sections = append(x.sections, s)
	}
	x.frames = slices.Repeat([]frame{{len: 1}}, int(slot)/frameBlocks+1)
	return x
}

// TestMeasureOpen opens snapshots far back. Its delta files have only an index, because opening reads nothing else. The indexes
// repeat after an hour, by which time nearly every block has changed.
func TestMeasureOpen(t *testing.T) {
	if *measure == 0 {
		t.Skip("run by: make bench-rewind")
	}
	w, _ := withFile(t)
	a, first, files := w.a, w.a.st.NextFile, int(*measure/flushEvery)
	var log int64
	var hour [][]byte
	for i := range files {
		if len(hour) < int(time.Hour/flushEvery) {
			hour = append(hour, busyIndex(w.rnd, &log).encode(0)[1:]) // without the file's number
		}
		var e encoder
		e.uint(a.st.NextFile)
		packed := compressor().EncodeAll(append(e, hour[i%len(hour)]...), nil)
		footer := binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint64(nil, uint64(len(packed))), crc32.Checksum(packed, castagnoli))
		w.must(os.WriteFile(a.deltaPath(a.st.NextFile), slices.Concat(packed, footer, []byte(footerMagic)), 0o600))
		a.st.NextFile++
	}
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	for _, c := range []struct{ back, target time.Duration }{{5 * time.Minute, time.Second}, {time.Hour, 3 * time.Second}, {24 * time.Hour, time.Minute}} {
		if c.back > *measure {
			break
		}
		before, began := heap(), time.Now()
		s := a.newSnapshot(delta.Found{Place: delta.Place{File: first + uint64(files) - uint64(c.back/flushEvery)}})
		w.must(s.loadIndexes(t.Context()))
		took, memory := time.Since(began), heap()-before
		gib := float64(len(s.layer.Slots(1))+len(s.layer.Slots(2))) * delta.BlockSize / (1 << 30)
		t.Logf("RESULT open %v back: %v (target %v); %.2f GiB changed, %.1f MB of memory per GiB (target 20)", c.back, took.Round(time.Millisecond), c.target, gib, memory/1e6/gib)
	}
}
