package server

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// writebackMode gives a crashWorld mode sync-on-fsync with the write-back cache.
const writebackMode = "writeback"

// The clients and the faults are those of TestCrashThroughTheMount.
func TestCrashThroughTheMountWithTheWritebackCache(t *testing.T) {
	seed := cmp.Or(*crashSeed, uint64(time.Now().UnixNano()))
	t.Logf("-crash-seed=%d", seed)
	t.Run("kills", func(t *testing.T) { crashThroughTheMount(t, seed, writebackMode, (*kills+3)/4) })
	t.Run("switchovers", func(t *testing.T) {
		w := newCrashWorld(t, seed, writebackMode)
		active, standby := w.nodes[1], w.nodes[2]
		w.promote(active, false)
		for range 1 + *kills/10 {
			w.awaitInSync()
			w.busy()
			if v := w.statusOf(active).Volumes[0]; strings.Contains(v.NoWriteback, "CAP_DAC_READ_SEARCH") {
				t.Skip(v.NoWriteback)
			} else if !v.Writeback {
				t.Fatalf("the cache is off: %s", v.NoWriteback)
			}
			if err := active.srv.Drain(t.Context()); err != nil {
				t.Fatal(err)
			}
			active.srv.Undrain() // an aborted move
			w.busy()
			if err := active.srv.Drain(t.Context()); err != nil {
				t.Fatal(err)
			}
			set(&w.board.Moved, 1)
			w.kill(active)
			w.dismiss()
			w.promote(standby, false)
			w.start(active)
			active, standby = standby, active
		}
		w.awaitInSync()
		w.alike(active, standby)
	})
	t.Run("site switchover", func(t *testing.T) {
		first, second, _ := newSitesIn(t, seed, writebackMode)
		first.promote(first.nodes[1], false)
		first.awaitInSync()
		first.busy()
		set(&first.board.Moved, 1)
		first.handOver(first.nodes[1], second.nodes[1])
		second.busy()
	})
}

// recoverCached does what an application does after a power failure, so that the checks of a volume
// without the cache apply. It never touches data that were fsynced, and fails if they are wrong.
func (w *crashWorld) recoverCached(dir string) {
	w.t.Helper()
	if get(&w.board.Moved) != 0 { // a drain loses at most the write that was in progress
		for lane := range laneSparse + 1 {
			set(&w.board.Synced[lane], max(get(&w.board.Synced[lane]), get(&w.board.Acked[lane])-1))
		}
		set(&w.board.Moved, 0)
	}
	for lane := range appenders {
		names, _ := filepath.Glob(filepath.Join(dir, fmt.Sprintf("log%d-*", lane)))
		for _, name := range names {
			w.cutTornRecords(name, w.must(lane))
		}
	}
	w.cutTornRecords(filepath.Join(dir, "common"), 0)
	w.redoSparse(filepath.Join(dir, "sparse"))
}

// cutTornRecords truncates a log at the first record after the synced ones that is incomplete.
func (w *crashWorld) cutTornRecords(name string, synced int64) {
	w.t.Helper()
	b, _ := os.ReadFile(name) // the checks report an error
	whole := len(b)
	if hole := bytes.IndexByte(b, 0); hole >= 0 {
		whole = hole
	}
	if whole -= whole % recordLen; whole < len(b) && int64(whole) >= synced*recordLen {
		if err := os.Truncate(name, int64(whole)); err != nil {
			w.t.Fatal(err)
		}
	}
}

// redoSparse checks that each byte, and the size, is one that the file had since the last fsync. It then restores the state of that fsync.
func (w *crashWorld) redoSparse(name string) {
	w.t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		return // checkSparse knows whether it must exist
	}
	var synced []byte
	explained, shortest, longest := make([]bool, len(b)), sparseMost, 0
	model := slices.Clone(w.known.sparse)
	for at := w.known.sparseAt; at <= get(&w.board.Acked[laneSparse])+1; at++ {
		if at > w.known.sparseAt {
			model = changeNo(at - 1).on(model)
		}
		if at < w.must(laneSparse) {
			continue
		}
		if at == w.must(laneSparse) {
			synced = slices.Clone(model)
		}
		shortest, longest = min(shortest, len(model)), max(longest, len(model))
		for i := range b {
			explained[i] = explained[i] || i < len(model) && b[i] == model[i] || i >= len(model) && b[i] == 0
		}
	}
	if i := slices.Index(explained, false); i >= 0 || len(b) < shortest || len(b) > longest {
		w.t.Errorf("sparse: %d bytes, but it had %d to %d since operation %d; first wrong byte: %d", len(b), shortest, longest, w.must(laneSparse), i)
	} else if err := os.WriteFile(name, synced, 0o644); err != nil {
		w.t.Fatal(err)
	}
}
