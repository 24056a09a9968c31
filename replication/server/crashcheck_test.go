package server

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/test/tier"
)

// known is what the last check has found of each lane.
type known struct {
	epochFrom [lanes]int64 // from this record on, those acknowledged are of the epoch before the check
	epoch     int64
	sparse    []byte // after Base operations
	sparseAt  int64
	all       int64
}

// must is how much of a lane has to be there.
func (w *crashWorld) must(lane int) int64 {
	if w.mode == "sync" {
		return get(&w.board.Acked[lane])
	}
	return get(&w.board.Synced[lane])
}

// check: everything that was acknowledged is on the mount of the new active, and what is there is a prefix of what was done.
func (w *crashWorld) check(n *crashNode) {
	w.t.Helper()
	if get(&w.board.Image) != 0 {
		w.checkImage(n)
		return
	}
	dir := n.base + "/mnt"
	var have [lanes]int64
	var logs [appenders][]byte
	for lane := range appenders {
		logs[lane], have[lane] = w.checkLog(dir, lane)
	}
	have[laneSparse] = w.checkSparse(dir)
	have[laneMap] = w.checkMap(dir)
	have[laneDoc] = w.checkDocument(dir)
	common := w.checkCommon(dir)
	for lane := range appenders {
		w.checkRecords(lane, logs[lane], &have, &common)
	}
	if w.t.Failed() {
		w.t.Fatalf("the copy of %s in epoch %d is wrong; acknowledged %v, synced %v, found %v; kept for a look: %s", n.name, w.svc.Epoch, w.board.Acked, w.board.Synced, have, w.keep(n))
	}
	for lane := range lanes {
		w.known.all += max(0, have[lane]-get(&w.board.Base[lane]))
		set(&w.board.Base[lane], have[lane])
		set(&w.board.Acked[lane], have[lane])
		set(&w.board.Synced[lane], have[lane]) // every copy that may be promoted from now on has it
		w.known.epochFrom[lane] = have[lane]
	}
	for lane := range appenders {
		set(&w.board.Common[lane], common[lane])
	}
	w.known.epoch = int64(w.svc.Epoch)
}

// keep copies what is wrong to a place that outlives the test.
func (w *crashWorld) keep(n *crashNode) string {
	to, err := os.MkdirTemp("", "hanode-crash-")
	if err != nil {
		return err.Error()
	}
	if err := os.CopyFS(to, os.DirFS(n.base+"/mnt")); err != nil {
		return to + " (" + err.Error() + ")"
	}
	return to
}

// count judges how much of a lane is there.
func (w *crashWorld) count(lane int, have int64) int64 {
	w.t.Helper()
	if most := get(&w.board.Acked[lane]) + 1; have < w.must(lane) || have > most {
		w.t.Errorf("lane %d: %d are there, %d were acknowledged, and at most %d were begun", lane, have, w.must(lane), most)
	}
	return have
}

func (w *crashWorld) checkLog(dir string, lane int) ([]byte, int64) {
	w.t.Helper()
	names, _ := filepath.Glob(filepath.Join(dir, fmt.Sprintf("log%d-*", lane)))
	if len(names) == 0 {
		return nil, w.count(lane, 0)
	}
	b, err := os.ReadFile(names[0])
	if err != nil || len(names) > 1 || len(b)%recordLen != 0 {
		w.t.Errorf("lane %d: %v, %d bytes in records of %d, %v", lane, names, len(b), recordLen, err)
	}
	have := w.count(lane, int64(len(b)/recordLen))
	no, _ := strconv.ParseInt(strings.TrimPrefix(filepath.Base(names[0]), fmt.Sprintf("log%d-", lane)), 10, 64)
	if no != have/renameEach && no != max(have-1, 0)/renameEach { // the rename comes before the record
		w.t.Errorf("lane %d: %s with %d records", lane, names[0], have)
	}
	return b, have
}

// numbers reads a record: lane, number, epoch, and what the others had.
func numbers(rec []byte) []int64 {
	var out []int64
	for _, f := range strings.Fields(string(rec)) {
		v, err := strconv.ParseInt(f, 10, 64)
		if err != nil {
			return nil
		}
		out = append(out, v)
	}
	if len(out) != 3+lanes+appenders {
		return nil
	}
	return out
}

// checkRecords: each record is what it was when it was acknowledged, and nothing is missing that was there before it.
func (w *crashWorld) checkRecords(lane int, b []byte, have *[lanes]int64, common *[appenders]int64) {
	w.t.Helper()
	acked := get(&w.board.Acked[lane])
	for n := int64(0); n < have[lane]; n++ {
		v := numbers(b[n*recordLen : (n+1)*recordLen])
		if v == nil || v[0] != int64(lane) || v[1] != n {
			w.t.Errorf("lane %d: record %d is %q", lane, n, b[n*recordLen:(n+1)*recordLen])
			return
		}
		if w.mode == "sync" && n >= w.known.epochFrom[lane] && n < acked && v[2] != w.known.epoch {
			w.t.Errorf("lane %d: record %d is of epoch %d, and was acknowledged in epoch %d: the copy went a way of its own", lane, n, v[2], w.known.epoch)
			return
		}
		for o := range have {
			if v[3+o] > have[o] {
				w.t.Errorf("lane %d: record %d came after %d of lane %d, which has %d here", lane, n, v[3+o], o, have[o])
				return
			}
		}
		for o := range common {
			if v[3+lanes+o] > common[o] {
				w.t.Errorf("lane %d: record %d came after %d common ones of lane %d, and there are %d", lane, n, v[3+lanes+o], o, common[o])
				return
			}
		}
	}
}

// checkCommon: the records of each lane are in the common file in their order.
func (w *crashWorld) checkCommon(dir string) (have [appenders]int64) {
	w.t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, "common"))
	if err != nil && !os.IsNotExist(err) || len(b)%recordLen != 0 {
		w.t.Errorf("common: %d bytes, %v", len(b), err)
	}
	for ; len(b) >= recordLen; b = b[recordLen:] {
		v := numbers(b[:recordLen])
		if v == nil || v[0] >= appenders || v[1] != have[v[0]] {
			w.t.Errorf("common: %q, and lane has %v before", b[:recordLen], have)
			return have
		}
		have[v[0]]++
	}
	for lane := range have {
		if acked := get(&w.board.Common[lane]); w.mode == "sync" && have[lane] < acked {
			w.t.Errorf("common: %d records of lane %d, and %d were acknowledged", have[lane], lane, acked)
		}
	}
	return have
}

// checkSparse finds after how many operations the file was what it is; the last of them, because some change nothing.
func (w *crashWorld) checkSparse(dir string) int64 {
	w.t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, "sparse"))
	if err != nil && !os.IsNotExist(err) {
		w.t.Errorf("sparse: %v", err)
	}
	k := &w.known
	if must := w.must(laneSparse); must < k.sparseAt {
		w.t.Errorf("sparse: %d operations must be there, and %d were found before", must, k.sparseAt)
	}
	found := int64(-1)
	model := k.sparse
	for at := k.sparseAt; at <= get(&w.board.Acked[laneSparse])+1; at++ {
		if at > k.sparseAt {
			model = changeNo(at - 1).on(model)
		}
		if at >= w.must(laneSparse) && bytes.Equal(model, b) {
			found = at
		}
	}
	if found >= 0 {
		k.sparse, k.sparseAt = b, found
		return found
	}
	w.t.Errorf("sparse: %d bytes that the file never held since operation %d, of %d", len(b), w.must(laneSparse), get(&w.board.Acked[laneSparse]))
	return 0
}

// checkMap: what msync has acknowledged is there; of the round after it some pages may be.
func (w *crashWorld) checkMap(dir string) int64 {
	w.t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, "map"))
	if err != nil && !os.IsNotExist(err) {
		w.t.Errorf("map: %v", err)
	}
	acked := get(&w.board.Acked[laneMap])
	if len(b) == 0 {
		return w.count(laneMap, 0)
	}
	for i, v := range unsafe.Slice((*int64)(unsafe.Pointer(&b[0])), len(b)/8) {
		if v != acked && v != acked+1 {
			w.t.Errorf("map: word %d is %d, and %d was synced", i, v, acked)
			break
		}
	}
	return acked
}

func (w *crashWorld) checkDocument(dir string) int64 {
	w.t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, "doc"))
	if err != nil && !os.IsNotExist(err) {
		w.t.Errorf("doc: %v", err)
	}
	var n int64
	if len(b) > 0 {
		fmt.Sscanf(string(b), "version %d", &n)
		if !bytes.Equal(b, document(n)) {
			w.t.Errorf("doc: %d bytes that are no whole version %d", len(b), n)
		}
	}
	w.count(laneDoc, n)
	if get(&w.board.Mend) != 0 {
		return n
	}
	var whole []int64
	gens, _ := filepath.Glob(filepath.Join(dir, "gen-*"))
	for _, g := range gens {
		no, err := strconv.ParseInt(strings.TrimPrefix(filepath.Base(g), "gen-"), 10, 64)
		if err != nil {
			continue // .new
		}
		var st unix.Stat_t
		a, err := os.ReadFile(filepath.Join(g, "c"))
		if err == nil && string(a) == genName(no) && unix.Stat(filepath.Join(g, "b"), &st) == nil && st.Nlink == 2 {
			whole = append(whole, no)
		}
	}
	if acked := get(&w.board.Acked[laneDoc]); w.mode == "sync" && !slices.Contains(whole, acked) && !slices.Contains(whole, acked+1) && acked > 0 || len(whole) > 2 {
		w.t.Errorf("doc: version %d is there with the whole directories %v; %d was acknowledged", n, whole, acked)
	}
	return n
}

// alike ends the clients' work and compares both mounts: names, numbers, kinds, modes, sizes, times, links and content.
func (w *crashWorld) alike(active, standby *crashNode) {
	w.t.Helper()
	if get(&w.board.Image) != 0 {
		w.imagesAreAlike(active, standby)
		return
	}
	w.dismiss()
	look := func(n *crashNode) string {
		var out strings.Builder
		dir := n.base + "/mnt"
		err := filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
			if err != nil {
				return err
			}
			var st unix.Stat_t
			if err := unix.Lstat(path, &st); err != nil {
				return err
			}
			fmt.Fprintf(&out, "%s %x %o %d %d.%09d", strings.TrimPrefix(path, dir), st.Ino, st.Mode, st.Nlink, st.Mtim.Sec, st.Mtim.Nsec)
			if d.Type().IsRegular() {
				b, err := os.ReadFile(path)
				if err != nil {
					return err
				}
				fmt.Fprintf(&out, " %d %x", len(b), crc32.ChecksumIEEE(b))
			}
			out.WriteByte('\n')
			return nil
		})
		if err != nil {
			return err.Error()
		}
		return out.String()
	}
	want, have := look(active), ""
	for end := time.Now().Add(tier.Timeout(20 * time.Second)); ; time.Sleep(5 * time.Millisecond) {
		if have = look(standby); have == want {
			return
		}
		if time.Now().After(end) {
			w.t.Fatalf("both are in sync, nobody writes, and they differ:\n%s\n%s", want, have)
		}
	}
}
