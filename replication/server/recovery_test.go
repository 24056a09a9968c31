package server

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/test/sysfault"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/tree"
)

func TestCreatingAReplicaCanBeRepeatedAfterAnyError(t *testing.T) {
	simulate(t, func(b *testbed) {
		a := b.a
		prepare := func() error { return errOf(a.spec.prepare(a.spec.volumeSet())) }
		for _, call := range []string{"^mkdir", "^open .*/mnt-data", "^write .*/state", "^write .*/header", "^readdir .*/data$",
			"^readdir .*/tree", "^open .*/state$"} {
			wantReported(b, call, prepare)
		}
		wantReported(b, "^read .*/state", func() error { return a.spec.lost(0) })
		wantReported(b, "^read .*/state", func() error { return errOf(a.spec.loadState(nil, false)) })
		wantErr(b, errOf(take(a.path("missing"))), "no such file")
		for _, name := range []string{"data/foreign", "data/tree/foreign"} {
			b.must(os.WriteFile(a.path(name), nil, 0o600))
			wantErr(b, prepare(), "contains other files")
			b.must(os.Remove(a.path(name)))
		}
		a.spec.Make = false
		wantErr(b, prepare(), replication.RebuildAdvice)
		a.spec.Make = true
		a.setVolumes("data", "wal", "logs")
		b.active().kill()

		a.spec.Service = "other"
		wantErr(b, prepare(), "other")
		a.spec.Service = "db"
		b.must(os.RemoveAll(a.path("wal")))
		wantReported(b, "^write .*/state", prepare)
		wantEqual(b, "the lost volume was recreated unnoticed", exists(a.path("wal")), false)
		a.setVolumes("data", "logs")
		wantReported(b, "^write .*/logs/header", prepare)
	})
}

func TestAPowerFailureIsRememberedUntilAPromotion(t *testing.T) {
	simulate(t, func(b *testbed) {
		a := b.active()
		a.write("f", "x")
		wantEqual(b, "unverified after a crash", a.open().Status().Unverified, false)
		before := a.stored()
		a.kill()
		a.spec.Boot = "second"
		b.must(errors.Join(os.WriteFile(a.path("data/tree/stray"), nil, 0o600), tree.DropKept(a.path("data"))))
		b.must(a.open().Close(b.Context()))
		wantEqual(b, "the file without an ID exists", exists(a.path("data/tree/stray")), false)
		if st := a.stored(); st.Clean || st.Boot != "first" || !st.Suspect || st.ExactFrom == 0 || st.IntentID != before.IntentID {
			b.Errorf("with the write-intent log: %+v", st)
		}
		a.kill()
		b.must(sysfault.Fail(b, "^open .*/intent", a.tryOpen))
		if st := a.stored(); st.Suspect || st.ExactFrom != 0 || st.IntentID != "" || !a.Status().Unverified {
			b.Errorf("without the write-intent log: %+v", st)
		}
		a.promote()
		wantEqual(b, "boot", a.stored().Boot, "second")
	})
}

func TestFilesThatAreAheadOfTheJournalCountAsAPowerFailure(t *testing.T) {
	simulate(t, func(b *testbed) {
		a := b.active()
		a.kill()
		a.markAhead("data")
		wantReported(b, "^write .*/state", a.finish)
		wantEqual(b, "the marker was used", a.stored().Boot, "first")
		wantReported(b, "^write .*/state", a.tryOpen)
		if st := a.open().Status(); !a.ready.Remounted || !st.Remounted || !st.Unverified {
			b.Errorf("the status: %+v", st)
		}
		a.promote()
		wantEqual(b, "remounted after a promotion", a.Status().Remounted, false)
	})
}

func TestARemountIsRecordedBeforeTheJournalIsOpened(t *testing.T) {
	dir := t.TempDir()
	instance := tree.MountInstance(dir)
	if instance == 0 {
		t.Skip("needs a temporary directory on ext4, XFS or Btrfs")
	}
	simulate(t, func(b *testbed) {
		a := b.active()
		a.editState(func(st *journal.State) { st.Volumes[0].Backing, st.Volumes[0].Mount = dir, instance+1 })
		wantReported(b, "^unlink .*/journal/replay", a.tryOpen)
		wantReported(b, "^unlink .*/journal/replay", a.finish)
		wantEqual(b, "remounted", a.open().ready.Remounted, true)
		wantEqual(b, "boot", a.stored().Boot, "first before a remount")
	})
}

func (n *testNode) finish() error {
	return Finish(context.Background(), "c", "db", n.spec.Boot, n.spec.Volumes, nil)
}

// commitDamagedPatch kills a node in the middle of a rewind that cannot be applied.
func (n *testNode) commitDamagedPatch() {
	dir, file := createOp(1, replication.RewindDir), createOp(1, "patch")
	dir.Mode, file.Parent, file.ID = replication.StagingMode, dir.ID, dir.ID+1
	n.crashWith(dir, file)
}

func TestFinishAppliesTheJournalOrReportsWhyNot(t *testing.T) {
	simulate(t, func(b *testbed) {
		wantNoLeaks(b.T)
		a := b.active()
		wantErr(b, a.finish(), "in use")
		a.crashWith(createOp(1, "late"))
		a.spec.Volumes[0].Name = ""
		wantErr(b, a.finish(), "a volume that was released")
		a.setVolumes("data")
		for _, call := range []string{"^open .*/header", "^open .*/state$", "^open .*/journal/", "^open .*/limbo", "^write .*/state"} {
			wantReported(b, call, a.finish)
			wantEqual(b, "whole", a.stored().Whole, false)
		}
		b.must(a.finish())
		a.wantContent("data/tree/late", "")
		a.spec.Volumes[0].Name = ""
		b.must(a.finish())
		a.editState(func(st *journal.State) { st.Inconsistent, st.Why = true, "a resync" })
		wantErr(b, a.finish(), "inconsistent: a resync")
	})
}

func TestFinishRefusesFilesThatAreNotAValidState(t *testing.T) {
	simulate(t, func(b *testbed) {
		a := b.active()
		a.commitDamagedPatch()
		b.must(os.WriteFile(a.path("data/tree/stray"), []byte("x"), 0o600))
		b.must(tree.DropKept(a.path("data")))
		wantErr(b, a.finish(), "stray")
		b.must(os.Remove(a.path("data/tree/stray")))
		for range 2 {
			wantEqual(b, "Finish", a.finish(), errMidRewind)
		}
	})
}

func TestTheBulkPathSyncsPresentAndRemovedVolumes(t *testing.T) {
	simulate(t, func(b *testbed) {
		wantNoLeaks(b.T)
		a := b.a
		a.setVolumes("data", "removed")
		a.open().setVolumes("data", "added")
		b.must(sysfault.Fail(b, "^syncfs .*/removed", a.spec.syncFiles))
		wantReported(b, "^syncfs .*/data", a.spec.syncFiles)
		wantReported(b, "^open .*/data$", a.spec.syncFiles)
	})
}

func TestRemovingAVolumeAppliesItsJournalFirst(t *testing.T) {
	simulate(t, func(b *testbed) {
		wantNoLeaks(b.T)
		a := b.a
		a.setVolumes("data", "wal", "logs")
		b.active().crashWith(createOp(2, "in-wal"), createOp(3, "in-logs"))
		a.setVolumes("data", "logs")
		a.spec.Boot = "second"
		b.must(errors.Join(os.WriteFile(a.path("wal/tree/stray"), nil, 0o600), tree.DropKept(a.path("wal"))))
		wantText(b, a.open().ready.Inconsistent, "")
		a.wantContent("wal/tree/in-wal", "")
		a.wantContent("logs/tree/in-logs", "")
		wantEqual(b, "the earlier volumes", a.stored().Changes.NamesIn(1), []string{"data", "wal", "logs"})
		wantErr(b, errOf(a.readForArchive(2)), "precedes a change of the volumes")

		a.promote()
		a.setVolumes("data", "logs", "new")
		wantEqual(b, "unverified with a new volume", a.open().Status().Unverified, false)
		a.setVolumes("data", "logs", "wal")
		wantEqual(b, "unverified with old files", a.open().Status().Unverified, true)
	})
}

func TestAVolumeCanBeRemovedWhateverItsDiskContains(t *testing.T) {
	for warning, damage := range map[string]func(*testNode) error{
		"missing its latest writes": func(n *testNode) error { return os.RemoveAll(n.path("wal")) },
		"now contains": func(n *testNode) error {
			return errors.Join(os.Remove(n.path("wal/header")), os.Link(n.path("data/header"), n.path("wal/header")))
		},
		"": func(n *testNode) error { n.markAhead("wal"); return nil }, // its names are newer than the journal
	} {
		simulate(t, func(b *testbed) {
			a := b.a
			a.setVolumes("data", "wal")
			b.active().crashWith(createOp(2, "f"), createOp(1, "f"))
			b.must(damage(a))
			a.setVolumes("data")
			a.open()
			wantText(b, strings.Join(a.ready.Warnings[len(a.trees[0].Warnings()):], ""), warning)
			a.wantContent("data/tree/f", "")
			wantEqual(b, "the removed volume was changed", exists(a.path("wal/tree/f")), false)
		})
	}
}

func TestVolumesDoNotChangeUnlessTheJournalIsApplied(t *testing.T) {
	simulate(t, func(b *testbed) {
		a := b.active()
		a.crashWith(createOp(2, "f"))
		a.setVolumes("data", "logs")
		wantErr(b, a.tryOpen(), "operation 2: volume 2 does not belong to the service")
		wantEqual(b, "volumes", namesOf(a.stored().Volumes), []string{"data"})
	})
}

func TestApplyingTheJournalReportsEachFailedStep(t *testing.T) {
	simulate(t, func(b *testbed) {
		a := b.a
		for _, call := range []string{"^fsync .*/journal/[^a]", "^read .*/journal/", "^syncfs", "^write .*/applied", "^fsync .*/marker"} {
			b.must(os.RemoveAll(a.path("data")))
			b.must(errOf(a.spec.prepare(volumeSet{})))
			a.markAhead("data")
			files, err := tree.Open(a.path("data"), tree.Options{})
			b.must(err)
			j, _, err := journal.Open(a.path("data/journal"), &a.fs, a.spec.journalLimits())
			b.must(err)
			pos := cluster.Position{Epoch: 1, Gen: 1, Seq: 1}
			record, err := replication.AppendRecord(nil, pos, new(createOp(1, "f")))
			b.must(errors.Join(err, j.Append(pos, record)))
			wantReported(b, call, func() error { return (&works{journal: j}).applyJournal(b.Context(), []*tree.Tree{files}) })
			j.Close()
			files.Close()
		}
	})
}
