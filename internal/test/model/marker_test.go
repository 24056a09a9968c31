package model

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/replication"
)

// The model of the namespace marker (D19) for one tree, over the real replication.Replay. Every record is a rename, and the
// active node applies them in any order. The file system commits all of its metadata at once, at any time.
//
// It checks that no rename is replayed over one that the journal lacks, and that every synced rename survives. That a replay is
// correct otherwise is tested on real files in package tree.

const (
	markerRecords = 4
	markerCrashes = 3
)

type markerFault uint8

const (
	marksAfterApplying markerFault = iota + 1
	markerDecreases
	syncCoversOnlyApplied
	clearsBeforeCheckpoint
	clearSkipsSync
	syncsOnlyAChangedMarker
	replaysUnsyncedRecords
)

type markerFiles struct {
	renames uint8 // a set of records
	marker  uint8
	lostAt  uint8 // the files contain a lost rename that followed the record lostAt-1; 0: none
	moved   uint8 // a replay has moved a name that only this record restores; 0: none
}

type markerPhase uint8

const (
	markerServing markerPhase = iota
	markerReplaying
	markerClearing
)

type markerWorld struct {
	cache, disk               markerFiles
	last, durable, checkpoint uint8
	marked, synced            uint8 // sets of records
	phase                     markerPhase
	replay                    replication.Replay
	replayed, crashes         uint8
	changed                   bool // this process has reset the marker
	broken                    string
}

type markerModel struct{ fault markerFault }

type markerEmit = func(event string, next markerWorld)

func recordsUpTo(seq uint8) uint8 { return 1<<(seq+1) - 2 }

func (w *markerWorld) violation() string {
	if w.phase == markerServing && (w.synced&^w.cache.renames != 0 || w.cache.moved != 0) {
		return "a name is lost"
	}
	return w.broken
}

func (m markerModel) successors(w markerWorld, emit markerEmit) {
	if w.phase == markerServing {
		m.serve(w, emit)
	} else {
		m.recover(w, emit)
	}
	next := w
	next.disk = w.cache
	emit("the file system commits", next)
	if w.crashes++; w.crashes <= markerCrashes {
		m.crash(w, emit)
	}
}

func (m markerModel) serve(w markerWorld, emit markerEmit) {
	if next := w; w.last < markerRecords {
		next.last++
		emit("append", next)
	}
	for seq := w.checkpoint + 1; seq <= w.last; seq++ {
		marked, applied := w.marked&(1<<seq) != 0, w.cache.renames&(1<<seq) != 0
		if next := w; !marked {
			next.marked |= 1 << seq
			if seq > w.cache.marker || m.fault == markerDecreases {
				next.cache.marker = seq
			}
			emit("raise the marker", next)
		}
		if next := w; !applied && (marked || m.fault == marksAfterApplying) {
			next.cache.renames |= 1 << seq
			emit("apply", next)
		}
		if next := w; applied {
			if next.durable, next.synced = w.last, w.synced|1<<seq; m.fault == syncCoversOnlyApplied {
				next.durable = max(w.durable, seq)
			}
			emit("fsync", next)
		}
		if next := w; applied && seq == w.checkpoint+1 {
			next.disk, next.durable, next.checkpoint = w.cache, max(w.durable, seq), seq
			emit("checkpoint", next)
		}
	}
}

func (m markerModel) recover(w markerWorld, emit markerEmit) {
	switch {
	case w.replayed < w.last:
		if w.replayed++; !w.replay.KeepsNames(replication.Rename) {
			w.repeatRename()
		}
		emit("replay", w)
	case w.replay.Ahead() && w.checkpoint < w.last && m.fault != clearsBeforeCheckpoint:
		w.disk, w.checkpoint = w.cache, w.last
		emit("checkpoint", w)
	case w.phase == markerReplaying:
		w.changed, w.cache.marker, w.phase = w.cache.marker != 0, 0, markerClearing
		emit("reset the marker", w)
	default:
		if m.fault != clearSkipsSync && (w.changed || m.fault != syncsOnlyAChangedMarker) {
			w.disk = w.cache
		}
		w.phase, w.replay, w.replayed, w.changed, w.marked = markerServing, replication.Replay{}, 0, false, recordsUpTo(w.last)
		emit("sync the marker", w)
	}
}

func (w *markerWorld) repeatRename() {
	f, seq := &w.cache, w.replayed
	if seq < f.lostAt {
		w.broken = "a rename is replayed over a lost one"
	}
	if f.moved == seq {
		f.moved = 0
	}
	for later := seq + 1; later <= w.last; later++ {
		if f.renames&(1<<later) != 0 {
			f.moved = max(f.moved, later)
		}
	}
	f.renames, f.marker = f.renames|1<<seq, max(f.marker, seq)
}

func (m markerModel) crash(w markerWorld, emit markerEmit) {
	emit("the process dies", m.restart(w))
	for end := w.durable; end <= w.last; end++ {
		next := w
		if w.disk.renames&^recordsUpTo(end) != 0 {
			next.disk.renames, next.disk.lostAt = w.disk.renames&recordsUpTo(end), end+1
		}
		next.cache, next.last, next.durable = next.disk, end, end
		emit("the power fails", m.restart(next))
	}
}

func (m markerModel) restart(w markerWorld) markerWorld {
	if m.fault != replaysUnsyncedRecords {
		w.durable = w.last
	}
	w.phase, w.replayed, w.marked, w.changed = markerReplaying, w.checkpoint, 0, false
	w.replay = replication.Replay{Marker: uint64(w.cache.marker), End: uint64(w.last)}
	return w
}

func (m markerModel) explore() (states int, violation string, trace []string) {
	return search(markerWorld{}, m.successors, (*markerWorld).violation)
}

func TestTheMarkerKeepsEverySyncedName(t *testing.T) {
	states, violation, trace := markerModel{}.explore()
	if t.Logf("%d states", states); violation != "" {
		t.Errorf("%s:\n%s", violation, strings.Join(trace, "\n"))
	}
}

func TestMistakesInTheMarkerAreFound(t *testing.T) {
	for name, fault := range map[string]markerFault{
		"a rename is applied before it is marked":       marksAfterApplying,
		"the marker decreases":                          markerDecreases,
		"an fsync leaves out later records":             syncCoversOnlyApplied,
		"the marker is reset before the checkpoint":     clearsBeforeCheckpoint,
		"the reset is not synced":                       clearSkipsSync,
		"the reset of an earlier process is not synced": syncsOnlyAChangedMarker,
		"a replay applies records that are not durable": replaysUnsyncedRecords,
	} {
		t.Run(name, func(t *testing.T) {
			states, violation, trace := markerModel{fault}.explore()
			if t.Logf("%d states: %s", states, strings.Join(trace, "; ")); violation == "" {
				t.Error("the model does not find the mistake")
			}
		})
	}
}
