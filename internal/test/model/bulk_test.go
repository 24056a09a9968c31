package model

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// The model of the bulk path (D18). It follows replication/journal/bulk.go and slab.go, and uses their names. Each step is a critical section or a system
// call. A writer, an applier, a sync and a checkpoint run concurrently, and the process or the power can fail after any step, including those of Open.
//
// Record n writes the value n to block n%2 of the files, so later records overwrite earlier ones. Any record may be detached. There are two slabs with space
// for one or two records each. Checksums are taken as correct. Directory entries, disk errors, Cut and Reset are not modeled.

const (
	bulkMaxRecords = 4
	bulkSlabs      = 2
	slabCapacity   = 2
)

type bulkFault uint8

const (
	discardsUnapplied bulkFault = iota + 1
	writesNoMark
	trustsOldMark
	discardsDespiteDurable
	discardsDuringSync
	syncSkipsCheckpoint
	syncSkipsSlabs
	checkpointSkipsFiles
	checkpointSkipsSegments
	durableBeforeCheckpoint
	openSkipsSlabs
	openSkipsCheckpoint
)

type bulkViolation uint8

const (
	lostSynced bulkViolation = iota + 1
	lostAccepted
	needsDiscarded
	staleFiles
)

func (v bulkViolation) String() string {
	return [...]string{"", "a power failure lost a durable record", "the death of the process lost an accepted record", "a replay needs discarded data",
		"the files are missing a write that no replay will repeat"}[v]
}

// bulkStep is the next step of a goroutine.
type bulkStep uint8

const (
	bulkIdle bulkStep = iota
	appendStub
	writeMark
	freeSlabs
	beginCheckpoint
	awaitCheckpoint
	awaitDurable
	syncFiles
	syncSlabs
	syncSegments
	endFlush
	writeApplied
	syncApplied
	endCheckpoint
	removeMark
)

// bulkTask is a goroutine, and the record up to which it works.
type bulkTask struct {
	next bulkStep
	upto uint8
}

// bulkStub says where the data of a record is. The zero value stands for a plain record.
type bulkStub struct {
	detached     bool
	slab, offset uint8
}

// bulkStorage survives the death of the process.
type bulkStorage struct {
	last, synced uint8 // records in the segments, and how many of them are certainly on disk
	stubs        [bulkMaxRecords + 1]bulkStub
	data         [bulkSlabs][slabCapacity]sector
	blocks       [2]sector
	checkpoint   sector // the file "applied"
	mark         uint8  // 0: there is none for this boot
}

type bulkSlab struct {
	size, last uint8
	dirty      bool
}

// bulkProcess is the memory of the volume server.
type bulkProcess struct {
	slabs                              [bulkSlabs]bulkSlab
	filling                            uint8 // a slab plus 1; 0: none
	applied, lastStub, inFiles, wanted uint8
	inTrees                            uint8 // the position of the applier

	opening      bulkStep
	writer       bulkTask // holds wmu
	syncer       bulkTask
	checkpointer bulkTask // holds ckmu
	flusher      bulkTask
	flushing     [bulkSlabs]bool
}

type bulkWorld struct {
	bulkStorage
	bulkProcess
	durable uint8 // what the journal has reported as durable, in this process or an earlier one
	crashes uint8
	broken  bulkViolation
}

type bulkModel struct {
	records, crashes uint8
	fault            bulkFault
}

type bulkEmit = func(event string, next bulkWorld)

func (w *bulkWorld) sectors() [7]*sector {
	return [...]*sector{&w.checkpoint, &w.blocks[0], &w.blocks[1], &w.data[0][0], &w.data[0][1], &w.data[1][0], &w.data[1][1]}
}

func (w *bulkWorld) hasData(seq uint8) bool {
	s := w.stubs[seq]
	return !s.detached || w.data[s.slab][s.offset].cached == seq
}

// newestWrite is the value of a block after the records up to seq.
func newestWrite(block, seq uint8) uint8 {
	if seq > 0 && seq%2 != block {
		return seq - 1
	}
	return seq
}

func (w *bulkWorld) violation() string {
	if w.broken != 0 {
		return w.broken.String()
	}
	for block := range uint8(len(w.blocks)) {
		if w.blocks[block].cached < newestWrite(block, w.inTrees) {
			return staleFiles.String()
		}
	}
	for seq := w.inTrees + 1; seq <= w.last && w.opening == bulkIdle; seq++ {
		if !w.hasData(seq) {
			return needsDiscarded.String()
		}
	}
	return ""
}

func (m *bulkModel) successors(w bulkWorld, emit bulkEmit) {
	if w.opening != bulkIdle {
		m.open(w, emit)
	} else {
		m.write(w, emit)
		m.apply(w, emit)
		m.discard(w, emit)
		m.sync(w, emit)
		m.beginPeriodicCheckpoint(w, emit)
	}
	m.checkpoint(w, emit)
	m.flush(w, emit)
	if w.crashes < m.crashes {
		m.kill(w, emit)
		m.cutPower(w, emit)
	}
}

// write is AppendBulk.
func (m *bulkModel) write(w bulkWorld, emit bulkEmit) {
	if w.writer.next == appendStub {
		w.last, w.writer = w.last+1, bulkTask{}
		emit("append the stub", w)
		return
	}
	if w.writer.next != bulkIdle || w.last == m.records || w.crashes == m.crashes { // after the last crash, only the replay is checked
		return
	}
	plain := w
	plain.last++
	emit("append a plain record", plain)
	store := func(w bulkWorld, i uint8) {
		seq, s := w.last+1, &w.slabs[i]
		w.stubs[seq] = bulkStub{true, i, s.size}
		w.data[i][s.size].write(seq)
		*s = bulkSlab{s.size + 1, seq, true}
		w.filling, w.lastStub, w.writer.next = i+1, seq, appendStub
		emit("store data in a slab", w)
	}
	if w.filling != 0 && w.slabs[w.filling-1].size < slabCapacity {
		store(w, w.filling-1)
	}
	for i := range uint8(bulkSlabs) { // the data may be too large for the rest of that slab
		if w.slabs[i].last == 0 {
			store(w, i)
			break
		}
	}
}

func (m *bulkModel) apply(w bulkWorld, emit bulkEmit) {
	if w.inTrees < w.last {
		w.inTrees++
		w.blocks[w.inTrees%2].write(w.inTrees)
		emit("apply", w)
	}
}

// discard is Discard. A freed slab loses its data at once, because it may be reused or removed at any time.
func (m *bulkModel) discard(w bulkWorld, emit bulkEmit) {
	switch w.writer.next {
	case bulkIdle:
		w.inFiles = w.inTrees
		emit("report the applied position", w)
		limit := w.inFiles
		if m.fault == discardsUnapplied {
			limit = w.last
		}
		for _, s := range w.slabs { // the other replicas may still need any later record
			if gone := s.last; gone != 0 && gone <= limit && (gone <= w.applied || !m.blocked(&w)) {
				next := w
				if next.writer = (bulkTask{freeSlabs, gone}); gone > w.applied && m.fault != writesNoMark {
					next.writer.next = writeMark
				}
				emit("decide to discard", next)
			}
		}
	case writeMark:
		w.mark, w.writer.next = w.inFiles, freeSlabs
		emit("write the mark", w)
	case freeSlabs:
		for i := range uint8(bulkSlabs) {
			if s := &w.slabs[i]; s.last != 0 && s.last <= w.writer.upto {
				*s = bulkSlab{}
				for k := range w.data[i] {
					w.data[i][k].write(0)
				}
				if w.filling == i+1 {
					w.filling = 0
				}
			}
		}
		w.writer = bulkTask{}
		emit("free slabs", w)
	}
}

func (m *bulkModel) blocked(w *bulkWorld) bool {
	switch m.fault {
	case discardsDespiteDurable:
		return w.wanted > w.durable
	case discardsDuringSync:
		return w.durable > w.applied
	}
	return w.wanted > w.applied
}

// sync is SyncWith.
func (m *bulkModel) sync(w bulkWorld, emit bulkEmit) {
	switch t := &w.syncer; t.next {
	case bulkIdle:
		if w.last <= w.durable {
			return
		}
		w.wanted, *t = w.last, bulkTask{awaitDurable, w.last}
		if min(w.lastStub, w.inFiles) > w.applied && m.fault != syncSkipsCheckpoint {
			t.next = beginCheckpoint
		}
		emit("announce a sync", w)
	case beginCheckpoint:
		if w.checkpointer.next == bulkIdle {
			w.checkpointFiles()
			t.next = awaitCheckpoint
			emit("begin the checkpoint of the sync", w)
		}
	case awaitCheckpoint:
		if w.checkpointer.next == bulkIdle {
			t.next = awaitDurable
			emit("continue the sync", w)
		}
	case awaitDurable:
		if w.durable >= t.upto {
			*t = bulkTask{}
			emit("acknowledge the sync", w)
		} else {
			m.syncNow(w, emit)
		}
	}
}

func (m *bulkModel) syncNow(w bulkWorld, emit bulkEmit) {
	if w.flusher.next != bulkIdle {
		return
	}
	w.wanted, w.flusher = w.last, bulkTask{syncSegments, w.last}
	for i := range w.slabs {
		if s := &w.slabs[i]; w.lastStub > w.applied && s.dirty && s.last > w.applied && m.fault != syncSkipsSlabs {
			s.dirty, w.flushing[i], w.flusher.next = false, true, syncSlabs
		}
	}
	emit("begin a flush", w)
}

func (m *bulkModel) flush(w bulkWorld, emit bulkEmit) {
	switch t := &w.flusher; t.next {
	case syncSlabs:
		for i, due := range w.flushing {
			if due {
				w.syncSlab(i)
			}
		}
		w.flushing, t.next = [bulkSlabs]bool{}, syncSegments
		emit("sync the slabs", w)
	case syncSegments:
		w.synced, t.next = w.last, endFlush
		emit("sync the segments", w)
	case endFlush:
		w.durable, *t = max(w.durable, t.upto), bulkTask{}
		emit("end the flush", w)
	}
}

func (w *bulkWorld) syncSlab(i int) {
	for k := range w.data[i] {
		w.data[i][k].sync()
	}
}

func (w *bulkWorld) checkpointFiles() {
	if w.inFiles > w.applied {
		w.checkpointer = bulkTask{syncFiles, w.inFiles}
	}
}

// beginPeriodicCheckpoint picks any applied position, because the caller reads it long before it takes ckmu. That includes the one of CheckpointFiles.
func (m *bulkModel) beginPeriodicCheckpoint(w bulkWorld, emit bulkEmit) {
	if w.checkpointer.next != bulkIdle {
		return
	}
	for pos := w.applied + 1; pos <= w.inTrees; pos++ {
		w.checkpointer = bulkTask{syncFiles, pos}
		emit("begin a checkpoint", w)
	}
}

// checkpoint is Checkpoint and checkpointPastStubs, preceded by the sync of the files.
func (m *bulkModel) checkpoint(w bulkWorld, emit bulkEmit) {
	switch t := &w.checkpointer; t.next {
	case syncFiles:
		if m.fault != checkpointSkipsFiles {
			w.blocks[0].sync()
			w.blocks[1].sync()
		}
		if t.next = syncSegments; w.lastStub <= w.applied {
			w.wanted, t.next = max(w.wanted, t.upto), awaitDurable
		}
		emit("sync the files", w)
	case awaitDurable:
		if w.durable < t.upto {
			m.syncNow(w, emit)
			return
		}
		fallthrough
	case writeApplied:
		w.checkpoint.write(t.upto)
		t.next = syncApplied
		emit("write the checkpoint", w)
	case syncSegments:
		if w.flusher.next != bulkIdle {
			return
		}
		if w.durable < t.upto && m.fault != checkpointSkipsSegments {
			w.synced = w.last
		}
		if m.fault == durableBeforeCheckpoint {
			w.durable = max(w.durable, t.upto)
		}
		t.next = writeApplied
		emit("sync the segments for the checkpoint", w)
	case syncApplied:
		w.checkpoint.sync()
		t.next = endCheckpoint
		emit("sync the checkpoint", w)
	case endCheckpoint:
		w.applied, w.durable, *t = t.upto, max(w.durable, t.upto), bulkTask{}
		emit("end the checkpoint", w)
	}
}

func (m *bulkModel) kill(w bulkWorld, emit bulkEmit) {
	accepted := w.last
	if w.restart(); w.last < accepted {
		w.broken = lostAccepted
	}
	emit("the process dies", w)
}

func (m *bulkModel) cutPower(w bulkWorld, emit bulkEmit) {
	if m.fault != trustsOldMark {
		w.mark = 0
	}
	sectors := w.sectors()
	afterPowerFailure(sectors[:], func() {
		for end := w.synced; end <= w.last; end++ { // the first missing frame ends the journal
			next := w
			next.last = end
			next.restart()
			if next.synced = next.last; next.last < max(w.durable, next.applied) {
				next.broken = lostSynced
			}
			emit("the power fails", next)
		}
	})
}

// restart is the part of Open that only reads. It ends the journal at the first record whose data a replay would need and not find.
func (w *bulkWorld) restart() {
	w.crashes++
	if w.last < w.mark {
		w.mark = 0
	}
	w.bulkProcess = bulkProcess{opening: syncSegments, applied: w.checkpoint.cached, inFiles: w.mark}
	w.inTrees = max(w.applied, w.inFiles)
	for seq := uint8(1); seq <= w.last; seq++ {
		if seq > w.inTrees && !w.hasData(seq) {
			w.last = seq - 1
		} else if w.stubs[seq].detached {
			w.lastStub = seq
		}
	}
	w.forgetLostRecords()
}

// forgetLostRecords lets new records take the sequence numbers of lost ones.
func (w *bulkWorld) forgetLostRecords() {
	clear(w.stubs[w.last+1:])
	for i := range w.data {
		for k := range w.data[i] {
			if s := &w.data[i][k]; s.cached > w.last {
				s.write(0) // it matches the checksum of no stub
			}
			w.data[i][k].older &= 1<<(w.last+1) - 1
		}
	}
	for block := range uint8(len(w.blocks)) {
		if s := &w.blocks[block]; s.cached > w.last { // D17 covers files that are ahead of the journal
			s.cached = newestWrite(block, w.last)
		}
	}
}

// open is settle and settleSlabs.
func (m *bulkModel) open(w bulkWorld, emit bulkEmit) {
	switch w.opening {
	case syncSegments:
		w.checkpoint.sync()
		w.synced, w.opening = w.last, syncSlabs
		emit("Open syncs the segments", w)
	case syncSlabs:
		w.wanted, w.opening = w.last, removeMark
		for i := range w.slabs {
			if w.data[i] == [slabCapacity]sector{} { // it has nothing that a replay could need
				continue
			}
			if w.slabs[i] = (bulkSlab{last: w.last, dirty: true}); w.lastStub > w.applied && w.last > w.applied {
				if w.slabs[i].dirty = false; m.fault != openSkipsSlabs {
					w.syncSlab(i)
				}
			}
		}
		if m.fault != openSkipsCheckpoint {
			w.checkpointFiles()
		}
		emit("Open syncs the slabs", w)
	case removeMark:
		if w.checkpointer.next == bulkIdle {
			w.mark, w.inFiles, w.inTrees, w.durable, w.opening = 0, w.applied, w.applied, w.last, bulkIdle
			emit("Open removes the mark", w)
		}
	}
}

// normalize erases what no later step can depend on, so that equivalent states are explored once.
func (m *bulkModel) normalize(w *bulkWorld) {
	if w.crashes == m.crashes { // nothing reads the disk or the mark again
		w.synced, w.mark, w.checkpoint = w.last, 0, sector{cached: w.applied}
		for _, s := range w.sectors() {
			s.sync()
		}
	}
	if w.opening != bulkIdle { // the checkpoint may not be on disk yet
		return
	}
	for _, position := range [...]*uint8{&w.mark, &w.lastStub, &w.inFiles, &w.wanted} {
		if *position <= w.applied {
			*position = 0
		}
	}
	clear(w.stubs[:w.applied+1])
	for i := range w.slabs {
		s := &w.slabs[i]
		s.dirty = s.dirty && s.last > w.applied
		if w.filling != uint8(i)+1 {
			s.size = 0
		}
	}
	for i := range w.data {
		for k := range w.data[i] {
			w.data[i][k].merge(w.applied)
		}
	}
}

func (m *bulkModel) explore() (states int, violation string, trace []string) {
	return search(bulkWorld{}, func(w bulkWorld, emit bulkEmit) {
		m.successors(w, func(event string, next bulkWorld) {
			m.normalize(&next)
			emit(event, next)
		})
	}, (*bulkWorld).violation)
}

func TestTheBulkPathLosesNothing(t *testing.T) {
	all := []bulkModel{{records: 3, crashes: 1}, {records: 2, crashes: 3}}
	if os.Getenv("HANODE_MODEL") == "deep" {
		all = []bulkModel{{records: 3, crashes: 2}, {records: bulkMaxRecords, crashes: 1}}
	}
	for _, m := range all {
		t.Run(fmt.Sprintf("records=%d,crashes=%d", m.records, m.crashes), func(t *testing.T) {
			states, violation, trace := m.explore()
			if t.Logf("%d states", states); violation != "" {
				t.Errorf("%s:\n%s", violation, strings.Join(trace, "\n"))
			}
		})
	}
}

func TestMistakesInTheBulkPathAreFound(t *testing.T) {
	for _, x := range []struct {
		name  string
		fault bulkFault
		want  bulkViolation
	}{
		{"data is discarded before the files contain it", discardsUnapplied, needsDiscarded},
		{"data is discarded without a mark", writesNoMark, lostAccepted},
		{"the mark of an earlier boot is trusted", trustsOldMark, staleFiles},
		{"data is discarded while a record after the checkpoint is durable", discardsDespiteDurable, lostSynced},
		{"data is discarded during a sync", discardsDuringSync, lostSynced},
		{"a sync after a discard makes no checkpoint", syncSkipsCheckpoint, lostSynced},
		{"a sync omits the slabs", syncSkipsSlabs, lostSynced},
		{"a checkpoint omits the files", checkpointSkipsFiles, staleFiles},
		{"a checkpoint omits the segments", checkpointSkipsSegments, lostSynced},
		{"records count as durable before their checkpoint is stored", durableBeforeCheckpoint, lostSynced},
		{"Open omits the slabs", openSkipsSlabs, lostSynced},
		{"Open removes the mark without a checkpoint", openSkipsCheckpoint, needsDiscarded},
	} {
		t.Run(x.name, func(t *testing.T) {
			m := bulkModel{records: 2, crashes: 2, fault: x.fault}
			states, violation, trace := m.explore()
			if t.Logf("%d states: %s: %s", states, violation, strings.Join(trace, "; ")); violation != x.want.String() {
				t.Errorf("found %q, want %q", violation, x.want)
			}
		})
	}
}
