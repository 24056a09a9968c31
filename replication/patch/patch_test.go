package patch

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
)

var seeds = flag.Int("seeds", 8, "how many random histories are rewound")

// rewound is a complete rewind of a random history.
type rewound struct {
	ops          []replication.Op // the history, and then the rewind
	begin        int              // operations before the rewind
	commit, done int              // operations up to and including each rename
	old, wanted  string
	source       *replica // if it was in place
}

func rewindRandomly(t *testing.T, disk string, rng *rand.Rand, request cluster.PendingRewind) rewound {
	now := newReplica(t, disk, nil)
	defer now.close()
	now.work(rng, 10+rng.IntN(60))
	then := newReplica(t, disk, now.ops)
	t.Cleanup(then.close)
	if rng.IntN(3) == 0 { // the restore point is beyond a fork, which has used the same IDs for other files
		then.work(rng, 20)
	}
	now.work(rng, 1+rng.IntN(60))
	r := rewound{begin: len(now.ops), old: now.text(), wanted: then.text()}
	estimate, err := Plan(t.Context(), now.trees, pastOf(then, now))
	must(t, err)
	past := pastOf(then, now)
	if request.InPlace {
		now.source, r.source = then, then
		past, err = Compare(t.Context(), treeState{trees: then.trees}, now.trees, func() {})
		must(t, err)
	}
	must(t, now.promote(request, past))
	expect(t, now, r.wanted, cluster.Rewound)
	if got := now.reports[0]; got.Bytes > estimate.Bytes || got.Files > estimate.Changed+estimate.Recreated+estimate.Removed {
		t.Errorf("the plan was %+v, but the rewind did more: %+v", estimate, got)
	}
	r.ops = now.ops
	for i, op := range r.ops {
		if op.Kind == replication.Rename && op.NewName == patchName {
			r.commit = i + 1
		} else if op.Kind == replication.Rename && op.NewName == doneName {
			r.done = i + 1
		}
	}
	return r
}

// expect checks the state after a promotion, and the one result that it has reported.
func expect(t *testing.T, r *replica, state string, outcome cluster.RewindOutcome) {
	t.Helper()
	if got := r.text(); got != state {
		t.Fatalf("the volumes are\n%s\nwant (%s, %+v)\n%s", got, outcome, r.reports, state)
	}
	if outcome != "" && (len(r.reports) != 1 || r.reports[0].Outcome != outcome || r.reports[0].Attempt != attempt.Attempt) {
		t.Fatalf("reported %+v, want %s", r.reports, outcome)
	}
}

func eachSeed(t *testing.T, f func(t *testing.T, disk string, rng *rand.Rand)) {
	disk := mountDisk(t, "256m")
	for seed := range *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { f(t, disk, rand.New(rand.NewPCG(uint64(seed), 24))) })
	}
}

func eachRewind(t *testing.T, f func(t *testing.T, disk string, rng *rand.Rand, r rewound)) {
	eachSeed(t, func(t *testing.T, disk string, rng *rand.Rand) {
		f(t, disk, rng, rewindRandomly(t, disk, rng, attempt))
		f(t, disk, rng, rewindRandomly(t, disk, rng, inPlace))
	})
}

// A successor has some prefix of the stream, and may be killed again and again. It has an archive only for a rewind in place.
func TestEveryPrefixEndsInTheOldStateOrTheWantedOne(t *testing.T) {
	eachRewind(t, func(t *testing.T, disk string, rng *rand.Rand, r rewound) {
		cuts := []int{r.commit - 1, r.commit, r.done - 1, r.done, r.begin + rng.IntN(len(r.ops)-r.begin)}
		for range 3 {
			cuts = append(cuts, r.commit+rng.IntN(r.done-r.commit))
		}
		for _, cut := range cuts {
			next := newReplica(t, disk, r.ops[:cut])
			next.source = r.source
			if s := StagedIn(next.dir + "/0/tree"); s.Err != nil || cut >= r.commit-1 && cut <= r.done && s.NeedsArchive() != (r.source != nil) {
				t.Fatalf("after %d operations: %+v", cut, s)
			}
			if held, want := Held(next.trees[0]), cut >= r.commit && cut < r.done; held != want || HeldIn(next.dir+"/0/tree") != want {
				t.Fatalf("after %d operations Held is %v; the renames are %d and %d", cut, held, r.commit, r.done)
			}
			pending := later
			if cut > r.done {
				pending = cluster.PendingRewind{} // the log had the result before anything was removed
			}
			for life := rng.IntN(10); ; life += 1 + rng.IntN(life+5) {
				next.life = life
				err := next.promote(pending, nil)
				if err == nil {
					break
				} else if !errors.Is(err, errKilled) {
					t.Fatal(err)
				}
				if len(next.reports) > 0 {
					pending, next.reports = cluster.PendingRewind{}, next.reports[:1]
				}
			}
			next.reports = next.reports[:min(1, len(next.reports))] // a result may be repeated
			switch {
			case cut < r.commit:
				expect(t, next, r.old, cluster.NotRewound)
			case cut <= r.done:
				expect(t, next, r.wanted, cluster.Rewound)
			default:
				expect(t, next, r.wanted, "")
			}
			next.close()
		}
	})
}

// After a power failure the files can be ahead of the journal, which is then replayed from its checkpoint.
func TestFilesAheadOfTheJournal(t *testing.T) {
	eachRewind(t, func(t *testing.T, disk string, rng *rand.Rand, r rewound) {
		for range 3 {
			next := newReplica(t, disk, r.ops[:r.commit])
			next.source = r.source
			next.checkpoint, next.life = r.commit-1, rng.IntN(r.done-r.commit)
			if err := next.promote(later, nil); !errors.Is(err, errKilled) {
				t.Fatalf("it was to be killed: %v", err)
			}
			journal := next.ops[:next.durable+rng.IntN(1+len(next.ops)-next.durable)]
			for _, tr := range next.trees {
				tr.Unsettle()
			}
			for _, op := range slices.Clone(journal[next.checkpoint:]) {
				next.do(op)
			}
			for _, tr := range next.trees {
				must(t, tr.Settle())
			}
			next.life = -1
			must(t, next.promote(later, nil))
			expect(t, next, r.wanted, cluster.Rewound)
			next.close()
		}
	})
}

func TestBothRenamesPassTheBarrier(t *testing.T) {
	disk := mountDisk(t, "128m")
	r := rewindRandomly(t, disk, rand.New(rand.NewPCG(1, 1)), attempt)
	for i, op := range r.ops {
		if flagged := op.Flags&replication.FlagDurable != 0; flagged != (i+1 == r.commit || i+1 == r.done) {
			t.Errorf("operation %d (%v to %q): FlagDurable is %v", i+1, op.Kind, op.NewName, flagged)
		}
	}
	next := newReplica(t, disk, r.ops[:r.commit])
	defer next.close()
	must(t, next.promote(later, nil))
	if op := next.ops[next.durable-1]; op.NewName != doneName {
		t.Errorf("the journal was last made durable through %v to %q", op.Kind, op.NewName)
	}
}

func write(id ID, off int64, n int, fill byte) replication.Op {
	return replication.Op{Kind: replication.Write, Volume: 1, ID: id, Off: off, Data: bytes.Repeat([]byte{fill}, n), Time: 5e9 + int64(fill)}
}

// shrunk returns a replica with a file of so many MiB, and one in which it was then cut down.
func shrunk(t *testing.T, disk string, mib int) (then, now *replica) {
	ops := []replication.Op{{Kind: replication.Create, Volume: 1, ID: 2, Parent: 1, Name: "table", Mode: fileMode, Time: 1e9}}
	for i := range mib {
		ops = append(ops, write(2, int64(i)<<20, 1<<20, 1))
	}
	then, now = newReplica(t, mountDisk(t, "256m"), ops), newReplica(t, disk, append(ops[:1:1], write(2, 0, 100, 2)))
	t.Cleanup(then.close)
	t.Cleanup(now.close)
	return then, now
}

// The patch fits, but not together with the space by which the file grows.
func TestAFullDiskShowsBeforeTheCommit(t *testing.T) {
	then, now := shrunk(t, mountDisk(t, "80m"), 45)
	old := now.text()
	estimate, err := Plan(t.Context(), now.trees, pastOf(then, now))
	if must(t, err); estimate.Space[0] < 89<<20 || estimate.Changed != 1 {
		t.Errorf("the plan is %+v", estimate)
	}
	must(t, now.promote(attempt, pastOf(then, now)))
	expect(t, now, old, cluster.NotRewound)
	if why := now.reports[0].Why; !strings.Contains(why, unix.ENOSPC.Error()) {
		t.Errorf("the cause is %q", why)
	}
}

// committed returns a replica that was killed just after the commit.
func committed(t *testing.T, disk string, mib int) (then, next *replica) {
	then, now := shrunk(t, mountDisk(t, "256m"), mib)
	must(t, now.promote(attempt, pastOf(then, now)))
	next = newReplica(t, disk, now.ops[:1+slices.IndexFunc(now.ops, func(op replication.Op) bool { return op.NewName == patchName })])
	t.Cleanup(next.close)
	return then, next
}

func TestADamagedPatchKeepsTheServiceDownAndChangesNothing(t *testing.T) {
	for name, damage := range map[string]func(*os.File){
		"flipped":   func(f *os.File) { f.WriteAt([]byte{9}, 1_500_000) },
		"truncated": func(f *os.File) { f.Truncate(1_200_000) },
		"empty":     func(f *os.File) { f.Truncate(0) },
	} {
		t.Run(name, func(t *testing.T) {
			_, next := committed(t, mountDisk(t, "128m"), 2)
			f, err := os.OpenFile(filepath.Join(next.dir, "0/tree", replication.RewindDir, patchName), os.O_WRONLY, 0)
			must(t, err)
			defer f.Close()
			damage(f)
			before := len(next.ops)
			var failure *Failure
			if err := next.promote(later, nil); !errors.As(err, &failure) || !errors.Is(err, ErrDamaged) || failure.Result.Attempt != attempt.Attempt || len(next.ops) != before {
				t.Errorf("the promotion returned %v after %d operations", err, len(next.ops)-before)
			}
		})
	}
}

func TestAFailedPatchIsFinishedOnceThereIsSpace(t *testing.T) {
	disk := mountDisk(t, "80m")
	then, next := committed(t, disk, 20)
	must(t, unix.Mount("", disk, "", unix.MS_REMOUNT, "size=41m"))
	if err := next.promote(later, nil); !errors.As(err, new(*Failure)) || !errors.Is(err, unix.ENOSPC) || !Held(next.trees[0]) {
		t.Fatalf("the promotion returned %v", err)
	}
	must(t, unix.Mount("", disk, "", unix.MS_REMOUNT, "size=80m"))
	must(t, next.promote(later, nil))
	expect(t, next, then.text(), cluster.Rewound)
}

func TestAUsersDirectoryWithTheSameNameIsIgnoredAndBlocksARewind(t *testing.T) {
	then, now := shrunk(t, mountDisk(t, "128m"), 1)
	now.do(replication.Op{Kind: replication.Create, Volume: 1, ID: 10, Parent: 1, Name: replication.RewindDir, Mode: stagingMode, UID: 1000, Time: 9e9})
	now.do(replication.Op{Kind: replication.Create, Volume: 1, ID: 11, Parent: 10, Name: patchName, Mode: fileMode, UID: 1000, Time: 9e9})
	old := now.text()
	if _, err := Plan(t.Context(), now.trees, pastOf(then, now)); !errors.Is(err, ErrNameTaken) || Held(now.trees[0]) {
		t.Errorf("the plan returned %v", err)
	}
	must(t, now.promote(attempt, pastOf(then, now)))
	expect(t, now, old, cluster.NotRewound)
}

// A stopped service can arrive from the other site with a patch, and be rewound here before it has run.
func TestAnEarlierPatchIsFinishedBeforeTheNextIsStaged(t *testing.T) {
	disk := mountDisk(t, "128m")
	_, next := committed(t, disk, 1)
	empty := newReplica(t, disk, nil)
	defer empty.close()
	must(t, next.promote(cluster.PendingRewind{Number: 4, Attempt: 20, Grant: 20}, pastOf(empty, next)))
	expect(t, next, empty.text(), "")
	if len(next.reports) != 2 || next.reports[0].Number != 3 || next.reports[1].Number != 4 || next.reports[1].Outcome != cluster.Rewound {
		t.Errorf("reported %+v", next.reports)
	}
}

func TestARewindInPlaceNeedsNoSecondCopy(t *testing.T) {
	then, _ := shrunk(t, mountDisk(t, "80m"), 12)
	for name, id := range map[string]ID{"overwritten": 2, "replaced": 3} {
		t.Run(name, func(t *testing.T) {
			disk := mountDisk(t, "80m")
			now := newReplica(t, disk, []replication.Op{{Kind: replication.Create, Volume: 1, ID: id, Parent: 1, Name: "table", Mode: fileMode, Time: 1e9}})
			defer now.close()
			for i := range int64(12) {
				now.do(write(id, i<<20, 1<<20, 2))
			}
			must(t, unix.Mount("", disk, "", unix.MS_REMOUNT, "size=18m"))
			if e, err := Plan(t.Context(), now.trees, pastOf(then, now)); err != nil || e.InPlace[0] > 100_000 {
				t.Errorf("the plan is %+v, %v", e, err)
			}
			if err := now.promote(inPlace, pastOf(then, now)); !errors.Is(err, errNoArchive) || !Held(now.trees[0]) {
				t.Fatalf("without an archive: %v", err)
			}
			now.source = newReplica(t, mountDisk(t, "80m"), append(slices.Clone(then.ops), write(2, 2<<20, 1, 9)))
			defer now.source.close()
			if err := now.promote(later, nil); !errors.Is(err, errOtherContent) || !Held(now.trees[0]) {
				t.Fatalf("with the archive of another history: %v", err)
			}
			now.source = then
			must(t, now.promote(later, nil))
			expect(t, now, then.text(), cluster.Rewound)
		})
	}
}

func TestTheSourceIsOnDiskBeforeTheCommit(t *testing.T) {
	disk := mountDisk(t, "128m")
	then, now := shrunk(t, disk, 2)
	now.life = 4 + len(now.trees)
	now.promote(inPlace, pastOf(then, now))
	rebooted := newReplica(t, disk, now.ops[:now.durable])
	defer rebooted.close()
	if s := StagedIn(rebooted.dir + "/0/tree"); Held(rebooted.trees[0]) || s.Source == nil || *s.Source != inPlace.To {
		t.Errorf("%+v", s)
	}
}

func TestAnUnreadableReplicaMayNeedTheArchive(t *testing.T) {
	dir := t.TempDir()
	must(t, unix.Symlink("loop", dir+"/loop"))
	for root, want := range map[string]bool{dir: false, dir + "/unmounted": true, dir + "/loop": true} {
		if s := StagedIn(root); s.NeedsArchive() != want {
			t.Errorf("%s: %+v", root, s)
		}
	}
}
