package journal

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/test/faultfs"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/journal/disk"
)

var update = flag.Bool("update", false, "write the golden bytes of the present format")

func sum(b []byte) []byte {
	binary.LittleEndian.PutUint32(b[4:], crc32.Checksum(b[8:], castagnoli))
	return b
}

var aState = State{Cluster: "c1", Epoch: 7, Gen: 9, History: replication.History{{Epoch: 1, Gen: 1, First: 1}, {Epoch: 7, Gen: 9, First: 100}},
	Inconsistent: true, Why: "resync from a", Alone: &insync.Flag{Epoch: 7, Gen: 8}, Clean: true, Boot: "b", NextID: 1 << 33}

var aHeader = Header{Cluster: "c1", Service: "db", Volume: "data", Number: 2}

// TestWhatThisFormatWroteIsReadForEver fails when a byte of a released format changes: then it needs another version number.
func TestWhatThisFormatWroteIsReadForEver(t *testing.T) {
	s := &segment{no: 5, salt: 0x1122334455667788, size: 3 * headSize}
	h := segHead{no: s.no, salt: s.salt, size: s.size, cluster: "c1", service: "db"}
	b := h.encode()
	pos := cluster.Position{Epoch: 3, Gen: 4, Seq: 10}
	rec := record(pos, 50, 1)
	first := frame{kind: baseCut, first: 4, last: cluster.Position{Epoch: 3, Gen: 3, Seq: 9}, durable: 9, applied: 8}
	fr := frame{kind: records, len: len(rec), first: 10, last: pos, durable: 9, based: true}
	hb := make([]byte, frameSize)
	first.encode(hb, s, headSize)
	b = append(b, hb...)
	fr.encode(hb, s, headSize+frameSize)
	b = append(append(b, hb...), rec...)
	text, err := json.Marshal(aState)
	must(t, err)
	header, err := encodeDoc(volMagic, aHeader)
	must(t, err)
	for name, b := range map[string][]byte{"segment.v1": b, "applied.v1": encodeSlot(3, 5, 8, 9), "state.v2": encodeState(3, text), "header.v1": header} {
		file := filepath.Join("testdata", name)
		if *update {
			must(t, os.MkdirAll("testdata", 0o755), os.WriteFile(file, b, 0o644))
		}
		want, err := os.ReadFile(file)
		if err != nil || !bytes.Equal(b, want) {
			t.Errorf("%s: the bytes written today differ from those of the format (%v)", name, err)
		}
	}
	fs := faultfs.New(1)
	old, err := os.ReadFile("testdata/state.v1")
	must(t, err, fs.MakeDir("v"))
	f, err := fs.Create("v/state")
	must(t, err, f.WriteVec([][]byte{old}, 0))
	if st, err := LoadState(fs, "v", "c1"); err != nil || !reflect.DeepEqual(st, aState) {
		t.Errorf("the state as format 1 has it: %+v, %v", st, err)
	}
	got, ok := decodeFrame(b[headSize+frameSize:], s, headSize+frameSize)
	if h2, err := decodeSegHead(b); err != nil || h2 != h || !ok || !reflect.DeepEqual(got, fr) {
		t.Errorf("read back %+v (%v), %+v", h2, err, got)
	}
}

// The writer goes on in the file that he has made, or makes it first; it outgrows its blocks, too.
func TestTheStateIsReplacedAsAWhole(t *testing.T) {
	old := State{Cluster: "c1", Epoch: 6, Boot: "a"}
	long := aState
	long.Why = strings.Repeat("why ", stateRoom/2)
	for _, next := range []State{aState, long} {
		for before := range 3 {
			replaceState(t, before, old, next)
		}
	}
}

// replaceState has the state replaced after so many writings by the same writer, and fails each operation of it; 0: another process made the file.
func replaceState(t *testing.T, before int, old, next State) {
	for _, cut := range []bool{true, false} {
		for n, fired := 1, true; fired; n++ {
			for seed := range uint64(20) {
				fs := faultfs.New(seed)
				must(t, fs.MakeDir("v"), StoreState(fs, "v", old))
				f := StateFile{FS: fs, Dir: "v"}
				for i := range before {
					st := old
					st.Gen = cluster.Generation(before - 1 - i)
					must(t, f.Store(st))
				}
				if cut {
					fs.CutAt(n)
				} else {
					fs.FailAt(n, 0, errors.New("EIO"))
				}
				err := f.Store(next)
				fired = fs.Fired()
				got, lerr := LoadState(fs.Reboot(), "v", "c1")
				if lerr != nil || !reflect.DeepEqual(got, old) && !reflect.DeepEqual(got, next) || err == nil && got.Epoch != 7 {
					t.Fatalf("after %d writings, operation %d, seed %d: stored (%v), loaded %+v (%v)", before, n, seed, err, got, lerr)
				}
			}
		}
	}
}

// made counts the names that are made.
type made struct {
	FS
	n int
}

func (m *made) Create(name string) (disk.File, error) { m.n++; return m.FS.Create(name) }

// A name is durable only when the file system has committed all that was done before it: a promotion would wait for every file that was just made.
func TestALaterStateNeedsNoNewName(t *testing.T) {
	fs := faultfs.New(1)
	must(t, fs.MakeDir("v"))
	m := made{FS: fs}
	f, st := StateFile{FS: &m, Dir: "v"}, aState
	for i := range 100 {
		st.Epoch = cluster.Epoch(10 + i)
		st.History = st.History.Add(cluster.Position{Epoch: st.Epoch, Gen: 9, Seq: uint64(1000 + i)})
		must(t, f.Store(st))
	}
	if got, err := LoadState(fs.Reboot(), "v", "c1"); err != nil || !reflect.DeepEqual(got, st) || m.n != 1 {
		t.Errorf("%d files were made: %+v, %v", m.n, got, err)
	}
}

func TestTheStateOfACopyNeedsNoRoomOnAFullDisk(t *testing.T) {
	fs := faultfs.New(1)
	must(t, fs.MakeDir("v"), StoreState(fs, "v", State{Cluster: "c1"}))
	size := len(fs.Content("v/state"))
	for i := range 5 { // as many processes
		st := aState
		st.Epoch += cluster.Epoch(i)
		fs.Room(0)
		must(t, StoreState(fs, "v", st))
		fs = fs.Reboot()
		if got, err := LoadState(fs, "v", "c1"); err != nil || !reflect.DeepEqual(got, st) {
			t.Errorf("%+v, %v", got, err)
		}
	}
	if n := len(fs.Content("v/state")); n != size {
		t.Errorf("the file has grown from %d to %d bytes", size, n)
	}
}

// A sync has failed, and the next process reads from the page cache what never reached the disk. Then the power goes.
func TestNothingIsBuiltOnAStateThatWasNotSynced(t *testing.T) {
	state := func(e int) State { // of several sectors
		return State{Cluster: "c1", Epoch: cluster.Epoch(e), Why: strings.Repeat(fmt.Sprint(e), 1500)}
	}
	for seed := range uint64(8) {
		for first := range 3 {
			for failed, more := 1, true; more; failed++ {
				for cut, on := 1, true; on; cut++ {
					fs := faultfs.New(seed)
					must(t, fs.MakeDir("v"), StoreState(fs, "v", state(1)))
					f, last := StateFile{FS: fs, Dir: "v"}, 1
					for range first {
						last++
						must(t, f.Store(state(last)))
					}
					fs.FailAt(failed, 0, errors.New("EIO"))
					err := f.Store(state(last + 1))
					if more = fs.Fired(); err == nil {
						last++
					}
					fs = fs.Kill()
					fs.CutAt(cut)
					after := StoreState(fs, "v", state(9))
					on = fs.Fired()
					got, lerr := LoadState(fs.Reboot(), "v", "c1")
					if lerr != nil || after == nil && got.Epoch != 9 || got.Epoch < cluster.Epoch(last) {
						t.Fatalf("seed %d, after %d writings: operation %d failed (%v), the power went in %d (%v): epoch %d, %v", seed, first, failed, err, cut, after, got.Epoch, lerr)
					}
				}
			}
		}
	}
}

func TestAStateThatCannotBeTrustedIsRefused(t *testing.T) {
	fs := faultfs.New(1)
	must(t, fs.MakeDir("v"))
	if _, err := LoadState(fs, "v", "c1"); !errors.Is(err, ErrNoState) {
		t.Error(err)
	}
	must(t, StoreState(fs, "v", aState))
	if _, err := LoadState(fs, "v", "c2"); !errors.As(err, new(*Foreign)) {
		t.Error(err)
	}
	text, err := json.Marshal(aState)
	must(t, err)
	half := int64(len(fs.Content("v/state"))) / 2
	for off := range int64(stateHead + len(text)) {
		fs.Flip("v/state", off, 4)
		if st, err := LoadState(fs, "v", "c1"); err != nil || !reflect.DeepEqual(st, aState) {
			t.Fatalf("byte %d of the first block: %v", off, err)
		}
		fs.Flip("v/state", half+off, 4)
		if _, err := LoadState(fs, "v", "c1"); !errors.As(err, new(*Damage)) {
			t.Fatalf("byte %d of both blocks: %v", off, err)
		}
		fs.Flip("v/state", off, 4)
		fs.Flip("v/state", half+off, 4)
	}
}

// Whatever a later version makes of the files, they begin as they do now; its checksums may cover something else. The remedy for damage would cost a good copy.
func TestWhatALaterVersionWroteIsNotDamage(t *testing.T) {
	later := func(fs *faultfs.FS, path string, off int64, format byte, rest string) {
		t.Helper()
		f, err := fs.Open(path)
		must(t, err, f.WriteVec([][]byte{{1, 2, 3, 4, format, 0, 0, 0}, []byte(rest)}, off+4), f.Sync())
	}
	refused := func(what string, err error, format uint32) {
		t.Helper()
		if o := new(OtherFormat); !errors.As(err, &o) || o.Format != format || o.File == "" || errors.As(err, new(*Damage)) || !strings.Contains(err.Error(), "Run the version that wrote it") {
			t.Errorf("%s: %v", what, err)
		}
	}
	for _, rest := range []string{"", "all is different here"} {
		for block := range int64(2) { // the other one is of this format, and older
			fs := faultfs.New(1)
			must(t, fs.MakeDir("v"), StoreState(fs, "v", aState), WriteHeader(fs, "v", aHeader))
			half := int64(len(fs.Content("v/state"))) / 2
			later(fs, "v/state", block*half, 3, rest)
			before := fs.Content("v/state")
			_, err := LoadState(fs, "v", "c1")
			refused("state", err, 3)
			if !bytes.Equal(before, fs.Content("v/state")) {
				t.Error("the state was changed")
			}
			later(fs, "v/header", 0, 2, rest)
			refused("header", CheckHeader(fs, "v", aHeader), 2)
			refused("header", WriteHeader(fs, "v", aHeader), 2)
		}
		for _, name := range []string{slotName, segName(1)} {
			fs, _ := filled(t)
			names, _ := fs.List("j")
			if name != slotName {
				name = names[0]
			}
			later(fs, "j/"+name, 0, 2, rest)
			_, _, err := Open("j", fs, small)
			refused(name, err, 2)
		}
	}
}

func TestABackingDirectoryWithoutItsHeaderIsNotFilled(t *testing.T) {
	fs := faultfs.New(1)
	must(t, fs.MakeDir("v"))
	if err := CheckHeader(fs, "v", aHeader); !errors.Is(err, ErrNoState) || !strings.Contains(err.Error(), "not the backing directory of a volume") {
		t.Error(err)
	}
	must(t, WriteHeader(fs, "v", aHeader), WriteHeader(fs, "v", aHeader), CheckHeader(fs, "v", aHeader))
	for _, h := range []Header{{"c2", "db", "data", 2}, {"c1", "x", "data", 2}, {"c1", "db", "x", 2}, {"c1", "db", "data", 1}} {
		if err := CheckHeader(fs, "v", h); !errors.As(err, new(*Foreign)) {
			t.Errorf("%v: %v", h, err)
		}
		if err := WriteHeader(fs, "v", h); !errors.As(err, new(*Foreign)) {
			t.Errorf("overwritten with %v: %v", h, err)
		}
	}
}
