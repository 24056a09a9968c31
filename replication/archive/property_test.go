package archive

import (
	"errors"
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/faultfs"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/delta"
)

var (
	seeds     = flag.Int("seeds", 3, "number of random histories")
	rounds    = flag.Int("rounds", 30, "length of each history")
	firstSeed = flag.Uint64("seed", 1, "seed of the first one")
)

// prefixesAt applies the definition: the state at T is the longest prefix in which no operation is stamped T or later.
// There is one such prefix for each range, and a range ends where the clock steps back by more than a minute.
func (w *world) prefixesAt(second int64) (seqs []uint64) {
	var latest int64
	found := false
	for i := range w.ops {
		stamp := w.ops[i].ChangeTime() / 1e9
		if stamp != 0 && stamp < latest-60 {
			latest, found = 0, stamp >= second
			seqs = append(seqs, uint64(i))
		}
		if latest = max(latest, stamp); stamp >= second && !found {
			seqs, found = append(seqs, uint64(i)), true
		}
	}
	if !found {
		seqs = append(seqs, uint64(len(w.ops)))
	}
	return seqs
}

var errCrash = errors.New("crash")

// TestEverySnapshotEqualsTheTreeAtItsPosition sends random operations to a real tree and to the recorder, with ACLs, crashes and
// power cuts during flushes, forks, gaps, comparisons during writes, scrubs and clock steps.
func TestEverySnapshotEqualsTheTreeAtItsPosition(t *testing.T) {
	counts := map[string]int{}
	for seed := *firstSeed; seed < *firstSeed+uint64(*seeds); seed++ {
		t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) { randomHistory(t, seed, counts) })
	}
	t.Log(counts)
	for _, what := range []string{"snapshots", "times", "diverged points", "gaps", "crashes", "power cuts", "scrubs"} {
		if len(counts) > 0 && *seeds >= 3 && counts[what] == 0 {
			t.Errorf("the histories had no %s", what)
		}
	}
}

func randomHistory(t *testing.T, seed uint64, counts map[string]int) {
	disk := faultfs.NewExt4(t, 64<<20)
	w := newWorld(t, seed, filepath.Join(disk.Dir, "archive"))
	r := w.rnd
	crashAt, power := "", false
	w.cfg.flushBytes = 16 << 10 << r.IntN(6) // small ones flush in the middle of an operation
	w.cfg.step = func(name string) error {
		if name != crashAt {
			return nil
		}
		if power {
			disk.Cut(func(string) bool { return r.IntN(2) == 0 }, r.IntN(2) == 0)
		}
		w.cancel()
		return errCrash
	}
	w.a.cfg = w.cfg
	w.a.cfg.Log = discard
	began, latest := w.now.Unix(), w.now.Unix()
	busy := func() { // the service writes while the recorder reads the tree
		if r.IntN(3) == 0 {
			w.randomOp()
		}
		if r.IntN(4) == 0 {
			w.uptime += workSlice
		}
	}
	var held []*Snapshot
	for range *rounds {
		for range r.IntN(12) {
			w.randomOp()
			w.tick(time.Duration(r.IntN(400)) * time.Millisecond)
		}
		latest = max(latest, w.now.Unix())
		switch event := r.IntN(40); {
		case event < 3:
			w.fork(r.IntN(30))
		case event < 6:
			w.first = uint64(len(w.ops) + 1)
		case event < 8:
			w.turn()
			w.session = nil
		case event < 10:
			w.do(*replication.BookmarkOf("mark", w.now.UnixNano()))
		case event < 12:
			w.do(replication.Op{Kind: replication.SetAttr, ID: replication.RootID})
			w.now = w.now.Add(-[]time.Duration{3 * time.Second, 200 * time.Second}[r.IntN(2)])
			w.do(replication.Op{Kind: replication.SetAttr, ID: replication.RootID})
			began = min(began, w.now.Unix())
		case event < 17:
			crashAt, power = []string{"delta", "mirror"}[r.IntN(2)], r.IntN(2) == 0
		case event < 20:
			w.tick(30 * time.Second)
		}
		w.between = busy
		err := w.follow()
		if err == nil && crashAt == "" && r.IntN(10) == 0 {
			w.a.cfg.Limits.Scrub = 1
			w.uptime++
			w.a.countTime()
			err = w.session.scrubIfDue()
			counts["scrubs"]++
		}
		w.between = nil
		if err == nil && (crashAt != "" || r.IntN(3) == 0) {
			err = w.flush()
		}
		if crashAt = ""; errors.Is(err, errCrash) {
			w.a.mirror.db.Close()
			if counts["crashes"]++; power {
				disk.Reboot()
				w.cfg.Boot += "+"
				counts["power cuts"]++
			}
			w.open()
			held, err = nil, w.follow()
		}
		w.must(err)
		if s, err := w.snapshot(delta.When{}); err != nil || len(held) < 3 {
			w.must(err)
			held = append(held, s)
		} else {
			w.verify(s)
			s.Close()
		}
		if r.IntN(4) == 0 { // it has been open during later flushes
			w.verify(held[0])
			held[0].Close()
			held = held[1:]
		}
	}
	w.must(w.follow())
	w.must(w.a.Close())
	w.open()
	if damage := w.a.Status().Damaged; damage != "" {
		t.Errorf("the archive reports damage: %s", damage)
	}
	points := slices.Clone(w.a.timeline())
	for _, p := range points {
		s, err := w.snapshot(delta.AtPosition(p.Pos))
		w.must(err)
		w.verify(s)
		s.Close()
		counts["snapshots"]++
		if survived := p.Pos.Seq <= uint64(len(w.ops)) && w.history.Last(p.Pos.Seq) == p.Pos; survived == p.Diverged {
			t.Errorf("the point at %v has diverged = %v", p.Pos, p.Diverged)
		} else if p.Diverged {
			counts["diverged points"]++
		}
	}
	for second := began; second <= latest; second++ {
		if f, err := points.Resolve(delta.At(second)); err == nil {
			same := func(seq uint64) bool { return w.states[w.history.Last(seq)] == w.states[f.Pos] } // a Mark changes nothing
			if counts["times"]++; !slices.ContainsFunc(w.prefixesAt(second), same) {
				t.Errorf("second %d selects position %v, want one of %v", second-began, f.Pos, w.prefixesAt(second))
			}
		}
	}
	_, gaps := points.Ranges()
	for _, g := range gaps {
		if counts["gaps"]++; g.Why == "" {
			t.Errorf("seconds %d to %d are missing, although the recorder was not interrupted", g.From-began, g.Until-began)
		}
	}
}
