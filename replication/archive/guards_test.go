package archive

import (
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/delta"
)

func TestAStandbyThatIsCatchingUpClaimsNoLaterTime(t *testing.T) {
	record, err := replication.AppendRecord(nil, cluster.Position{Seq: 1}, replication.MarkOf(1))
	if err != nil {
		t.Fatal(err)
	}
	source := Source{Replica: func() Replica { return Replica{Applied: 1, Last: 1, Current: 5e9, Assumed: true} },
		Records: func(uint64) (Records, error) { return oneRecord(record), nil }}
	if a := source.answer(feedRequest{Kind: feedRecords, From: 1}, nil); len(a.Data) == 0 || a.Replica.Current != 0 {
		t.Errorf("while records arrive: %+v", a)
	}
	if a := source.answer(feedRequest{Kind: feedRecords, From: 2}, nil); a.Replica.Current != 5e9 {
		t.Errorf("when none arrive: %+v", a)
	}
}

func TestAnotherDirectoryWithTheStagingNameDoesNotStopRestorePoints(t *testing.T) {
	w, id := withFile(t)
	w.create(root, replication.RewindDir, unix.S_IFDIR|0o755)
	w.overwrite(id, 1)
	want := w.pos()
	if s := w.wantPoint(delta.At(w.overwrite(id, 1))); s.Point.Pos != want {
		t.Errorf("got %v, want %v", s.Point.Pos, want)
	}
}

func TestSpareLeavesTheSnapshotsRestorePointAlone(t *testing.T) {
	w, id := withFile(t)
	first := w.overwrite(id, 3)
	w.a.SetLimits(Limits{Keep: time.Hour, MinFree: 100 << 20})
	w.free = 101 << 20
	s := w.wantPoint(delta.At(first + 1))
	spare, err := s.Spare()
	if w.must(err); spare <= 1<<20 {
		t.Fatalf("%d bytes are spare, although older restore points can make way", spare)
	}
	w.free -= spare
	w.a.maintain()
	w.must(s.Err())
	w.verify(s)
}

func TestAnArchiveTakesItsDirectoryFromAUser(t *testing.T) {
	dir := t.TempDir()
	if err := os.Chown(dir, 1000, 1000); err != nil {
		t.Skip(err)
	}
	var st unix.Stat_t
	if err := (&Archive{cfg: Config{Dir: dir, Service: "db"}}).claim(); err != nil || unix.Stat(dir, &st) != nil || int(st.Uid) != os.Geteuid() {
		t.Errorf("the owner is %d: %v", st.Uid, err)
	}
}
