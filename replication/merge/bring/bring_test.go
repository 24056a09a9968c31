package bring

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/replication/merge"
)

var seeds = flag.Int("seeds", 25, "how many forks each property is tried on")

func eachSeed(t *testing.T, try func(t *testing.T, seed uint64)) {
	for seed := range uint64(*seeds) {
		if !t.Run(fmt.Sprint(seed), func(t *testing.T) { try(t, seed) }) {
			return
		}
	}
}

// randomFork lets both sides work, and returns the tree at the fork too.
func randomFork(t *testing.T, seed uint64, ours int) (*fork, map[string]string) {
	f := newFork(t, func(s *side) { s.works(rand.New(rand.NewPCG(seed, 1)), 25) })
	base := f.ours.tree()
	f.theirs.works(rand.New(rand.NewPCG(seed, 2)), 3+int(seed%25))
	f.ours.works(rand.New(rand.NewPCG(seed, 3)), ours)
	f.setAside()
	return f, base
}

var errCut = errors.New("interrupted")

// stumbles merges, and is interrupted once after each step, before that is counted.
func (f *fork) stumbles(policy merge.Verdict) {
	for calls, err := 0, errCut; err != nil; {
		_, err = f.tries(Options{Choices: merge.Choices{Policy: policy}, afterStep: func() error {
			if calls++; calls%2 == 1 && calls < 400 {
				return errCut
			}
			return nil
		}})
		if !errors.Is(err, errCut) {
			must(f.T, err)
		}
	}
}

func TestAnUntouchedVolumeBecomesTheirs(t *testing.T) {
	eachSeed(t, func(t *testing.T, seed uint64) {
		f, base := randomFork(t, seed, 0)
		_, err := f.tries(Options{Plan: true})
		must(t, err)
		f.has(base)
		if open := f.merges(""); open > 0 || f.ours.id(deskPrefix+setName) != 0 {
			t.Errorf("%d changes stay open, or the directory of the merge stays", open)
		}
		f.has(f.theirs.tree())
	})
}

// keeps fails unless each version of a file that a side made since the fork is in the volume.
func (f *fork) keeps(whose string, side, base map[string]string) {
	f.Helper()
	known := slices.Concat(slices.Collect(maps.Values(f.ours.tree())), slices.Collect(maps.Values(base)))
	for path, version := range side {
		if !strings.HasPrefix(version, "40") && !slices.Contains(known, version) {
			f.Fatalf("%s version of %s, %q, is lost: %q", whose, path, version, f.ours.tree())
		}
	}
}

func TestNothingThatEitherSideWroteIsLost(t *testing.T) {
	eachSeed(t, func(t *testing.T, seed uint64) {
		f, base := randomFork(t, seed, 12)
		ours := f.ours.tree()
		if seed%2 == 0 {
			f.merges("")
			f.keeps("our", ours, base)
			once := f.ours.tree()
			f.merges("")
			f.has(once)
		}
		if open := f.merges(merge.KeepBoth); open > 0 {
			t.Errorf("%d changes stay open", open)
		}
		f.keeps("our", ours, base)
		f.keeps("their", f.theirs.tree(), base)
	})
}

func TestTheirsWinsWhereItFits(t *testing.T) {
	eachSeed(t, func(t *testing.T, seed uint64) {
		f, base := randomFork(t, seed, 12)
		res, err := f.tries(Options{Choices: merge.Choices{Policy: merge.TakeTheirs}})
		if must(t, err); len(res.Beside) > 0 {
			t.Errorf("the plan did not fit: %q", res.Beside)
		}
		f.merges(merge.KeepBoth)
		f.keeps("their", f.theirs.tree(), base)
	})
}

func TestAnInterruptedMergeComesToTheSameEnd(t *testing.T) {
	eachSeed(t, func(t *testing.T, seed uint64) {
		policy := []merge.Verdict{"", merge.KeepOurs, merge.TakeTheirs, merge.KeepBoth}[seed%4]
		whole, _ := randomFork(t, seed, 8)
		whole.merges(policy)
		whole.merges(policy)
		cut, _ := randomFork(t, seed, 8)
		cut.stumbles(policy)
		cut.has(whole.ours.tree())
	})
}

func twoFiles(s *side) {
	s.does("mkdir", "d", "")
	s.does("create", "d/x", "x")
	s.does("create", "y", "y")
}

func (f *fork) reads(path, want string) {
	f.Helper()
	if b, _ := os.ReadFile(f.ours.at(path)); string(b) != want {
		f.Errorf("%s has %q, want %q", path, b, want)
	}
}

// meanwhile merges, and lets our side work after the first step.
func (f *fork) meanwhile(work func()) {
	f.setAside()
	_, err := f.tries(Options{afterStep: func() error {
		work()
		work = func() {}
		return nil
	}})
	must(f.T, err)
}

func TestWhatTheServiceWritesDuringAMergeStays(t *testing.T) {
	f := newFork(t, twoFiles)
	f.theirs.does("create", "new", "theirs")
	f.theirs.does("append", "d/x", "+theirs")
	f.theirs.does("remove", "y", "")
	f.meanwhile(func() {
		f.ours.does("create", "new", "ours")
		f.ours.does("append", "d/x", "+ours")
		f.ours.does("append", "y", "+ours")
	})
	for path, want := range map[string]string{"new": "ours", "new.theirs": "theirs", "d/x": "x+ours", "y": "y+ours"} {
		f.reads(path, want)
	}
	if open := f.merges(""); open != 2 {
		t.Errorf("%d collisions, want 2", open)
	}
}

func TestNoLinkIsFollowed(t *testing.T) {
	f, outside := newFork(t, twoFiles), newSide(t)
	outside.does("create", "file", "outside")
	must(t, os.Chown(outside.at("file"), 1, 1))
	f.theirs.does("symlink", "link", outside.at("file"))
	f.theirs.does("create", "d/new", "theirs")
	f.theirs.does("append", "d/x", "+theirs")
	f.theirs.does("append", "y", "+theirs")
	_, before := outside.stat("file")
	var tree map[string]string
	f.meanwhile(func() {
		must(t, os.Rename(f.ours.at("d"), outside.at("d")))
		f.ours.does("symlink", "d", outside.at("d"))
		f.ours.does("remove", "y", "")
		f.ours.does("symlink", "y", outside.at("file"))
		tree = outside.tree()
	})
	f.merges(merge.TakeTheirs)
	f.reads("y", "y+theirs")
	if _, after := outside.stat("file"); *after != *before || !maps.Equal(tree, outside.tree()) {
		t.Errorf("outside the volume: %q, %+v", outside.tree(), after)
	}
}

func TestTheNewerVersionWins(t *testing.T) {
	f := newFork(t, twoFiles)
	f.ours.does("append", "y", "+ours")
	f.theirs.does("append", "y", "+theirs")
	f.theirs.does("append", "d/x", "+theirs")
	nextTick(t, time.Now().UnixNano())
	f.ours.does("append", "d/x", "+ours")
	f.setAside()
	f.merges(merge.TakeNewer)
	f.reads("y", "y+theirs")
	f.reads("d/x", "x+ours")
}

func TestASizeThatTheSetDoesNotListIsUnknown(t *testing.T) {
	for _, listed := range []bool{true, false} {
		f := newFork(t, twoFiles)
		f.ours.does("create", "new", "ours")
		f.theirs.does("create", "new", "theirs")
		if !listed {
			clear(f.theirs.touched)
		}
		f.setAside()
		res, err := f.tries(Options{})
		must(t, err)
		if len(res.Changes) != 1 || res.Changes[0].Theirs.SizeUnknown == listed {
			t.Errorf("listed %v: got %+v", listed, res.Changes)
		}
	}
}

func TestFilesOfADatabaseComeBackOnlyByOrder(t *testing.T) {
	f := newFork(t, func(s *side) {
		twoFiles(s)
		s.does("create", "d/PG_VERSION", "15")
	})
	f.theirs.does("append", "d/x", "+theirs")
	f.setAside()
	f.merges(merge.TakeTheirs)
	f.reads("d/x", "x")
	_, err := f.tries(Options{Choices: merge.Choices{Databases: true}})
	must(t, err)
	f.reads("d/x", "x+theirs")
}

func TestADamagedSetChangesNothing(t *testing.T) {
	for _, part := range []string{"listing", "journal", "content"} {
		f := newFork(t, twoFiles)
		f.theirs.does("create", "new", "theirs")
		f.theirs.does("append", "y", "+theirs")
		f.ours.does("append", "y", "+ours")
		f.setAside()
		if part == "content" {
			part = fmt.Sprintf("files/1/%016x", uint64(f.ours.id("y")))
		}
		before, path := f.ours.tree(), f.sets+"/"+setName+"/"+part
		st, err := os.Stat(path)
		must(t, err)
		must(t, os.Truncate(path, st.Size()-1))
		if _, err := f.tries(Options{Choices: merge.Choices{Policy: merge.TakeTheirs}}); err == nil {
			t.Errorf("a set was merged whose %s is cut off", part)
		}
		f.has(before)
	}
}
