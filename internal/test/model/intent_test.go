package model

import (
	"strings"
	"testing"
)

// The model of the write-intent log (D17), for one replica. It follows replication/intent/log.go and replication/server/intent.go. It checks that after a
// power failure the log names every block that contains a write which the journal has lost, until a resync has repaired that block.
//
// Each record writes one of two blocks, and each block has its own range. A torn log causes a full comparison, so it is not modeled. Neither is the decision
// whether two replicas had the same files at their fork.

const (
	intentRecords = 3
	intentCrashes = 2
)

type intentFault uint8

const (
	appliesBeforeFlush intentFault = iota + 1
	flushSkipsSync
	flushCoversLaterRanges
	retiresApplied
	reuseKeepsOldSequence
	retiresSuspectRanges
	restartSkipsJournalSync
)

type intentEntry struct {
	present bool
	flushed bool  // since <= onDisk
	writing bool  // the flush in progress contains it
	seq     uint8 // the last record that relies on it
}

type intentWorld struct {
	last, durable uint8
	block         [intentRecords + 1]uint8 // what each record writes
	blocks        [2]sector
	log           sector // a set of blocks

	entries        [2]intentEntry
	added, applied uint8 // records that were passed to Add, and that the files contain
	flushing       bool

	suspect   bool    // the replica awaits its resync
	divergent [2]bool // the block contains a write that the journal has lost
	crashes   uint8
}

type intentModel struct{ fault intentFault }

type intentEmit = func(event string, next intentWorld)

func (w *intentWorld) violation() string {
	for block, divergent := range w.divergent {
		if divergent && w.log.cached&(1<<block) == 0 {
			return "the resync would skip a block with a lost write"
		}
	}
	return ""
}

func (m intentModel) successors(w intentWorld, emit intentEmit) {
	if w.suspect {
		next := w
		next.suspect, next.divergent = false, [2]bool{}
		emit("resync", next)
	} else {
		m.write(w, emit)
		m.apply(w, emit)
	}
	m.flush(w, emit)
	m.retire(w, emit)
	if w.crashes < intentCrashes {
		w.crashes++
		m.kill(w, emit)
		m.cutPower(w, emit)
	}
}

func (m intentModel) write(w intentWorld, emit intentEmit) {
	for block := range uint8(len(w.blocks)) {
		if next := w; w.last < intentRecords {
			next.last++
			next.block[next.last] = block
			emit("append", next)
		}
	}
	w.durable = w.last
	emit("sync the journal", w)
}

func (m intentModel) apply(w intentWorld, emit intentEmit) {
	if next := w; w.added < w.last {
		next.added++
		e := &next.entries[w.block[next.added]]
		if next.added > w.durable && (!e.present || m.fault != reuseKeepsOldSequence) {
			e.present, e.seq = true, next.added
		}
		emit("add an intent", next)
	}
	if seq := w.applied + 1; seq <= w.added && (seq <= w.durable || w.entries[w.block[seq]].flushed || m.fault == appliesBeforeFlush) {
		w.applied = seq
		w.blocks[w.block[seq]].write(seq)
		emit("apply", w)
	}
}

func (m intentModel) flush(w intentWorld, emit intentEmit) {
	if !w.flushing {
		var ranges uint8
		for block := range w.entries {
			if e := &w.entries[block]; e.present {
				e.writing, ranges = true, ranges|1<<block
			}
		}
		w.log.write(ranges)
		w.flushing = true
		emit("write the log", w)
		return
	}
	if m.fault != flushSkipsSync {
		w.log.sync()
	}
	for block := range w.entries {
		e := &w.entries[block]
		e.flushed, e.writing = e.writing || e.present && m.fault == flushCoversLaterRanges, false
	}
	w.flushing = false
	emit("sync the log", w)
}

// retire drops one entry at a time, because Retire may keep any entry.
func (m intentModel) retire(w intentWorld, emit intentEmit) {
	if w.suspect && m.fault != retiresSuspectRanges {
		return
	}
	upto := w.durable
	if m.fault == retiresApplied {
		upto = w.applied
	}
	for block, e := range w.entries {
		if next := w; e.present && e.seq <= upto {
			next.entries[block] = intentEntry{}
			emit("retire an intent", next)
		}
	}
}

// kill restarts the process with an empty log. A replica that awaits its resync reopens the log, as it does after a power failure.
func (m intentModel) kill(w intentWorld, emit intentEmit) {
	if w.suspect {
		w.reopen()
	} else {
		w.entries, w.log, w.flushing, w.added = [2]intentEntry{}, sector{}, false, w.applied
	}
	if m.fault != restartSkipsJournalSync {
		w.durable = w.last
	}
	emit("the process dies", w)
}

func (m intentModel) cutPower(w intentWorld, emit intentEmit) {
	afterPowerFailure([]*sector{&w.log, &w.blocks[0], &w.blocks[1]}, func() {
		for end := w.durable; end <= w.last; end++ {
			next := w
			next.last, next.durable, next.added, next.applied, next.suspect = end, end, end, end, true
			clear(next.block[end+1:])
			for block, s := range w.blocks {
				next.divergent[block] = w.divergent[block] || s.cached > end
			}
			next.blocks = [2]sector{} // only writes that a later failure can lose matter
			next.reopen()
			emit("the power fails", next)
		}
	})
}

func (w *intentWorld) reopen() {
	w.flushing = false
	for block := range w.entries {
		w.entries[block] = intentEntry{present: w.log.cached&(1<<block) != 0}
	}
}

func (m intentModel) explore() (states int, violation string, trace []string) {
	return search(intentWorld{}, m.successors, (*intentWorld).violation)
}

func TestTheIntentLogCoversEveryLostWrite(t *testing.T) {
	states, violation, trace := intentModel{}.explore()
	if t.Logf("%d states", states); violation != "" {
		t.Errorf("%s:\n%s", violation, strings.Join(trace, "\n"))
	}
}

func TestMistakesInTheIntentLogAreFound(t *testing.T) {
	for name, fault := range map[string]intentFault{
		"a write is applied before the flush":                  appliesBeforeFlush,
		"a flush does not sync":                                flushSkipsSync,
		"a flush counts for a range that was added during it":  flushCoversLaterRanges,
		"a range is retired once its writes are applied":       retiresApplied,
		"a reused range keeps the sequence of its first write": reuseKeepsOldSequence,
		"a range is retired before the resync":                 retiresSuspectRanges,
		"a restart empties the log without a journal sync":     restartSkipsJournalSync,
	} {
		t.Run(name, func(t *testing.T) {
			states, violation, trace := intentModel{fault}.explore()
			if t.Logf("%d states: %s", states, strings.Join(trace, "; ")); violation == "" {
				t.Error("the model does not find the mistake")
			}
		})
	}
}
