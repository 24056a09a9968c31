package journal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/test/faultfs"
	"github.com/hanode/hanode/replication"
)

var bulkSeeds = flag.Uint64("bulk-seeds", 150, "histories of the bulk path")

// bulkWorld is a journal, and files that are modeled by how many records they contain.
type bulkWorld struct {
	fs   *faultfs.FS
	j    *Journal
	rnd  *rand.Rand
	boot int

	records  [][]byte // what was given to the journal
	appended uint64   // these survive the death of the process
	durable  uint64   // these survive a power cut
	cached   uint64   // the files contain these
	onDisk   uint64   // and these after a power cut
	unneeded uint64   // the most that Discard was given

	meanwhile func() // runs once while the files are being synced
}

func newBulkWorld(seed uint64) *bulkWorld {
	return &bulkWorld{fs: faultfs.New(seed), rnd: rand.New(rand.NewPCG(seed, 3))}
}

func (w *bulkWorld) syncFiles() error {
	upto := w.cached
	if f := w.meanwhile; f != nil {
		w.meanwhile = nil
		f()
	}
	if w.fs.Fired() {
		return faultfs.ErrPower
	}
	w.onDisk = max(w.onDisk, upto)
	return nil
}

func (w *bulkWorld) open() (err error) {
	lim := Limits{Cluster: "c1", Service: "db", Segment: 4 * headSize, Size: 256 * headSize, Bulk: Bulk{Boot: fmt.Sprint("boot ", w.boot), SyncFiles: w.syncFiles, Scale: 512}}
	w.j, _, err = Open("j", w.fs, lim)
	return err
}

func (w *bulkWorld) append(sizes ...int) error {
	var b []byte
	first := cluster.Position{Epoch: 1, Gen: 1, Seq: uint64(len(w.records)) + 1}
	for _, size := range sizes {
		r := record(cluster.Position{Epoch: 1, Gen: 1, Seq: uint64(len(w.records)) + 1}, size, byte(w.rnd.Uint32()))
		b, w.records = append(b, r...), append(w.records, r)
	}
	err := w.j.AppendBulk(first, b)
	if err == nil {
		w.appended = uint64(len(w.records))
	}
	return err
}

// stream appends, applies and discards, as a writer of large files makes it happen.
func (w *bulkWorld) stream() error {
	if err := w.append(1+w.rnd.IntN(2048), 1+w.rnd.IntN(100)); err != nil {
		return err
	}
	w.cached = max(w.cached, w.appended-min(w.appended, w.rnd.Uint64N(4)))
	w.unneeded = max(w.unneeded, w.appended-min(w.appended, w.rnd.Uint64N(8)))
	_, err := w.j.Discard(w.cached, w.unneeded)
	return err
}

func (w *bulkWorld) step() (err error) {
	switch n := w.rnd.IntN(100); {
	case n < 4:
		want := w.appended
		w.meanwhile = func() { _, _ = w.stream(), w.stream() } // an error breaks the journal
		if err = w.j.Sync(); err == nil {
			w.durable = want
		}
	case n < 12:
		w.meanwhile = func() { _ = w.stream() }
		err = w.j.CheckpointFiles(w.syncFiles)
	case n < 15:
		pos := w.cached
		w.meanwhile = func() { _, _ = w.stream(), w.stream() }
		if err = w.syncFiles(); err == nil {
			err = w.j.Checkpoint(pos)
		}
	case n < 18:
		w.j.DropFreeSlabs()
	default:
		err = w.stream()
	}
	w.meanwhile = nil
	if err == nil {
		w.durable = max(w.durable, w.j.Durable())
	}
	return err
}

// recover opens the journal after a crash, and replays it.
func (w *bulkWorld) recover(powerCut bool) error {
	least := w.appended
	if powerCut {
		w.fs, w.cached, least = w.fs.Reboot(), w.onDisk, w.durable
		w.boot++
	} else {
		w.fs = w.fs.Kill()
	}
	if err := w.open(); err != nil {
		return err
	}
	last, applied := w.j.Last().Seq, w.j.Applied()
	switch {
	case last < least || last > uint64(len(w.records)):
		return fmt.Errorf("the journal ends at %d, expected %d to %d", last, least, len(w.records))
	case applied > w.onDisk:
		return fmt.Errorf("the replay starts after %d, but only %d records are durable in the files", applied, w.onDisk)
	}
	from := applied + 1
	if !powerCut {
		from = min(from, w.unneeded+1)
	}
	r, err := w.j.Read(from)
	if err != nil {
		return err
	}
	defer r.Close()
	for seq := from; seq <= last; seq++ {
		if got, err := r.Next(nil); err != nil || !bytes.Equal(got, w.records[seq-1]) {
			return fmt.Errorf("record %d of %d differs: %v", seq, last, err)
		}
	}
	w.records, w.appended, w.durable, w.cached = w.records[:last], last, last, min(w.cached, last)
	if powerCut {
		w.unneeded = applied
	}
	return nil
}

func TestDetachedRecordsSurviveKillsAndPowerCuts(t *testing.T) {
	discards := 0
	for seed := range *bulkSeeds {
		w := newBulkWorld(seed)
		if err := w.open(); err != nil {
			t.Fatal(err)
		}
		for life := range 6 {
			w.fs.CutAt(1 + w.rnd.IntN(250))
			for !w.fs.Fired() {
				if err := w.step(); err != nil && !w.fs.Fired() {
					t.Fatalf("seed %d, life %d: %v", seed, life, err)
				}
			}
			if w.j.bulk.gone > w.j.applied {
				discards++
			}
			powerCut := w.rnd.IntN(2) == 0
			err := w.recover(powerCut)
			if err == nil && w.rnd.IntN(3) == 0 { // what Open has found is durable
				err = w.recover(true)
			}
			if err != nil {
				t.Fatalf("seed %d, life %d, power cut %v: %v", seed, life, powerCut, err)
			}
		}
	}
	if discards < int(*bulkSeeds) {
		t.Errorf("only %d crashes met discarded data after the checkpoint", discards)
	}
}

// streamed returns a journal that has discarded the data of most of its 40 writes.
func streamed(t *testing.T) *bulkWorld {
	w := newBulkWorld(1)
	err := w.open()
	for i := 0; i < 40 && err == nil; i++ {
		if err = w.append(2000); err == nil {
			w.cached = w.appended
			_, err = w.j.Discard(w.cached, w.cached-1)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	return w
}

func TestDiscardedDataIsReportedAsGone(t *testing.T) {
	w := streamed(t)
	if err := w.j.Sync(); err != nil || w.onDisk != 40 || w.j.Whole() != 40 {
		t.Fatalf("after a sync: %v, %d records in the files, whole from %d", err, w.onDisk, w.j.Whole())
	}
	if err := w.recover(true); err != nil {
		t.Fatal(err)
	}
	r, _ := w.j.Read(20)
	defer r.Close()
	if _, err := r.Next(nil); !errors.Is(err, ErrGone) || w.j.Whole() != 21 {
		t.Fatalf("reading a discarded write: %v, whole from %d", err, w.j.Whole())
	}
	r.AcceptOutlines()
	b, err := r.Next(nil)
	var op replication.Op
	if err == nil {
		_, err = replication.Parse(b, &op)
	}
	if err != nil || op.Kind != replication.Write || op.ID != 7 || op.Off != 20 || op.Len != 2000 || len(op.Data) != 0 {
		t.Errorf("its outline is %+v: %v", op, err)
	}
}

func TestADamagedCheckpointBlockLosesNoDetachedRecord(t *testing.T) {
	for block := range int64(2) {
		w := streamed(t)
		if err := w.j.Sync(); err != nil {
			t.Fatal(err)
		}
		w.durable = 40
		w.fs.Flip("j/"+slotName, block*slotStep+33, 1)
		if err := w.recover(true); err != nil {
			t.Errorf("block %d: %v", block, err)
		}
	}
}

func TestTheBulkPathStartsEarlyUnlessThatWasWasted(t *testing.T) {
	w := newBulkWorld(1)
	if err := w.open(); err != nil {
		t.Fatal(err)
	}
	for step, c := range []struct{ writes, detached int }{{2, 1}, {3, 0}, {5, 1}, {1, 1}, {1, 0}, {3, 2}} { // of a slab each, between two syncs
		detached := 0
		for range c.writes {
			if err := w.append(w.j.lim.Bulk.slab); err != nil {
				t.Fatal(err)
			}
			if w.j.bulk.lastStub == w.appended {
				detached++
			}
		}
		if err := w.j.Sync(); err != nil || detached != c.detached {
			t.Fatalf("step %d: %d of %d writes were detached, want %d (sync: %v)", step, detached, c.writes, c.detached, err)
		}
	}
}

func TestFrequentSyncsDetachNothing(t *testing.T) {
	w := newBulkWorld(1)
	err := w.open()
	for i := 0; i < 40 && err == nil; i++ {
		err = errors.Join(w.append(2000, 2000), w.j.Sync())
	}
	names, _ := w.fs.List("j")
	if err != nil || strings.Contains(strings.Join(names, " "), "bulk") {
		t.Errorf("the journal has the files %v: %v", names, err)
	}
}

// Blocks that end in their own CRC-32C, such as those of ext4's metadata, all have the same checksum.
func TestAnotherWriteInTheSlabIsNotTakenForTheData(t *testing.T) {
	w := newBulkWorld(1)
	err := w.open()
	for seq := uint64(1); seq <= 40 && err == nil; seq++ {
		data := bytes.Repeat([]byte{byte(seq)}, 1996)
		data = binary.LittleEndian.AppendUint32(data, crc32.Checksum(data, castagnoli))
		pos := cluster.Position{Epoch: 1, Gen: 1, Seq: seq}
		b, _ := replication.AppendRecord(nil, pos, &replication.Op{Kind: replication.Write, Volume: 1, ID: 7, Data: data})
		if err = w.j.AppendBulk(pos, b); err == nil {
			_, err = w.j.Discard(seq, seq)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	r, _ := w.j.Read(20)
	defer r.Close()
	if _, err := r.Next(nil); !errors.Is(err, ErrGone) {
		t.Errorf("reading a discarded write: %v", err)
	}
}

// The kernel reports a failed writeback once, so the next sync of the files would succeed without the data.
func TestAFailedSyncOfTheFilesBreaksAJournalThatCannotReplayThem(t *testing.T) {
	w := streamed(t)
	w.j.FilesFailed(syscall.EIO)
	if err := w.recover(false); !errors.Is(err, ErrBroken) {
		t.Errorf("the next start: %v", err)
	}
	if err := w.recover(true); err != nil {
		t.Errorf("after a reboot: %v", err)
	}
}

func TestAJournalWithAMarkOpensOnAFullDisk(t *testing.T) {
	w := streamed(t)
	err := w.j.Sync()
	if err == nil {
		_, err = w.fs.Create("j/" + markName) // as a failed write leaves it
	}
	w.fs = w.fs.Kill()
	w.fs.Room(0)
	if err = errors.Join(err, w.open()); err != nil {
		t.Error(err)
	}
}

func TestAPowerCutWhileDetachedRecordsAreRecovered(t *testing.T) {
	for n := 1; n < 40; n++ {
		w := streamed(t)
		if err := w.append(2000, 2000, 2000); err != nil {
			t.Fatal(err)
		}
		w.fs = w.fs.Kill()
		w.fs.CutAt(n)
		_ = w.open() // it fails unless the cut comes later
		if err := w.recover(true); err != nil {
			t.Fatalf("cut in operation %d: %v", n, err)
		}
	}
}
